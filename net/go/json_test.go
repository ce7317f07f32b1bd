package palisade

import (
	"bytes"
	"encoding/json"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"
)

// scan builds with the client's scanner what package json would decode, except for members that are null.
func scan(t *testing.T, v value) any {
	switch v.kind() {
	case anObject:
		object := map[string]any{}
		for name, member := range v.members() {
			// The scanner leaves names escaped, because those that the client looks for need no escapes.
			object[string([]rune(value(`"`+string(name)+`"`).text()))] = scan(t, member)
			equal(t, v.get(string(name)) != nil, true)
		}
		return object
	case aList:
		list := []any{}
		for item := range v.items() {
			list = append(list, scan(t, item))
		}
		return list
	case aText:
		// Package json replaces bytes that are not UTF-8, and so does this conversion.
		return string([]rune(v.text()))
	case aNumber:
		want := int64(-1)
		_ = json.Unmarshal(v, &want)
		equal(t, v.number(), want)
		return json.Number(v)
	case aBool:
		return string(v) == "true"
	}
	equal(t, string(v), "null")
	return nil
}

// decodeTokens does the same with package json.
func decodeTokens(d *json.Decoder) any {
	token, _ := d.Token()
	if token != json.Delim('{') && token != json.Delim('[') {
		return token
	}
	object, list := map[string]any{}, []any{}
	for d.More() {
		if next := decodeTokens(d); token == json.Delim('[') {
			list = append(list, next)
		} else if member := decodeTokens(d); member != nil {
			object[next.(string)] = member
		}
	}
	if end, _ := d.Token(); end == json.Delim(']') {
		return list
	}
	return object
}

func TestTheScannerAcceptsOnlyJSON(t *testing.T) {
	agrees := func(text string) {
		if isAccepted := parseValue([]byte(text)) != nil; isAccepted != json.Valid([]byte(text)) {
			t.Fatalf("accepted %q: %v", text, isAccepted)
		}
	}
	const sample = ` {"a":[10,-0.5e3 ,true,null,{ },[]], "b\"\u00e4" :"c"} `
	for at := range len(sample) {
		agrees(sample[:at])
		agrees(sample[:at] + sample[at+1:])
		for c := range 256 {
			agrees(sample[:at] + string([]byte{byte(c)}) + sample[at:])
			agrees(sample[:at] + string([]byte{byte(c)}) + sample[at+1:])
		}
	}
	for _, depth := range []int{depthMax, depthMax + 1} {
		agrees(strings.Repeat("[", depth) + strings.Repeat("]", depth))
	}
}

// The scanner reads what package json reads, and package json reads what the client writes.
func FuzzJSON(f *testing.F) {
	f.Add(`{"fence":"a@7/7","epoch":"7","ttl_ms":30000,"held":true,"note":null,"rows":[{"a":[]},{},-1.5e3,false]}`)
	f.Add(" [ \"\\\\\" ,\t\"]\\\"}\\u00e4\\ud83d\" ,\r\n{ \"\\u0061\" : { \"a\" : 1 , \"a\" : null } } , null ] ")
	f.Add("[\"\xff\",9223372036854775808,-0]")
	f.Add("{\"a\":\x00")
	f.Fuzz(func(t *testing.T, text string) {
		v := parseValue([]byte(text))
		equal(t, v != nil, json.Valid([]byte(text)))
		if v != nil {
			d := json.NewDecoder(bytes.NewReader([]byte(text)))
			d.UseNumber()
			if got, want := scan(t, v), decodeTokens(d); !reflect.DeepEqual(got, want) {
				t.Fatalf("got %#v, want %#v", got, want)
			}
		}

		var read struct {
			Value string
			Hex   hexBytes `json:"value_hex"`
		}
		written := closeWith(append([]byte("{"), fields{}.withValue(text).text...), '}')
		if err := json.Unmarshal(written, &read); err != nil || !utf8.Valid(written) {
			t.Fatal(strconv.Quote(string(written)), err)
		}
		equal(t, read.Value+string(read.Hex), text)
	})
}
