package console

import (
	"cmp"
	"context"
	"encoding/hex"
	"net/http"
	"net/url"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

const (
	// A page of messages ends after pageMessages, or once pageBytes have been read.
	pageMessages = 20
	pageBytes    = 8 << 20
	// A preview shows this much of a text payload, of a binary one, and of a subject or header.
	textBytes   = jsapi.MaxJobData
	binaryBytes = 256
	fieldBytes  = 1 << 10
	maxHeaders  = 50
	// utf8Slack is how much of its last character a truncated payload may lack.
	utf8Slack = utf8.UTFMax - 1
)

type messagePage struct {
	Messages []preview `json:"messages"`
	// Next is where the next page begins.
	Next uint64 `json:"next,string,omitempty"`
	// Partial is true if the search stopped before the page was full.
	Partial bool `json:"partial,omitempty"`
	// Indexed is true if an index has served a search by ID, in this list or another one of the queue. The search then
	// continues only on request.
	Indexed bool `json:"indexed,omitempty"`
}

// preview is a bounded description of a message.
type preview struct {
	content
	Seq     uint64      `json:"seq,string"`
	Subject string      `json:"subject"`
	Time    time.Time   `json:"time"`
	Headers [][2]string `json:"headers"`
	// MoreHeaders counts those beyond maxHeaders.
	MoreHeaders int    `json:"more_headers"`
	Schedule    bool   `json:"schedule"`
	Dead        *death `json:"dead,omitempty"`
	Job         *job   `json:"job,omitempty"`
	// Error is the last error of Dead or Job, without its stack.
	Error string `json:"error,omitempty"`
}

// content is the start of a payload or a result.
type content struct {
	// Text shows the first Shown of Size bytes; as a hex dump if they are Binary.
	Text   string `json:"text"`
	Binary bool   `json:"binary"`
	Shown  int    `json:"shown"`
	Size   int    `json:"size"`
}

func newContent(data []byte, limit int) content {
	c := content{Text: truncateUTF8(string(data[:min(len(data), limit+1)]), limit), Size: len(data)}
	c.Shown = len(c.Text)
	c.Binary = !isText(c.Text)
	if c.Binary {
		c.Shown = min(len(data), binaryBytes)
		c.Text = hex.Dump(data[:c.Shown])
	}
	return c
}

// death has the values of the headers of a dead letter.
type death struct {
	Reason     string `json:"reason"`
	Detail     string `json:"detail"`
	Job        string `json:"job"`
	Consumer   string `json:"consumer"`
	Deliveries string `json:"deliveries"`
	// Workflow is set if the job has a journal.
	Workflow bool `json:"workflow,omitempty"`
	// ID, Key, Tenant and Labels are set only in the list of a queue's dead letters.
	ID     string       `json:"id,omitempty"`
	Key    string       `json:"key,omitempty"`
	Tenant string       `json:"tenant,omitempty"`
	Labels jsapi.Labels `json:"labels,omitempty"`
}

func (a *api) listMessages(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	from, fromErr := parseNumber(q, "from")
	filter, filterErr := filterOf(q)
	if err := cmp.Or(targetErr, fromErr, filterErr); err != nil {
		return nil, err
	}
	page := messagePage{Messages: []preview{}}
	for seq, read := max(from, 1), 0; ; {
		m, err := a.client(t.Account).Previews().GetNextMessage(ctx, t.Stream, filter, seq)
		switch {
		case err != nil && len(page.Messages) == 0:
			return nil, err
		case err != nil: // the next page begins with the error
			page.Next = seq
		case m == nil:
		case len(page.Messages) == pageMessages || read >= pageBytes:
			page.Next = m.Sequence
		default:
			page.Messages = append(page.Messages, newPreview(m))
			seq, read = m.Sequence+1, read+len(m.Header)+len(m.Data)
			continue
		}
		return page, nil
	}
}

func (a *api) getPayload(ctx context.Context, q url.Values) (any, error) {
	t, targetErr := targetOf(q)
	seq, seqErr := parseNumber(q, "seq")
	if err := cmp.Or(targetErr, seqErr); err != nil {
		return nil, err
	}
	m, err := a.client(t.Account).GetMessage(ctx, t.Stream, seq)
	if err != nil {
		return nil, err
	}
	if m == nil {
		return nil, fail(http.StatusNotFound, "message %d is no longer in %s", seq, t.Stream)
	}
	return download(m.Data), nil
}

func newPreview(m *jsapi.StoredMsg) preview {
	header := func(name string) string {
		value, _ := jsapi.HeaderGet(m.Header, name)
		return clip(string(value))
	}
	p := preview{
		Seq: m.Sequence, Subject: clip(m.Subject), Time: m.Time, Headers: [][2]string{},
		content: newContent(m.Data, textBytes), Schedule: header(jsapi.HdrSchedule) != "",
	}
	p.Size = jobclient.PayloadSize(m)
	if reason := header(jsapi.HdrDeadReason); reason != "" {
		detail, _ := jsapi.HeaderGet(m.Header, jsapi.HdrDeadDetail)
		p.Error = clip(errortext.Summary(string(detail)))
		p.Dead = &death{
			Reason: reason, Detail: header(jsapi.HdrDeadDetail), Job: header(jsapi.HdrDeadSequence),
			Consumer: header(jsapi.HdrDeadConsumer), Deliveries: header(jsapi.HdrDeadDeliveries),
			Workflow: header(jsapi.HdrDeadPrefix+"Journal") != "",
		}
	}
	_, fields, _ := strings.Cut(string(m.Header), "\r\n")
	for field := range strings.SplitSeq(fields, "\r\n") {
		switch name, value, _ := strings.Cut(field, ":"); {
		case field == "":
		case len(p.Headers) == maxHeaders:
			p.MoreHeaders++
		default:
			p.Headers = append(p.Headers, [2]string{clip(name), clip(strings.TrimSpace(value))})
		}
	}
	return p
}

func isText(s string) bool {
	return utf8.ValidString(s) &&
		!strings.ContainsFunc(s, func(r rune) bool { return unicode.IsControl(r) && r != '\n' && r != '\r' && r != '\t' })
}

// truncateUTF8 returns at most n bytes of s, without splitting a character.
func truncateUTF8(s string, n int) string {
	if len(s) <= n {
		return s
	}
	for back := 1; back < utf8.UTFMax && !utf8.RuneStart(s[n]); back++ {
		n--
	}
	return s[:n]
}

// clip shortens a field for display. It copies, so that a preview does not keep its whole message in memory.
func clip(s string) string {
	if len(s) <= fieldBytes {
		return strings.Clone(s)
	}
	return truncateUTF8(s, fieldBytes) + "…"
}
