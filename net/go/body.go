package palisade

import (
	"cmp"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// readBody puts the body of an answer into the reply. It tells whether only a proxy would answer the request like this.
func (answer *reply) readBody(r *request, status int, body value) bool {
	switch {
	case body.kind() != anObject:
		return false
	case status >= http.StatusBadRequest:
		answer.refusal = decodeRefusal(body)
		return answer.refusal != nil && answer.refusal.Status == status
	case r.isClaim:
		claimed := readClaim(r, status, body)
		answer.result = claimed
		return claimed != nil
	case status != http.StatusOK || (r.isRead && !body.has(shape{"consistency": aText, "revision": aText})):
		return false
	case r.decode != nil:
		var err error
		if answer.result, err = r.decode(body); err != nil {
			return false
		}
	}
	switch r.path {
	case batchPath:
		return answer.readBatch(r, body)
	case waitPath:
		return answer.readWait(r, body)
	case releasePath:
		outcome := body.get("outcome")
		answer.isForced = string(outcome) == `"forced"`
		return outcome.kind() == aText
	case openPath:
		return body.has(shape{"session": aText, "session_id": aText}) && body.get("ttl_ms").number() > 0 &&
			strings.HasSuffix(body.get("session").text(), r.secret)
	case renewPath:
		return body.has(shape{"lost_tickets": aList}) && !slices.Contains(answer.result.(renewal).Lost, 0)
	case writePath:
		revision, err := body.get("revision").digits()
		answer.result = revision
		return err == nil
	case "/v1/keys/shard":
		shard := body.get("shard").number()
		return shard >= 0 && shard < body.get("shards").number()
	case "/v1/cluster/id":
		return body.has(shape{"cluster": aText})
	case "/v1/jobs/slot":
		return body.get("slot").text() != ""
	case "/v1/locks/describe":
		return body.has(shape{
			"epoch": aText, "holding": aNumber, "holders": aList,
			"waiting": aNumber, "waiters": aList, "transitions": aList,
		})
	case "/v1/keys/list", "/v1/jobs/runs":
		return body.has(shape{"items": aList, "more": aBool})
	}
	return true
}

func decodeRefusal(text []byte) *refusal {
	var r refusal
	if json.Unmarshal(text, &r) != nil || r.Code == "" || r.Status == 0 {
		return nil
	}
	return &r
}

func (answer *reply) readBatch(r *request, body value) bool {
	answer.parts = make([]reply, len(r.parts))
	count := 0
	for item := range body.get("answers").items() {
		if count == len(r.parts) {
			return false
		}
		part := &answer.parts[count]
		if !part.readBody(r.parts[count], int(item.get("status").number()), item.get("body")) {
			return false
		}
		count++
	}
	return count == len(r.parts)
}

// endedWaits are the claims that no longer wait, by ticket. A claim without an answer has to ask again.
type endedWaits map[uint64]*claimAnswer

func (answer *reply) readWait(r *request, body value) bool {
	find := func(ticket value) (int, bool) {
		return slices.BinarySearchFunc(r.parts, uint64(ticket.number()), func(claim *request, ticket uint64) int {
			return cmp.Compare(claim.ticket, ticket)
		})
	}
	ended := endedWaits{}
	for ticket := range body.get("ask_again").items() {
		at, isNamed := find(ticket)
		if !isNamed {
			return false
		}
		ended[r.parts[at].ticket] = nil
	}
	for grant := range body.get("granted").items() {
		at, isNamed := find(grant.get("ticket"))
		if !isNamed {
			return false
		}
		claimed := readClaim(r.parts[at], http.StatusOK, grant)
		if claimed == nil || claimed.state != granted {
			return false
		}
		ended[claimed.ticket] = claimed
	}
	answer.result = ended
	return body.has(shape{"granted": aList, "ask_again": aList})
}

// A claimState is what has become of a claim.
type claimState uint8

const (
	granted claimState = iota + 1
	queued
	slotDone
	slotGivenUp
)

var claimStates = map[string]claimState{"granted": granted, "queued": queued, "done": slotDone, "given_up": slotGivenUp}

type claimAnswer struct {
	Grant  // Without its Hold.
	state  claimState
	holder *Holder  // Of a claim that is queued.
	run    *SlotRun // Of a slot that is given up.
}

// readClaim returns nil unless the body is a real answer to the claim.
func readClaim(r *request, status int, body value) *claimAnswer {
	a := &claimAnswer{}
	var key, epoch, barrier, place, note, holder, run value
	for name, member := range body.members() {
		switch string(name) {
		case "state":
			a.state = claimStates[string(member.inside(aText))]
		case "ticket":
			a.ticket = uint64(member.number())
		case "fence":
			a.Fence = member.text()
		case "signature":
			a.Signature = member.text()
		case "of":
			a.PoolSize = int(member.number())
		case "conflict":
			a.Conflict = readConflict(member)
		case "key":
			key = member
		case "epoch":
			epoch = member
		case "barrier":
			barrier = member
		case "place":
			place = member
		case "note":
			note = member
		case "holder":
			holder = member
		case "run":
			run = member
		}
	}
	isReal := false
	switch a.state {
	case queued:
		a.holder, isReal = optional[Holder](holder)
		isReal = isReal && status == http.StatusAccepted && r.wait > 0
	case slotDone, slotGivenUp:
		a.run, isReal = optional[SlotRun](run)
		isReal = isReal && status == http.StatusOK && r.path == oncePath
	case granted:
		isReal = status == http.StatusOK && a.Fence != "" && a.readKey(r, key, place) &&
			a.readGrant(epoch, barrier, note)
	}
	if !isReal || a.ticket != r.ticket {
		return nil
	}
	return a
}

// readKey tells whether a grant is for the key of the claim, or for a place of its pool.
func (a *claimAnswer) readKey(r *request, key, place value) bool {
	if a.Key = r.key; !r.isPool {
		return key.is(r.key)
	}
	digits, isOfPool := strings.CutPrefix(key.text(), r.key+"#")
	number, err := strconv.ParseUint(digits, 10, 16)
	a.place = int(number)
	return isOfPool && err == nil && (place == nil || place.number() == int64(number))
}

func (a *claimAnswer) readGrant(epoch, barrier, note value) bool {
	var err error
	if a.Epoch, err = epoch.digits(); err == nil && barrier != nil {
		a.Barrier, err = barrier.digits()
	}
	if err != nil || note == nil {
		return err == nil
	}
	wire, isValid := optional[wireNote](note)
	a.Note, a.NoteEpoch = wire.public().Value, wire.Epoch
	return isValid
}

// optional decodes a value, and tells whether it fits the type or is absent.
func optional[T any](v value) (*T, bool) {
	result := new(T)
	return result, v == nil || json.Unmarshal(v, result) == nil
}
