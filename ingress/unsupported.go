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

// checkPlacement rejects a new placement in a cluster, where it would promise that some nodes do not store the stream.
// A single node keeps it without effect, as a single JetStream server does. old may be nil.
func (s *Server) checkPlacement(group uint32, old, p *jsapi.Placement) *jsapi.Error {
	if p == nil || old != nil && old.Cluster == p.Cluster && slices.Equal(old.Tags, p.Tags) {
		return nil
	}
	c := clustered(s.cluster(group))
	if c == nil || len(p.Tags) == 0 && p.Cluster == c.Name {
		return nil
	}
	return jsapi.ErrInvalidConfig("placement is not supported by this version of Holdfast: " +
		"every node stores every stream; remove the cluster and the tags")
}
