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

	"github.com/holdfast-mq/holdfast/ingress/engine"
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

// API counts the requests of all accounts.
func (s *Server) API() (sum jsapi.APIStats) {
	for _, a := range s.Accounts {
		sum.Level = a.API.Level
		sum.Total += a.API.Total
		sum.Errors += a.API.Errors
	}
	return sum
}

// JszMeta describes the metadata group.
func (s *Server) JszMeta() *JszMeta {
	m := s.Meta
	return &JszMeta{
		Name: m.Name, Leader: m.Leader, Peer: m.Leader, Replicas: m.Replicas, Size: s.Voters, Quorum: s.Voters/2 + 1,
	}
}

// Account is an account with its limits and the API requests that this node has handled for it.
type Account struct {
	Name   string
	Limits jsapi.AccountLimits
	API    jsapi.APIStats
}

// defaultAccountLimit is JetStream's page size for accounts.
const defaultAccountLimit = 1024

// JszOptions select what a Jsz holds. The JSON keys are those of a request of the system account.
type JszOptions struct {
	Account          string `json:"account"`
	Accounts         bool   `json:"accounts"`
	Streams          bool   `json:"streams"`
	Consumers        bool   `json:"consumer"`
	Config           bool   `json:"config"`
	Raft             bool   `json:"raft"`
	LeaderOnly       bool   `json:"leader_only"`
	StreamLeaderOnly bool   `json:"stream_leader_only"`
	Offset           int    `json:"offset"`
	Limit            int    `json:"limit"`
}

func parseJszOptions(query url.Values) (*JszOptions, error) {
	o := &JszOptions{Account: query.Get("acc")}
	var err error
	for name, to := range map[string]*bool{
		"accounts": &o.Accounts, "streams": &o.Streams, "consumers": &o.Consumers, "config": &o.Config, "raft": &o.Raft,
		"leader-only": &o.LeaderOnly, "stream-leader-only": &o.StreamLeaderOnly,
	} {
		*to, err = strconv.ParseBool(cmp.Or(query.Get(name), "false"))
		if err != nil {
			return nil, fmt.Errorf("invalid value for %s; use true or false", name)
		}
	}
	for name, to := range map[string]*int{"offset": &o.Offset, "limit": &o.Limit} {
		*to, err = strconv.Atoi(cmp.Or(query.Get(name), "0"))
		if err != nil {
			return nil, fmt.Errorf("invalid value for %s; use a whole number", name)
		}
	}
	return o, nil
}

// selectAccounts returns the accounts that the reply describes.
func (o *JszOptions) selectAccounts(all []Account) []Account {
	if i := slices.IndexFunc(all, func(a Account) bool { return a.Name == o.Account }); i >= 0 {
		return all[i : i+1]
	}
	if !o.Accounts {
		return nil
	}
	all = slices.SortedFunc(slices.Values(all), func(a, b Account) int { return cmp.Compare(a.Name, b.Name) })
	if o.Limit < 0 {
		return all
	}
	all = all[min(max(o.Offset, 0), len(all)):]
	return all[:min(cmp.Or(o.Limit, defaultAccountLimit), len(all))]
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
		case !admit.runInSlot(w, r, func(ctx context.Context) { body, err = s.encodeJsz(ctx, describe(ctx), o) }):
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

func (s *Source) encodeJsz(ctx context.Context, server *Server, o *JszOptions) ([]byte, error) {
	if o.LeaderOnly && server.Meta.Leader != s.Node {
		return nil, errNotMetaLeader
	}
	report := s.Report(ctx, engine.ReportQuery{}) // the totals cover all accounts
	if err := report.Err(); err != nil {
		return nil, err
	}
	reply, err := BuildJsz(s.Node, server, *o, report)
	if err != nil {
		return nil, err
	}
	// KEDA always sets acc. If it saw a cluster, it would search for the consumer's leader under host names that it guesses,
	// and keep asking that node after it has failed. That search is unnecessary, because any node's reply is correct.
	if o.Account != "" {
		reply.Meta = nil
	}
	return json.Marshal(reply)
}
