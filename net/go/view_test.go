package palisade

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
)

const listingBegins = "event: listing\ndata: {}\n\n"

// event has an ID if it gets the revisions of the shards.
func event(name, data string, upto ...byte) string {
	text := "event: " + name
	if len(upto) > 0 {
		text += fmt.Sprintf("\nid: 01%016x%02x00", 7, len(upto))
	}
	for shard, revision := range upto {
		text += fmt.Sprintf("%02x000000%02x00000000000000", shard, revision)
	}
	return text + "\ndata: {" + data + "}\n\n"
}

func put(key string, revision int, upto ...byte) string {
	const form = `"space":"lasting","what":"put","key":%q,"value":"%d","revision":"%[2]d"`
	return event("change", fmt.Sprintf(form, key, revision), upto...)
}

// Of two shards, the first has the key d, and the second has a and b.
func TestAFollowerNeverSeesHalfAWrite(t *testing.T) {
	listed := listingBegins + event("listed", "", 1, 1)
	for name, each := range map[string]struct {
		streams []string
		want    string // The views that a follower may see.
	}{
		"broken stream": {
			[]string{listed + put("a", 2), put("d", 2, 2, 1), put("a", 2) + put("b", 2, 2, 2)},
			"map[] map[d:2] map[a:2 b:2 d:2]",
		},
		"progress of a new stream": {
			[]string{listed + put("a", 2), event("progress", "", 1, 1), put("a", 2) + put("b", 2, 1, 2)},
			"map[] map[a:2 b:2]",
		},
		"completed by progress": {
			[]string{listed, put("a", 2) + put("b", 2) + event("progress", "", 1, 2)}, "map[] map[a:2 b:2]",
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMock(t)
			for _, stream := range each.streams {
				m.will(watchPath, events(stream))
			}
			for members, err := range connect(t, Config{URL: m.URL}).Follow(background, "") {
				check(t, err)
				if has(t, each.want, fmt.Sprint(members)); members["b"] != "" {
					break
				}
			}
		})
	}
}

func TestASlowLoopGetsTheNewestViewAndItsEndClosesTheWatch(t *testing.T) {
	elected := func(n int) string {
		return event("change", fmt.Sprintf(`"space":"lock","what":"elected","epoch":"%d","value":"%[1]d"`, n), byte(n))
	}
	for name, loop := range map[string]func(*Client, func(string) bool){
		"Follow": func(c *Client, see func(string) bool) {
			c.Follow(background, "")(func(keys map[string]string, _ error) bool { return see(keys["k"]) })
		},
		"Observe": func(c *Client, see func(string) bool) {
			c.Observe(background, "k")(func(leader *Leader, _ error) bool { return see(cmp.Or(leader, &Leader{}).Value) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			m, busy, resumed, closed := newMock(t), make(chan struct{}), make(chan struct{}), make(chan struct{})
			var changes []http.HandlerFunc
			for n := 2; n <= 4; n++ {
				changes = append(changes, after(busy, events(put("k", n, byte(n))+elected(n))))
			}
			m.will(watchPath, events(listingBegins+event("listed", "", 1)))
			m.will(watchPath, changes...)
			m.will(watchPath, func(w http.ResponseWriter, r *http.Request) { close(resumed); silence(w, r); close(closed) })
			var seen []string
			loop(connect(t, Config{URL: m.URL}), func(value string) bool {
				if seen = append(seen, value); len(seen) == 1 {
					close(busy)
					<-resumed
				}
				return len(seen) == 1
			})
			equal(t, strings.Join(seen, ","), ",4")
			<-closed
		})
	}
}

func TestAListWhosePagesDifferComesFromAWatchOrWarns(t *testing.T) {
	list := func(level Consistency, watches ...http.HandlerFunc) (text string, m *mock, records journal) {
		const form = `{"consistency":"stale","revision":"%d","items":[{"key":%q}],"more":%t}`
		m = newMock(t)
		m.will("/v1/keys/list", respond(200, fmt.Sprintf(form, 1, "x", true)),
			respond(200, fmt.Sprintf(form, 2, "y", true)), respond(200, fmt.Sprintf(form, 3, "z", false)))
		m.will(watchPath, watches...)
		records, logger := newJournal()
		for item, err := range connect(t, Config{URL: m.URL, Logger: logger}).Read(level).List(background, "") {
			check(t, err)
			text += fmt.Sprint(item.Key, item.Revision)
		}
		equal(t, len(m.got(watchPath)), len(watches))
		return text, m, records
	}
	for _, level := range []Consistency{Linearizable, ByLease, Stale} {
		text, m, _ := list(level, problem(503, "unavailable", ""), events(listingBegins+put("gone", 3)),
			events(listingBegins+put("b", 4)+put("a", 4)+event("listed", "", 5)))
		equal(t, text, "a5b5")
		for range 3 {
			equal(t, strings.Contains(<-m.got(watchPath), `"consistency":"linearizable"`), level != Stale)
		}
	}
	for _, refusal := range []http.HandlerFunc{
		problem(400, "bad_request", ""), problem(429, "too_many_requests", `,"retry_after_ms":60000`), respond(404, ""),
	} {
		text, _, records := list(Linearizable, refusal)
		equal(t, text, "x1y2z3")
		records.await("one moment")
	}
}
