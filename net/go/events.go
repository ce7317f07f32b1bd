package palisade

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
)

// A value of 16 KiB takes up to six times that in JSON.
const eventBytesMax = 256 << 10

var errEventTooLarge = errors.New("an event is too large")

// A message is one server-sent event.
type message struct{ name, id, data string }

// failure is the problem that an event with the name error carries.
func (m message) failure() error {
	if r := decodeRefusal([]byte(m.data)); r != nil {
		return r
	}
	return errors.New("an error event is malformed")
}

// An eventReader parses server-sent events.
type eventReader struct{ *bufio.Reader }

func newEventReader(stream io.Reader) eventReader {
	return eventReader{bufio.NewReaderSize(&lineFeeds{Reader: stream}, eventBytesMax)}
}

// lineFeeds turns CR and CRLF into LF.
type lineFeeds struct {
	io.Reader
	last byte
}

func (l *lineFeeds) Read(buffer []byte) (int, error) {
	n, err := l.Reader.Read(buffer)
	kept := buffer[:0]
	for _, b := range buffer[:n] {
		if b == '\r' {
			kept = append(kept, '\n')
		} else if b != '\n' || l.last != '\r' {
			kept = append(kept, b)
		}
		l.last = b
	}
	return len(kept), err
}

// next returns only whole events: one that the stream's end has cut off is dropped.
func (r eventReader) next() (message, error) {
	var m message
	var data []string
	for size := 0; ; {
		raw, err := r.ReadSlice('\n')
		if size += len(raw); size >= eventBytesMax {
			return message{}, errEventTooLarge
		}
		if err != nil {
			return message{}, err
		}
		line := string(raw[:len(raw)-1])
		if line == "" {
			if data != nil {
				m.data = strings.Join(data, "\n")
				return m, nil
			}
			m, size = message{}, 0
		}
		field, value, _ := strings.Cut(line, ":")
		value = strings.TrimPrefix(value, " ")
		switch field {
		case "event":
			m.name = value
		case "id":
			m.id = value
		case "data":
			data = append(data, value)
		}
	}
}

// hasNext tells whether a whole event has arrived already. It may miss one.
func (r eventReader) hasNext() bool {
	arrived, _ := r.Peek(r.Buffered())
	_, rest, _ := bytes.Cut(arrived, []byte("\ndata:"))
	return bytes.Contains(rest, []byte("\n\n"))
}
