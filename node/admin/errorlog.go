package admin

import (
	"regexp"
	"strings"

	"go.uber.org/zap"
)

// abandonedHandshake matches the line that net/http logs for a TCP health check on a TLS port.
var abandonedHandshake = regexp.MustCompile(`TLS handshake error .*: (EOF|connection reset by peer|i/o timeout)$`)

// errorLog receives the log lines of net/http.
type errorLog struct{ log *zap.Logger }

// Write implements io.Writer.
func (l errorLog) Write(p []byte) (int, error) {
	if line := strings.TrimSpace(string(p)); abandonedHandshake.MatchString(line) {
		l.log.Debug(line)
	} else {
		l.log.Info(line)
	}
	return len(p), nil
}
