package ingress

import (
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxLoggedHeader bounds the name of a header in the log, in bytes.
const maxLoggedHeader = 128

// noteUnknownHeader counts a publish with a Holdfast header that has no effect, and warns once per stream and term.
// The header is stored all the same, because workers forward the headers they receive.
func (e *engine) noteUnknownHeader(st *stream, header []byte) {
	e.srv.counts.unknownHeaders.Add(1)
	if st.warnedOfHeader {
		return
	}
	st.warnedOfHeader = true
	name, hint := jsapi.UnknownHoldfastHeader(header)
	e.Log.Warn("a message header is stored but has no effect; "+hint,
		zap.String("account", st.acct.Name), zap.String("stream", st.name),
		zap.String("header", name[:min(len(name), maxLoggedHeader)]))
}
