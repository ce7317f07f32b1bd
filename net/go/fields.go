package palisade

import (
	"encoding/hex"
	"fmt"
	"unicode/utf8"
)

// fields are the members of a request's body that depend on its path. A field is a pointer if its zero value is sent.
type fields struct {
	Slot     *text `json:"slot,omitzero"`
	Tries    int   `json:"tries,omitzero"`
	Schedule text  `json:"schedule,omitzero"`
	Zone     text  `json:"zone,omitzero"`
	Time     int64 `json:"time,omitzero"`

	Key *text `json:"key,omitzero"`
	value

	Registration uint64 `json:"registration,omitzero,string"`
	Replace      bool   `json:"replace,omitzero"`

	Resource  text `json:"resource,omitzero"`
	Advisory  bool `json:"advisory,omitzero"`
	Of        int  `json:"of,omitzero"`
	Member    bool `json:"member,omitzero"`
	MaxPlaces int  `json:"max_places,omitzero"`

	Holds   uint64   `json:"holds,omitzero"`
	Status  *int     `json:"status,omitzero"`
	Stopped *bool    `json:"stopped,omitzero"`
	Holding []string `json:"holding,omitempty"`
	Guards  []guard  `json:"guards,omitempty"`
	Changes []change `json:"changes,omitempty"`

	Prefix      *text `json:"prefix,omitzero"`
	After       text  `json:"after,omitzero"`
	Limit       int   `json:"limit,omitzero"`
	Cursor      text  `json:"cursor,omitzero"`
	Consistency *text `json:"consistency,omitzero"`

	Secret string `json:"secret,omitzero"`
	TTLMs  int64  `json:"ttl_ms,omitzero"`
	Owner  text   `json:"owner,omitzero"`
	Epoch  uint64 `json:"epoch,omitzero,string"`
	Reason string `json:"reason,omitzero"`
}

// A guard has either a fence, or a key and its revision.
type guard struct {
	Fence    *text   `json:"fence,omitzero"`
	Key      *text   `json:"key,omitzero"`
	Modified *uint64 `json:"modified,omitzero,string"`
}

type change struct {
	Key text `json:"key"`
	value
	Ephemeral bool `json:"ephemeral,omitzero"`
	Delete    bool `json:"delete,omitzero"`
}

// A text is a string from the program. It fails to encode unless it is UTF-8, with an error that shows the string.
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
	Value *string `json:"value,omitzero"`
	Hex   string  `json:"value_hex,omitzero"`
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
