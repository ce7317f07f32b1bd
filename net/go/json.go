package palisade

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"strconv"
	"unicode/utf8"
)

// Package json would cost as much as all the rest of a call. So the client uses it to decode rare answers, but writes
// its requests, validates answers and finds the fields of common answers itself.

// fields are the members of a JSON object, each followed by a comma. As with append, use only the result of with.
type fields struct {
	text []byte
	err  error
}

// with adds a string, a bool, an integer or a list of objects.
func (f fields) with(name string, content any) fields {
	if f.text == nil {
		f.text = make([]byte, 0, 128)
	}
	f.text = append(appendText(f.text, name), ':')
	switch v := content.(type) {
	case string:
		if !utf8.ValidString(v) {
			f.err = fmt.Errorf("palisade: the %s %s is not UTF-8", name, strconv.Quote(unhinted(v)))
		}
		f.text = appendText(f.text, v)
	case bool:
		f.text = strconv.AppendBool(f.text, v)
	case int:
		f.text = strconv.AppendInt(f.text, int64(v), 10)
	case int64:
		f.text = strconv.AppendInt(f.text, v, 10)
	case uint64:
		f.text = strconv.AppendUint(f.text, v, 10)
	case []string:
		f.text = append(f.text, '[')
		for _, text := range v {
			f.text = append(appendText(f.text, text), ',')
		}
		f.text = closeWith(f.text, ']')
	case []fields:
		f.text = append(f.text, '[')
		for _, object := range v {
			f.text = append(closeWith(append(append(f.text, '{'), object.text...), '}'), ',')
			f.err = cmp.Or(f.err, object.err)
		}
		f.text = closeWith(f.text, ']')
	default:
		panic("palisade: the field " + name + " has no JSON form")
	}
	f.text = append(f.text, ',')
	return f
}

// withValue adds bytes, which need not be UTF-8.
func (f fields) withValue(value string) fields {
	if utf8.ValidString(value) {
		return f.with("value", value)
	}
	return f.with("value_hex", hex.EncodeToString([]byte(value)))
}

func appendText(to []byte, text string) []byte {
	to = append(to, '"')
	copied := 0
	for i := range len(text) {
		switch c := text[i]; {
		case c == '"' || c == '\\':
			to, copied = append(append(to, text[copied:i]...), '\\', c), i+1
		case c < ' ':
			to, copied = append(to, text[copied:i]...), i+1
			to = hex.AppendEncode(append(to, `\u00`...), []byte{c})
		}
	}
	return append(append(to, text[copied:]...), '"')
}

// closeWith ends an object or a list whose members are each followed by a comma.
func closeWith(to []byte, bracket byte) []byte {
	return append(bytes.TrimSuffix(to, []byte(",")), bracket)
}

// A value is valid JSON without space around it. It is nil if it is absent.
type value []byte

// parseValue returns nil unless the text is JSON.
func parseValue(text []byte) value {
	if skipValue(text, 0, 0) != len(text) {
		return nil
	}
	return bytes.TrimSpace(text)
}

const (
	depthMax = 10_000      // As in package json.
	notJSON  = math.MaxInt // A position after the end of every text, so every later step fails too.
)

// skipValue returns the position after a value and the space around it.
func skipValue(text []byte, at, depth int) int {
	at = skipSpace(text, at)
	switch first := byteAt(text, at); {
	case first == 0:
		return notJSON
	case first == aText:
		at = skipText(text, at)
	case first == anObject && depth < depthMax:
		at = skipMembers(text, at, '}', depth+1)
	case first == aList && depth < depthMax:
		at = skipMembers(text, at, ']', depth+1)
	default:
		at = skipWord(text, at)
	}
	return skipSpace(text, at)
}

// skipMembers skips an object or a list.
func skipMembers(text []byte, at int, bracket byte, depth int) int {
	if end := skipSpace(text, at+1); byteAt(text, end) == bracket {
		return end + 1
	}
	for {
		if bracket == '}' {
			if at = skipSpace(text, skipText(text, skipSpace(text, at+1))); byteAt(text, at) != ':' {
				return notJSON
			}
		}
		if at = skipValue(text, at+1, depth); byteAt(text, at) == bracket {
			return at + 1
		} else if byteAt(text, at) != ',' {
			return notJSON
		}
	}
}

// skipText skips a string. Package json checks any escapes.
func skipText(text []byte, at int) int {
	if byteAt(text, at) != '"' {
		return notJSON
	}
	isPlain := true
	for end := at + 1; end < len(text); end++ {
		if c := text[end]; c == '\\' {
			isPlain = false
			end++
		} else if c == '"' && (isPlain || json.Valid(text[at:end+1])) {
			return end + 1
		} else if c == '"' || c < ' ' {
			break
		}
	}
	return notJSON
}

// skipWord skips a number, a bool or null. Package json checks all but positive integers.
func skipWord(text []byte, at int) int {
	end, isPlain := at, '1' <= text[at] && text[at] <= '9'
	for ; end < len(text) && text[end] != ',' && text[end] != '}' && text[end] != ']'; end++ {
		isPlain = isPlain && '0' <= text[end] && text[end] <= '9'
	}
	if isPlain || json.Valid(text[at:end]) {
		return end
	}
	return notJSON
}

func skipSpace(text []byte, at int) int {
	for at < len(text) && (text[at] == ' ' || text[at] == '\n' || text[at] == '\r' || text[at] == '\t') {
		at++
	}
	return at
}

func byteAt(text []byte, at int) byte {
	if at >= len(text) {
		return 0
	}
	return text[at]
}

// The kinds of values.
const aText, aNumber, aBool, aList, anObject = '"', '0', 't', '[', '{'

func (v value) kind() byte {
	switch {
	case len(v) == 0:
		return 0
	case v[0] == 'f':
		return aBool
	case v[0] == '-' || ('0' <= v[0] && v[0] <= '9'):
		return aNumber
	}
	return v[0]
}

// cut takes the next name or value from the inside of an object or a list. At their end it returns nil.
func cut(inside []byte) (first value, rest []byte) {
	isGap := func(c byte) bool { return c == ',' || c == ':' || c <= ' ' }
	for len(inside) > 0 && isGap(inside[0]) {
		inside = inside[1:]
	}
	if len(inside) == 0 {
		return nil, nil
	}
	end := 0
	for depth := 0; end < len(inside) && (depth > 0 || !isGap(inside[end])); end++ {
		switch inside[end] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		case '"':
			for end++; inside[end] != '"'; end++ {
				if inside[end] == '\\' {
					end++
				}
			}
		}
	}
	return inside[:end], inside[end:]
}

// inside is what stands between the brackets or quotes of a value of this kind, and nil for any other value.
func (v value) inside(kind byte) []byte {
	if v.kind() != kind {
		return nil
	}
	return v[1 : len(v)-1]
}

// items yields the values of a list.
func (v value) items() iter.Seq[value] {
	return func(yield func(value) bool) {
		for item, rest := cut(v.inside(aList)); item != nil && yield(item); {
			item, rest = cut(rest)
		}
	}
}

// members yields the names and values of an object, except for null.
func (v value) members() iter.Seq2[[]byte, value] {
	return func(yield func([]byte, value) bool) {
		for name, rest := cut(v.inside(anObject)); name != nil; name, rest = cut(rest) {
			var member value
			if member, rest = cut(rest); member[0] != 'n' && !yield(name.inside(aText), member) {
				return
			}
		}
	}
}

func (v value) get(wanted string) value {
	for name, member := range v.members() {
		if string(name) == wanted {
			return member
		}
	}
	return nil
}

// text is empty unless the value is a string.
func (v value) text() string {
	if inside := v.inside(aText); bytes.IndexByte(inside, '\\') < 0 {
		return string(inside)
	}
	var unescaped string
	_ = json.Unmarshal(v, &unescaped)
	return unescaped
}

// is compares the result of text, without a copy in the usual case.
func (v value) is(text string) bool {
	if inside := v.inside(aText); bytes.IndexByte(inside, '\\') < 0 {
		return string(inside) == text
	}
	return v.text() == text
}

// number is -1 unless the value is an integer.
func (v value) number() int64 {
	number, err := strconv.ParseInt(string(v), 10, 64)
	if err != nil {
		return -1
	}
	return number
}

// digits reads a number that is sent as a string.
func (v value) digits() (uint64, error) {
	return strconv.ParseUint(string(v.inside(aText)), 10, 64)
}

// A shape has the names and kinds of some members of an object.
type shape map[string]byte

func (v value) has(members shape) bool {
	for name, kind := range members {
		if v.get(name).kind() != kind {
			return false
		}
	}
	return true
}

// hexBytes is the field value_hex of an answer. At most one of it and the field value is set.
type hexBytes string

func (h *hexBytes) UnmarshalText(digits []byte) error {
	value, err := hex.AppendDecode(nil, digits)
	*h = hexBytes(value)
	return err
}
