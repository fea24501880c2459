package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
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

	size int // of the payload, of which a list in text reads only the start
}

func newMessage(stored *jsapi.StoredMsg) *message {
	m := &message{
		Seq: stored.Sequence, Subject: stored.Subject, Time: stored.Time, Headers: make(map[string][]string),
		Data: append([]byte{}, stored.Data...), size: jobclient.PayloadSize(stored),
	}
	if utf8.Valid(m.Data) {
		m.Text = string(m.Data)
	}
	for name, value := range jobclient.Headers(stored) {
		m.Headers[name] = append(m.Headers[name], value)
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

// show prints the selected messages of a stream.
func (s *selection) show(ctx context.Context, c *client, stream, noun string) error {
	if len(s.Seq) > 0 {
		return s.showSequences(ctx, c, stream, noun)
	}
	found, reader := []*message{}, c.Jobs
	if !c.Flags.JSON {
		reader = reader.Previews()
	}
	for from := uint64(cmp.Or(orZero(s.From), 1)); ; {
		m, err := reader.GetNextMessage(ctx, stream, s.Filter, from)
		if err != nil {
			return err
		}
		if m == nil || len(found) == s.Limit {
			more := ""
			if m != nil {
				more = fmt.Sprint("--from ", m.Sequence)
			}
			return c.Print(found, func(w io.Writer) { s.describe(w, noun, found, more) })
		}
		found, from = append(found, newMessage(m)), m.Sequence+1
	}
}

// showSequences prints those that exist, and returns an error for the others.
func (s *selection) showSequences(ctx context.Context, c *client, stream, noun string) (err error) {
	var found []*message
	var missing []uint64
	for _, seq := range s.Seq {
		switch m, err := c.Jobs.GetNextMessage(ctx, stream, s.Filter, seq); {
		case err != nil:
			return err
		case m == nil || m.Sequence != seq:
			missing = append(missing, seq)
		default:
			found = append(found, newMessage(m))
		}
	}
	if len(missing) > 0 {
		err = fmt.Errorf("stream %q has no %s on %s", stream, numbered("message", missing), cmp.Or(s.Filter, "any subject"))
	}
	if len(found) == 0 {
		return err
	}
	return errors.Join(err, c.Print(found, func(w io.Writer) { s.describe(w, noun, found, "") }))
}

// describe writes messages as text. more is the flags that show the following ones, if there are any.
func (s *selection) describe(w io.Writer, noun string, messages []*message, more string) {
	for i, m := range messages {
		if i > 0 {
			line(w, "")
		}
		title := noun
		if m.Schedule {
			title = "Schedule"
		}
		line(w, "%s %d  %s  %s", title, m.Seq, m.Subject, m.Time.UTC().Format(time.RFC3339))
		s.describeDeath(w, m)
		for _, name := range slices.Sorted(maps.Keys(m.Headers)) {
			if !strings.HasPrefix(name, jsapi.HdrDeadPrefix) {
				line(w, "  %s: %s", name, strings.Join(m.Headers[name], ", "))
			}
		}
		switch {
		case len(m.Data) == 0:
			line(w, "  (no payload)")
		case len(m.Data) > previewBytes && len(s.Seq) == 0:
			line(w, "  %s... (%s; --seq %d shows all)",
				string(m.Data[:previewBytes]), humanize.IBytes(uint64(m.size)), m.Seq)
		default:
			line(w, "  %s", string(m.Data))
		}
	}
	if len(messages) == 0 {
		line(w, "No %ss found.", strings.ToLower(noun))
	}
	if more != "" {
		line(w, "\nThere are more; continue with %s.", more)
	}
}

func (s *selection) describeDeath(w io.Writer, m *message) {
	reason := m.header(jsapi.HdrDeadReason)
	if reason == "" {
		return
	}
	if detail := m.header(jsapi.HdrDeadDetail); detail != "" {
		if len(s.Seq) == 0 {
			detail = errortext.Summary(detail)
		}
		reason += " (" + detail + ")"
	}
	deliveries, _ := strconv.ParseUint(m.header(jsapi.HdrDeadDeliveries), 10, 64) // the server wrote it
	line(w, "  Job %s died by %s after %s on consumer %s", m.header(jsapi.HdrDeadSequence), reason,
		count(deliveries, "attempt"), m.header(jsapi.HdrDeadConsumer))
}

// Run shows the stored jobs of a queue.
func (k *peekCmd) Run(p *natsclient.Process) error {
	return run(p, &k.Client, func(ctx context.Context, c *client) error {
		if _, err := c.Queue(ctx, k.Name); err != nil {
			return err
		}
		return k.Select.show(ctx, c, k.Name, "Job")
	})
}
