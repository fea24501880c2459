package routine

import (
	"bytes"
	"net"
	"regexp"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
)

// ackSubject matches both forms of a delivery's reply subject, and captures the attempt.
var ackSubject = regexp.MustCompile(`^H?MSG \S+ \S+ \$JS\.ACK\.(?:[^. ]+\.){2}(?:(?:[^. ]+\.){2})??(\d+)(?:\.\d+){4}[. ]`)

// A tapDialer records when jobs arrive on a connection. nats.go shows a prefetched job only when the handler is free.
type tapDialer struct {
	record func(a Action, job, attempt int)
}

func (d tapDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.DialTimeout(network, address, nats.DefaultTimeout) //nolint:noctx // nats.go passes none
	if err != nil {
		return nil, err
	}
	return &tap{Conn: conn, record: d.record}, nil
}

// A tap reads the protocol as lines, which works because payloads are one line of text.
type tap struct {
	net.Conn
	record  func(a Action, job, attempt int)
	partial []byte
	attempt int // of the delivery whose payload comes next
}

func (t *tap) Read(p []byte) (int, error) {
	n, err := t.Conn.Read(p)
	t.scan(p[:n])
	return n, err
}

func (t *tap) scan(data []byte) {
	t.partial = append(t.partial, data...)
	for {
		line, rest, complete := bytes.Cut(t.partial, []byte("\r\n"))
		if !complete {
			return
		}
		t.partial = rest
		if m := ackSubject.FindSubmatch(line); m != nil {
			t.attempt, _ = strconv.Atoi(string(m[1])) // digits only
		} else if id, _, err := parsePayload(strings.TrimSpace(string(line))); err == nil {
			t.record(Received, id, t.attempt)
		}
	}
}
