package ingress

import (
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/engine/pullwatch"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// controlSubjects are the API subjects that every node subscribes to, without the prefix. MSG.NEXT is not among them,
// because only the leader may receive the pulls of other nodes.
func controlSubjects() []string {
	return []string{
		"INFO",
		"STREAM.>", "JOB.>", ports.LocalGets,
		"CONSUMER.CREATE.>", "CONSUMER.DURABLE.CREATE.>", "CONSUMER.NAMES.>", "CONSUMER.LIST.>",
		"CONSUMER.INFO.>", "CONSUMER.DELETE.>", "CONSUMER.PAUSE.>", "CONSUMER.RESET.>", "CONSUMER.UNPIN.>",
		"CONSUMER.LEADER.>", "CONSUMER.PEER.>",
	}
}

// apiSubjects are controlSubjects, with subjects that the routes carry unless attractGets brings the direct gets here.
func (s *Server) apiSubjects(a *accounts.Account) []string {
	if a.JetStream {
		return controlSubjects()
	}
	subjects := slices.DeleteFunc(controlSubjects(), func(s string) bool { return s == ports.LocalGets })
	return append(subjects, "DIRECT.GET.*", "DIRECT.GET.*.*", ports.RoutedGets("*"))
}

// openAccount connects an account and subscribes to its API subjects.
func (s *Server) openAccount(a *accounts.Account, hub ports.Hub) error {
	if err := a.Open(hub); err != nil || a.Silent {
		return err
	}
	for _, prefix := range s.accounts.APIPrefixes() {
		for _, verb := range s.apiSubjects(a) {
			if _, err := a.Serve(prefix+"."+verb, func(m *ports.Msg) { s.onAPI(a, prefix, m, time.Now()) }); err != nil {
				return err
			}
		}
		for _, verb := range unsupportedSubjects() {
			if _, err := a.Serve(prefix+"."+verb, func(m *ports.Msg) { s.onUnsupported(a, prefix, m) }); err != nil {
				return err
			}
		}
		if a.JetStream {
			watch := func(m *ports.Msg) { s.watcher.WatchPull(a, prefix, m) }
			if _, err := a.Serve(prefix+pullwatch.NextPrefix+">", watch); err != nil {
				return err
			}
		}
	}
	return nil
}

// unsupportedSubjects catch the API subjects that controlSubjects do not, so that they get an error instead of "no
// responders". They stop at four tokens, because a fifth would bring every pull request to every node.
func unsupportedSubjects() []string {
	return []string{"*", "*.*", "*.*.*", "*.*.*.*", "ACCOUNT.*.*.*.>"}
}

// onUnsupported handles a request on one of unsupportedSubjects, unless another subscription receives it too.
func (s *Server) onUnsupported(a *accounts.Account, prefix string, m *ports.Msg) {
	verb := strings.TrimPrefix(m.Subject, prefix+".")
	if strings.HasPrefix(verb, "$") {
		return // PREFIX.$KV.> matches an import of the whole API as well as its own, and the stream replies
	}
	isWatchedPull := a.JetStream && strings.HasPrefix(m.Subject, prefix+pullwatch.NextPrefix)
	matches := func(filter string) bool { return jsapi.SubjectMatches(filter, verb) }
	if slices.ContainsFunc(controlSubjects(), matches) || isWatchedPull {
		return
	}
	s.onAPI(a, prefix, m, time.Now())
}
