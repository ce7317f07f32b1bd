package palisade

import (
	"encoding/json"
	"testing"
	"unicode/utf8"
)

// A key arrives unchanged or is refused, and a value always arrives unchanged.
func FuzzFields(f *testing.F) {
	for _, seed := range []string{"", `"\`, "a\x00\n\x1f\x7f<&>", "ü\u2028\ufffd😀", "a\xff", "\xed\xa0\x80"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, given string) {
		var read wireItem
		check(t, json.Unmarshal(newCall(request{fields: &fields{value: valueOf(given)}}).body, &read))
		equal(t, read.public(AsOf{}).Value, given)

		c := newCall(keyed(getPath, given))
		if !utf8.ValidString(given) {
			says(t, c.err, "not UTF-8")
			return
		}
		check(t, json.Unmarshal(c.body, &read))
		equal(t, read.Key, given)
	})
}

func TestNoTextIsSentUnlessItIsUTF8(t *testing.T) {
	m := newMock(t)
	client, failure := connect(t, Config{URL: m.URL}), func(_ any, err error) error { return err }
	held := lock(t, client, "k")
	<-m.got(acquirePath)
	for _, err := range []error{
		failure(client.Lock(background, "\xff", fenced)),
		failure(client.Lock(background, "a", LockOptions{Resource: "\xff"})),
		failure(client.Get(background, "\xff")),
		failure(client.Write(background, Write{Delete: []string{"a", "\xff"}})),
		failure(client.Write(background, Write{Delete: []string{"a"}, IfRevision: map[string]uint64{"\xff": 0}})),
		failure(client.Set(background, "a", "", IfHeld(Fence("\xff@1/1")))),
		failure(client.Once(background, Job{Key: "a", Slot: "v\xff"}, returns)),
		failure(connect(t, Config{URL: m.URL, Owner: "\xff"}).Lock(background, "a", fenced)),
	} {
		says(t, err, "not UTF-8")
		isNot(t, err, ErrUnknownOutcome)
	}
	equal(t, len(m.got(acquirePath))+len(m.got(getPath))+len(m.got(writePath))+len(m.got(oncePath)), 0)
	check(t, held.Err())
}

func TestAnAnswerThatIsNotUTF8IsNotBelieved(t *testing.T) {
	m := newMock(t)
	m.will(getPath, respond(200, "{\"consistency\":\"lease\",\"revision\":\"1\",\"item\":{\"value\":\"\xff\"}}"))
	reads(t, connect(t, Config{URL: m.URL}))
}
