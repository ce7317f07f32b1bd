package palisade

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"
)

func TestALateAnswerIsUsedAndServesWhileDNSHangsOrFails(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	answers := make(chan error)
	defer close(answers)
	// Nothing listens at the first address.
	d := &dialer{resolve: func(context.Context, string) ([]string, error) {
		return []string{"127.0.0.2", "127.0.0.1"}, <-answers
	}}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := d.dial(ended, "tcp", "proxy:"+port); err == nil || !strings.Contains(err.Error(), "DNS") {
		t.Fatalf("without an answer: %v", err)
	}
	for _, answer := range []error{nil, errors.New("no server")} {
		lookup := d.lookup
		answers <- answer
		<-lookup
		conn, err := d.dial(context.Background(), "tcp", "proxy:"+port)
		if err != nil {
			t.Fatalf("after %v: %v", answer, err)
		}
		conn.Close()
	}
}
