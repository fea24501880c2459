package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/holdfast-mq/holdfast/ingress"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Server describes the node that serves /jsz.
type Server struct {
	ID, Domain          string
	MaxMemory, MaxStore int64
	// Meta is the metadata group, and Voters the number of its voters.
	Meta   *jsapi.ClusterInfo
	Voters int
	// Accounts are those with JetStream enabled.
	Accounts []Account
}

// Account is an account with its limits and the API requests that this node has handled for it.
type Account struct {
	Name   string
	Limits jsapi.AccountLimits
	API    jsapi.APIStats
}

// defaultAccountLimit is JetStream's page size for accounts.
const defaultAccountLimit = 1024

type jszOptions struct {
	account                      string
	accounts, streams, consumers bool
	config, raft                 bool
	leaderOnly, streamLeaderOnly bool
	offset, limit                int
}

func parseJszOptions(query url.Values) (*jszOptions, error) {
	o := &jszOptions{account: query.Get("acc")}
	var err error
	for name, to := range map[string]*bool{
		"accounts": &o.accounts, "streams": &o.streams, "consumers": &o.consumers, "config": &o.config, "raft": &o.raft,
		"leader-only": &o.leaderOnly, "stream-leader-only": &o.streamLeaderOnly,
	} {
		if *to, err = strconv.ParseBool(cmp.Or(query.Get(name), "false")); err != nil {
			return nil, fmt.Errorf("invalid value for %s; use true or false", name)
		}
	}
	for name, to := range map[string]*int{"offset": &o.offset, "limit": &o.limit} {
		if *to, err = strconv.Atoi(cmp.Or(query.Get(name), "0")); err != nil {
			return nil, fmt.Errorf("invalid value for %s; use a whole number", name)
		}
	}
	o.streams = o.streams || o.consumers
	o.accounts = o.accounts || o.streams && o.account == ""
	return o, nil
}

// selectAccounts returns the accounts that the reply describes.
func (o *jszOptions) selectAccounts(all []Account) []Account {
	if i := slices.IndexFunc(all, func(a Account) bool { return a.Name == o.account }); i >= 0 {
		return all[i : i+1]
	}
	if !o.accounts {
		return nil
	}
	all = slices.SortedFunc(slices.Values(all), func(a, b Account) int { return cmp.Compare(a.Name, b.Name) })
	if o.limit < 0 {
		return all
	}
	all = all[min(max(o.offset, 0), len(all)):]
	return all[:min(cmp.Or(o.limit, defaultAccountLimit), len(all))]
}

var errNotMetaLeader = errors.New("leader-only: this node is not the leader of the metadata group")

// JszHandler serves the streams and consumers of the whole cluster as nats-server's /jsz does.
//
// Errors are plain text. The exporter and KEDA ignore the status code, and would read a JSON error as an empty server.
func JszHandler(s *Source, describe func(context.Context) *Server) http.Handler {
	admit := newSlots()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		o, err := parseJszOptions(r.URL.Query())
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		var body []byte
		switch {
		case !admit.run(w, r, func(ctx context.Context) { body, err = s.jsz(ctx, describe(ctx), o) }):
		case errors.Is(err, errNotMetaLeader):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, "cannot report all streams: "+err.Error(), http.StatusServiceUnavailable)
		default:
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(body) // the client has gone
		}
	})
}

func (s *Source) jsz(ctx context.Context, server *Server, o *jszOptions) ([]byte, error) {
	if o.leaderOnly && server.Meta.Leader != s.Node {
		return nil, errNotMetaLeader
	}
	report := s.Report(ctx, ingress.ReportQuery{}) // the totals cover all accounts
	if err := report.Err(); err != nil {
		return nil, err
	}
	reply, err := (&jszBuilder{node: s.Node, server: server, options: o, report: report}).build()
	if err != nil {
		return nil, err
	}
	return json.Marshal(reply)
}
