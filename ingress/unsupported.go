package ingress

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/ports"
	"github.com/holdfast-mq/holdfast/ingress/internal/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// otherSubjects catch the API subjects that controlSubjects do not, so that they get an error instead of "no
// responders". They stop at four tokens, because a fifth would bring every pull request to every node.
func otherSubjects() []string { return []string{"*", "*.*", "*.*.*", "*.*.*.*", "ACCOUNT.*.*.*.>"} }

// onOther handles a request on one of otherSubjects, unless another subscription receives it too.
func (s *Server) onOther(a *accounts.Account, prefix string, m *ports.Msg) {
	verb := strings.TrimPrefix(m.Subject, prefix+".")
	if strings.HasPrefix(verb, "$") {
		return // PREFIX.$KV.> matches an import of the whole API as well as its own, and the stream replies
	}
	if slices.ContainsFunc(controlSubjects(), func(filter string) bool { return jsapi.SubjectMatches(filter, verb) }) ||
		a.JetStream && s.cfg.CollectWorkers != nil && strings.HasPrefix(m.Subject, prefix+pullwatch.NextPrefix) {
		return
	}
	s.onAPI(a, prefix, m, time.Now())
}
