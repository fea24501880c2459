package stats

import (
	"bytes"
	"strings"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// maxName is the length in bytes to which the name of a task is truncated.
const maxName = 128

// Namer finds the task in the subject of a job. It leaves out the leading tokens that all subjects of the queue share,
// and the tenant. If the subject is the job's key, a "*" replaces its last token.
type Namer struct {
	prefix       string // empty, or ends with a dot
	prefixTokens int
	tenantToken  int
	keyed        bool
}

// NewNamer returns the Namer of a queue with these subjects and settings. It grows the prefix token by token, for as long
// as all subjects share the token, and it is neither a wildcard nor the last.
func NewNamer(subjects []string, settings *jsapi.JobQueue) Namer {
	n := Namer{tenantToken: settings.TenantToken, keyed: settings.KeyFromSubject}
	for len(subjects) > 0 {
		token, _, more := strings.Cut(subjects[0][len(n.prefix):], ".")
		longer := n.prefix + token + "."
		for _, subject := range subjects {
			more = more && strings.HasPrefix(subject, longer)
		}
		if !more || token == "*" {
			break
		}
		n.prefix = longer
		n.prefixTokens++
	}
	return n
}

// Name returns the task of a subject, which is valid UTF-8.
func (n *Namer) Name(subject string) string { return string(validText(n.AppendName(nil, subject))) }

// AppendName writes the task of a subject to an empty buffer. It cuts off the prefix, copies the tokens before the tenant,
// skips the tenant, and copies the rest. The result may not be valid UTF-8.
func (n *Namer) AppendName(name []byte, subject string) []byte {
	rest, hasPrefix := strings.CutPrefix(subject, n.prefix)
	position := 1
	if hasPrefix {
		position += n.prefixTokens
	}
	for ; position <= n.tenantToken && rest != ""; position++ {
		var token string
		token, rest, _ = strings.Cut(rest, ".")
		if position != n.tenantToken {
			name = append(append(name, token...), '.')
		}
	}
	name = bytes.TrimSuffix(append(name, rest...), []byte("."))
	if n.keyed || len(name) == 0 {
		name = append(name[:bytes.LastIndexByte(name, '.')+1], '*')
	}
	return name[:min(len(name), maxName)]
}

func validText(text []byte) []byte { return bytes.ToValidUTF8(text, []byte("\uFFFD")) }
