package sysreport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/node/monitor"
)

const (
	// reportTimeout bounds a report.
	reportTimeout = 10 * time.Second
	// engineTimeout is how long a leader waits for its engine before it reports from its replica.
	engineTimeout = 2 * time.Second
)

type jszReply struct {
	*monitor.Jsz

	Limits limits `json:"limits"`
}

// disabled accompanies an error, because the nats command crashes on a reply without data.
type disabled struct {
	ID       string `json:"server_id"`
	Disabled bool   `json:"disabled"`
}

// Jsz implements hub.SystemReports.
func (r *Reports) Jsz(ctx context.Context, options []byte) (any, error) {
	var o monitor.JszOptions
	if err := json.Unmarshal(options, &o); err != nil {
		return nil, err
	}
	server := r.node.Describe()
	if o.LeaderOnly && server.Meta.Leader != r.node.Leaders.Node {
		return nil, nil
	}
	out, err := r.buildJsz(ctx, server, &o, engine.ReportQuery{}) // the totals cover all accounts
	if err != nil {
		return disabled{ID: server.ID, Disabled: true}, err
	}
	s := r.buildSummary(server, quota.Usage{
		Memory: out.Memory, Store: out.Store, ReservedMemory: out.ReservedMemory, ReservedStore: out.ReservedStore,
	})
	out.JszUsage = s.Stats
	out.Config = s.Config
	out.Meta = s.Meta
	if o.LeaderOnly { // tools take a metadata group for a cluster, so a single node shows its own only when asked
		out.Meta = r.describeMetaGroup(server)
	}
	return jszReply{out, s.Limits}, nil
}

// AccountJsz implements hub.SystemReports. No option reaches beyond the account, so its subject can be exported.
func (r *Reports) AccountJsz(ctx context.Context, account string, options []byte) (any, error) {
	var o monitor.JszOptions
	if err := json.Unmarshal(options, &o); err != nil {
		return nil, err
	}
	server := r.node.Describe()
	if !hasAccount(server, account) {
		return nil, fmt.Errorf("account %q not found, or not jetstream enabled", account)
	}
	o.Account = account
	out, err := r.buildJsz(ctx, server, &o, engine.ReportQuery{Account: account})
	if err != nil {
		return nil, err
	}
	return out.Details[0], nil
}

func hasAccount(server *monitor.Server, name string) bool {
	return slices.ContainsFunc(server.Accounts, func(a monitor.Account) bool { return a.Name == name })
}

func (r *Reports) buildJsz(
	ctx context.Context, server *monitor.Server, o *monitor.JszOptions, q engine.ReportQuery,
) (*monitor.Jsz, error) {
	read := r.node.Replicas.Streams
	if o.Consumers {
		read = r.node.Replicas.StreamsWithConsumers
	}
	report, err := r.collectStreams(ctx, q, read)
	if err != nil {
		return nil, err
	}
	out, err := monitor.BuildJsz(r.node.Leaders.Node, server, *o, report)
	if err != nil {
		return nil, err
	}
	for _, account := range out.Details {
		for i := 0; o.Raft && i < len(account.Streams); i++ {
			nameRaftGroups(&account.Streams[i])
		}
	}
	return out, nil
}

// nameRaftGroups gives a stream and each consumer a name of its own within their group. Tools match the replicas of
// different servers by that name, and split it at "/" and "|".
func nameRaftGroups(s *monitor.JszStream) {
	s.RaftGroup += "." + url.PathEscape(s.Name)
	for i := range s.ConsumerGroups {
		c := &s.ConsumerGroups[i]
		c.RaftGroup = s.RaftGroup + "." + url.PathEscape(c.Name)
	}
}

type readReplica func(ctx context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error)

// collectStreams returns this node's view of the selected streams in the groups that it holds.
func (r *Reports) collectStreams(ctx context.Context, q engine.ReportQuery, read readReplica) (*monitor.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	held, names := r.node.Leaders.Held(), r.node.ServerNames()
	out := &monitor.Report{}
	streams := make([][]engine.StreamReport, len(held))
	errs := make([]error, len(held))
	var wg sync.WaitGroup
	for i, id := range held {
		group := r.node.Group(id)
		out.Groups = append(out.Groups, monitor.Group{ID: id, Leader: group.Leader, Cluster: r.forTools(group, names)})
		wg.Go(func() {
			streams[i], errs[i] = r.readEngine(ctx, id, q)
			if errs[i] != nil {
				streams[i], errs[i] = read(ctx, id, q)
			}
		})
	}
	wg.Wait()
	out.Now, out.Streams = r.node.Leaders.Now(), slices.Concat(streams...)
	slices.SortFunc(out.Streams, func(a, b engine.StreamReport) int { return a.Compare(b.StreamName) })
	return out, errors.Join(errs...)
}

// readEngine fails at once if this node does not lead the group.
func (r *Reports) readEngine(ctx context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error) {
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	report, err := r.node.Leaders.Local.Report(ctx, group, q)
	if err != nil {
		return nil, err
	}
	for _, s := range report.Streams {
		for i := range s.Consumers {
			s.Consumers[i].Counting = false // like a follower, it shows no pending messages until they are counted
		}
	}
	return report.Streams, nil
}
