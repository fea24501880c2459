package ingress

import (
	"fmt"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxLoggedHeader bounds the name of a header in the log and in reports, in bytes.
	maxLoggedHeader = 128
	// maxIgnoredNames bounds the names that are remembered per stream.
	maxIgnoredNames = 8
)

// ignoredHeaders records the Holdfast headers that had no effect on a stream during this term.
type ignoredHeaders struct {
	publishes uint64
	names     []string
}

func (h *ignoredHeaders) add(header []byte) {
	h.publishes++
	for name := range jsapi.UnknownHoldfastHeaders(header) {
		if len(h.names) == maxIgnoredNames {
			return
		}
		name = name[:min(len(name), maxLoggedHeader)]
		if !slices.ContainsFunc(h.names, func(known string) bool { return known == string(name) }) {
			h.names = append(h.names, string(name))
		}
	}
}

// notes returns a copy for stream info and reports, or nil if h is nil.
func (h *ignoredHeaders) notes() *jsapi.StreamNotes {
	if h == nil {
		return nil
	}
	noun := "publishes"
	if h.publishes == 1 {
		noun = "publish"
	}
	return &jsapi.StreamNotes{
		IgnoredPublishes: h.publishes, IgnoredHeaders: slices.Clone(h.names),
		Warnings: []string{fmt.Sprintf(
			"Ignored %s on %d %s, because this stream is not a job queue. Only %s has an effect here; "+
				`for delays, priorities, keys and tenants, create a queue with "holdfast queue add".`,
			strings.Join(h.names, ", "), h.publishes, noun, jsapi.HdrHoldfastAck)},
	}
}

// noteUnknownHeader counts a publish with a Holdfast header that has no effect, and warns once per stream and term.
// The header is stored all the same, because workers forward the headers they receive.
func (e *engine) noteUnknownHeader(st *stream, header []byte) {
	e.srv.counts.unknownHeaders.Add(1)
	if st.ignored == nil {
		st.ignored = new(ignoredHeaders)
		name, hint := jsapi.UnknownHoldfastHeader(header)
		e.Log.Warn("a message header is stored but has no effect; "+hint,
			zap.String("account", st.acct.Name), zap.String("stream", st.name),
			zap.String("header", name[:min(len(name), maxLoggedHeader)]))
	}
	st.ignored.add(header)
}
