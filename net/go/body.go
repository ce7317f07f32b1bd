package palisade

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// unmarshal accepts a repeated name, as the other clients do. Looking for one would also take time.
func unmarshal(text []byte, into any) error {
	return json.Unmarshal(text, into, jsontext.AllowDuplicateNames(true))
}

// readBody puts the body of an answer into the reply. It tells whether only a proxy would answer the request like this.
func (answer *reply) readBody(r *request, status int, body []byte) bool {
	switch {
	case !bytes.HasPrefix(bytes.TrimSpace(body), []byte("{")):
		return false
	case status >= http.StatusBadRequest:
		answer.refusal = decodeRefusal(body)
		return answer.refusal != nil && answer.refusal.Status == status
	case r.isAboutTicket():
		var wire wireClaim
		return unmarshal(body, &wire) == nil && answer.readTicket(r, status, &wire)
	case status != http.StatusOK || (r.isRead && !hasMembers(body, readMembers[r.path]+" consistency revision")):
		return false
	case r.decode != nil:
		var err error
		answer.result, err = r.decode(body)
		return err == nil && isPlausible(r, answer.result, body)
	}
	switch r.path {
	case batchPath:
		return answer.readBatch(r, body)
	case waitPath:
		return answer.readWait(r, body)
	case writePath:
		var wire AsOf
		err := unmarshal(body, &wire)
		answer.result = wire.Revision
		return err == nil && hasMembers(body, "revision")
	case clusterIDPath:
		var wire struct {
			Cluster string `json:"cluster"`
		}
		err := unmarshal(body, &wire)
		answer.result = wire.Cluster
		return err == nil && isHex(wire.Cluster, idDigits)
	}
	return jsontext.Value(body).IsValid(jsontext.AllowDuplicateNames(true))
}

// readMembers are the members that the answer to a read must have, besides those of all reads.
var readMembers = map[string]string{
	"/v1/locks/describe": "epoch holding holders waiting waiters transitions",
	"/v1/keys/list":      "items more",
	"/v1/jobs/runs":      "items more",
}

// hasMembers tells whether an object has all of the names, which are separated by spaces, and none of them is null.
func hasMembers(object []byte, names string) bool {
	var members map[string]*jsontext.Value
	isMissing := func(name string) bool { return members[name] == nil }
	return unmarshal(object, &members) == nil && !slices.ContainsFunc(strings.Fields(names), isMissing)
}

// isPlausible checks what the type of a result cannot.
func isPlausible(r *request, result any, body []byte) bool {
	switch result := result.(type) {
	case opening:
		return result.ID != "" && result.TTLMs > 0 && strings.HasSuffix(result.Session, r.fields.Secret)
	case renewal:
		return result.Lost != nil && !slices.Contains(result.Lost, 0)
	case shard:
		return hasMembers(body, "shard") && 0 <= result.Number && result.Number < result.Of
	case share:
		return hasMembers(body, "take free give_back") && result.Of > 0 && result.NextMs > 0
	case slotAnswer:
		return result.Slot != ""
	}
	return true
}

func decodeRefusal(text []byte) *refusal {
	var r refusal
	if unmarshal(text, &r) != nil || r.Code == "" || r.Status == 0 {
		return nil
	}
	return &r
}

func (r *request) isAboutTicket() bool { return r.isClaim || r.path == releasePath }

// readTicket reads the success of a claim or a release.
func (answer *reply) readTicket(r *request, status int, wire *wireClaim) bool {
	if !r.isClaim {
		answer.isForced = wire.Outcome == "forced"
		return status == http.StatusOK && wire.Outcome != ""
	}
	claimed := wire.answerTo(r, status)
	answer.result = claimed
	return claimed != nil
}

// readBatch decodes the usual batch, of claims and releases that have succeeded, in one pass. That halves its cost.
func (answer *reply) readBatch(r *request, body []byte) bool {
	isOther := func(part *request) bool { return !part.isAboutTicket() }
	if !slices.ContainsFunc(r.parts, isOther) && readParts(answer, r, body, (*reply).readTicket) {
		return true
	}
	return readParts(answer, r, body, func(part *reply, r *request, status int, body *jsontext.Value) bool {
		return part.readBody(r, status, *body)
	})
}

func readParts[T any](answer *reply, r *request, body []byte, read func(*reply, *request, int, *T) bool) bool {
	type wirePart struct {
		Status int `json:"status"`
		Body   T   `json:"body"`
	}
	wire := struct {
		Answers []wirePart `json:"answers"`
	}{make([]wirePart, 0, len(r.parts))}
	if unmarshal(body, &wire) != nil || len(wire.Answers) != len(r.parts) {
		return false
	}
	answer.parts = make([]reply, len(r.parts))
	for i, part := range r.parts {
		if !read(&answer.parts[i], part, wire.Answers[i].Status, &wire.Answers[i].Body) {
			return false
		}
	}
	return true
}

// endedWaits are the claims that no longer wait, by ticket. A claim without an answer has to ask again.
type endedWaits map[uint64]*claimAnswer

func (answer *reply) readWait(r *request, body []byte) bool {
	var wire struct {
		Granted  []wireClaim `json:"granted"`
		AskAgain []uint64    `json:"ask_again"`
	}
	if unmarshal(body, &wire) != nil || wire.Granted == nil || wire.AskAgain == nil {
		return false
	}
	find := func(ticket uint64) (int, bool) {
		return slices.BinarySearchFunc(r.parts, ticket, func(claim *request, ticket uint64) int {
			return cmp.Compare(claim.ticket, ticket)
		})
	}
	ended := endedWaits{}
	for _, ticket := range wire.AskAgain {
		if _, isNamed := find(ticket); !isNamed {
			return false
		}
		ended[ticket] = nil
	}
	for _, grant := range wire.Granted {
		at, isNamed := find(grant.Ticket)
		if !isNamed {
			return false
		}
		claimed := grant.answerTo(r.parts[at], http.StatusOK)
		if claimed == nil || claimed.state != granted {
			return false
		}
		ended[grant.Ticket] = claimed
	}
	answer.result = ended
	return true
}

// A claimState is what has become of a claim.
type claimState string

const (
	granted     claimState = "granted"
	queued      claimState = "queued"
	slotDone    claimState = "done"
	slotGivenUp claimState = "given_up"
)

type claimAnswer struct {
	Grant  // Without its Hold.
	state  claimState
	holder *Holder  // Of a claim that is queued.
	run    *SlotRun // Of a slot that is given up.
}

// A wireClaim is the answer to a claim, or to its release.
type wireClaim struct {
	Outcome   string         `json:"outcome"`
	State     claimState     `json:"state"`
	Ticket    uint64         `json:"ticket"`
	Key       string         `json:"key"`
	Fence     string         `json:"fence"`
	Epoch     *uint64        `json:"epoch,string"`
	Barrier   uint64         `json:"barrier,string"`
	Signature string         `json:"signature"`
	Place     *int           `json:"place"`
	Of        int            `json:"of"`
	Note      *wireNote      `json:"note"`
	Holder    *Holder        `json:"holder"`
	Run       *SlotRun       `json:"run"`
	Conflict  jsontext.Value `json:"conflict"` // Only a warning, so a malformed one does not cost the grant.
}

// answerTo returns nil unless this is a real answer to the claim.
func (w *wireClaim) answerTo(r *request, status int) *claimAnswer {
	a := &claimAnswer{Grant: Grant{ticket: w.Ticket, PoolSize: w.Of}, state: w.State}
	isReal := false
	switch w.State {
	case queued:
		a.holder, isReal = cmp.Or(w.Holder, &Holder{}), status == http.StatusAccepted && r.wait > 0
	case slotDone, slotGivenUp:
		a.run, isReal = cmp.Or(w.Run, &SlotRun{}), status == http.StatusOK && r.path == oncePath
	case granted:
		isReal = status == http.StatusOK && w.fillGrant(r, &a.Grant)
	}
	if !isReal || w.Ticket != r.ticket {
		return nil
	}
	if w.Conflict != nil {
		a.Conflict = readConflict(w.Conflict)
	}
	return a
}

// fillGrant tells whether this is a whole grant for the key of the claim, or for a place of its pool.
func (w *wireClaim) fillGrant(r *request, g *Grant) bool {
	if w.Fence == "" || w.Epoch == nil {
		return false
	}
	g.Key, g.Fence, g.Epoch, g.Barrier, g.Signature = r.key, w.Fence, *w.Epoch, w.Barrier, w.Signature
	if w.Note != nil {
		g.Note, g.NoteEpoch = w.Note.public().Value, w.Note.Epoch
	}
	if !r.isPool {
		return w.Key == r.key
	}
	digits, isOfPool := strings.CutPrefix(w.Key, r.key+"#")
	number, err := strconv.ParseUint(digits, 10, 16)
	g.place = int(number)
	return isOfPool && err == nil && (w.Place == nil || *w.Place == g.place)
}
