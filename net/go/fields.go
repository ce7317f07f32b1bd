package palisade

import (
	"encoding/hex"
	"fmt"
	"unicode/utf8"
)

// fields are the members of a request's body that depend on its path. A field is a pointer if its zero value is sent.
type fields struct {
	Slot     text  `json:"slot,omitempty"`
	Tries    int   `json:"tries,omitempty"`
	Schedule text  `json:"schedule,omitempty"`
	Zone     text  `json:"zone,omitempty"`
	Time     int64 `json:"time,omitempty"`

	Key *text `json:"key,omitempty"`
	value

	Holds   uint64   `json:"holds,omitempty"`
	Status  *int     `json:"status,omitempty"`
	Stopped *bool    `json:"stopped,omitempty"`
	Holding []string `json:"holding,omitempty"`
	Guards  []guard  `json:"guards,omitempty"`
	Changes []change `json:"changes,omitempty"`

	Prefix      *text `json:"prefix,omitempty"`
	After       text  `json:"after,omitempty"`
	Limit       int   `json:"limit,omitempty"`
	Cursor      text  `json:"cursor,omitempty"`
	Consistency *text `json:"consistency,omitempty"`

	Secret string `json:"secret,omitempty"`
	TTLMs  int64  `json:"ttl_ms,omitempty"`
	Owner  text   `json:"owner,omitempty"`
	Epoch  uint64 `json:"epoch,omitempty,string"`
	Reason string `json:"reason,omitempty"`
}

// A guard has either a fence, or a key and its revision.
type guard struct {
	Fence    *text   `json:"fence,omitempty"`
	Key      *text   `json:"key,omitempty"`
	Modified *uint64 `json:"modified,omitempty,string"`
}

type change struct {
	Key text `json:"key"`
	value
	Ephemeral bool `json:"ephemeral,omitempty"`
	Delete    bool `json:"delete,omitempty"`
}

// A text is a string from the program. It fails to encode unless it is UTF-8, because package json would silently
// replace the invalid bytes, and so name another key.
type text string

func (t text) check() error {
	if !utf8.ValidString(string(t)) {
		return fmt.Errorf("palisade: cannot send %q, which is not UTF-8", unhinted(string(t)))
	}
	return nil
}

func (t text) MarshalText() ([]byte, error) { return []byte(t), t.check() }

// A value is bytes, which need not be UTF-8.
type value struct {
	Value *string `json:"value,omitempty"`
	Hex   string  `json:"value_hex,omitempty"`
}

func valueOf(bytes string) value {
	if utf8.ValidString(bytes) {
		return value{Value: &bytes}
	}
	return value{Hex: hex.EncodeToString([]byte(bytes))}
}

// hexBytes is the field value_hex of an answer. At most one of it and the field value is set.
type hexBytes string

func (h *hexBytes) UnmarshalText(digits []byte) error {
	value, err := hex.AppendDecode(nil, digits)
	*h = hexBytes(value)
	return err
}
