package queue

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// previewBytes bounds the payload in a list of messages, as text.
const previewBytes = 200

// message is a job, a schedule or a dead letter.
type message struct {
	Seq     uint64              `json:"seq"`
	Subject string              `json:"subject"`
	Time    time.Time           `json:"time"`
	Headers map[string][]string `json:"headers"`
	// Data is the payload. Text is the same if it is valid UTF-8.
	Data []byte `json:"data"`
	Text string `json:"text,omitempty"`
	// Schedule marks a message that creates jobs and is never delivered.
	Schedule bool `json:"schedule,omitempty"`
}

func newMessage(stored *jsapi.StoredMsg) *message {
	m := &message{
		Seq: stored.Sequence, Subject: stored.Subject, Time: stored.Time, Headers: make(map[string][]string),
		Data: append([]byte{}, stored.Data...),
	}
	if utf8.Valid(m.Data) {
		m.Text = string(m.Data)
	}
	for _, field := range strings.Split(string(stored.Header), "\r\n")[1:] {
		if name, value, ok := strings.Cut(field, ":"); ok {
			m.Headers[name] = append(m.Headers[name], strings.TrimSpace(value))
		}
	}
	m.Schedule = m.header(jsapi.HdrSchedule) != ""
	return m
}

func (m *message) header(name string) string {
	if values := m.Headers[name]; len(values) > 0 {
		return values[0]
	}
	return ""
}

// read returns the selected messages of a stream, and the sequence of the next one, or 0 if there is none.
func (s *selection) read(ctx context.Context, c *client, stream string) (found []*message, next uint64, err error) {
	found = []*message{}
	get := jsapi.MsgGetRequest{Seq: uint64(cmp.Or(orZero(s.Seq), orZero(s.From), 1)), NextFor: cmp.Or(s.Filter, ">")}
	for {
		reply, err := request[jsapi.MsgGetResponse](ctx, c, c.subject(jsapi.VerbStreamMsgGet, stream), get)
		if err != nil && !natsclient.HasCode(err, jsapi.CodeNoMessageFound) {
			return nil, 0, fmt.Errorf("reading stream %q from sequence %d: %w", stream, get.Seq, err)
		}
		m := reply.Message
		switch {
		case s.Seq != nil && (m == nil || m.Sequence != get.Seq):
			return nil, 0, fmt.Errorf("stream %q has no message %d on %s", stream, get.Seq, cmp.Or(s.Filter, "any subject"))
		case s.Seq != nil:
			return append(found, newMessage(m)), 0, nil
		case m == nil:
			return found, 0, nil
		case len(found) == s.Limit:
			return found, m.Sequence, nil
		}
		found, get.Seq = append(found, newMessage(m)), m.Sequence+1
	}
}

// describe writes messages as text. next is the result of read.
func (s *selection) describe(w io.Writer, noun string, messages []*message, next uint64) {
	for i, m := range messages {
		if i > 0 {
			line(w, "")
		}
		title := noun
		if m.Schedule {
			title = "Schedule"
		}
		line(w, "%s %d  %s  %s", title, m.Seq, m.Subject, m.Time.UTC().Format(time.RFC3339))
		m.describeDeath(w)
		for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
			if !strings.HasPrefix(name, jsapi.HdrDeadPrefix) {
				line(w, "  %s: %s", name, strings.Join(m.Headers[name], ", "))
			}
		}
		switch {
		case len(m.Data) == 0:
			line(w, "  (no payload)")
		case len(m.Data) > previewBytes && s.Seq == nil:
			line(w, "  %s... (%d bytes; --seq %d shows all)", string(m.Data[:previewBytes]), len(m.Data), m.Seq)
		default:
			line(w, "  %s", string(m.Data))
		}
	}
	if len(messages) == 0 {
		line(w, "No %ss found.", strings.ToLower(noun))
	}
	if next != 0 {
		line(w, "\nThere are more; continue with --from %d.", next)
	}
}

func (m *message) describeDeath(w io.Writer) {
	reason := m.header(jsapi.HdrDeadReason)
	if reason == "" {
		return
	}
	if detail := m.header(jsapi.HdrDeadDetail); detail != "" {
		reason += " (" + detail + ")"
	}
	deliveries, _ := strconv.ParseUint(m.header(jsapi.HdrDeadDeliveries), 10, 64) // the server wrote it
	line(w, "  Job %s died by %s after %s on consumer %s", m.header(jsapi.HdrDeadSequence), reason,
		count(deliveries, "attempt"), m.header(jsapi.HdrDeadConsumer))
}

// Run shows the stored jobs of a queue.
func (k *peekCmd) Run(p *Process) error {
	return p.run(&k.Client, func(ctx context.Context, c *client) error {
		if _, err := c.queue(ctx, k.Name); err != nil {
			return err
		}
		jobs, next, err := k.Select.read(ctx, c, k.Name)
		if err != nil {
			return err
		}
		return c.print(jobs, func(w io.Writer) { k.Select.describe(w, "Job", jobs, next) })
	})
}

// Run shows the dead letters of a queue.
func (d *deadCmd) Run(p *Process) error {
	return p.run(&d.Client, func(ctx context.Context, c *client) error {
		s, err := c.summary(ctx, d.Name)
		if err != nil {
			return err
		}
		if s.Jobs.Dead > 0 && s.Jobs.DeadWaitingFor != "" {
			line(c.Stderr, "Not shown: %s still in the queue: %s", count(s.Jobs.Dead, "dead job"), s.Jobs.DeadWaitingFor)
		}
		if s.DeadLetter == "" {
			return fmt.Errorf("queue %q has no dead-letter stream: %s", s.Name, unpaired(s.Config))
		}
		letters, next, err := d.Select.read(ctx, c, s.DeadLetter)
		if err != nil {
			return err
		}
		return c.print(letters, func(w io.Writer) { d.Select.describe(w, "Dead letter", letters, next) })
	})
}
