package sysreport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/node/monitor"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// fakeNode is n-1. It leads group 1, with the stream A/X, and follows n-2 in the metadata group and in group 2, with B/Y.
// An engine counts 7 messages, and a replica 5.
type fakeNode struct {
	monitor.Local

	broken error
	usage  func() quota.Usage
}

func fakeStreams(group uint32, q engine.ReportQuery, messages uint64) []engine.StreamReport {
	name := []engine.StreamName{{Account: "A", Name: "X"}, {Account: "B", Name: "Y"}}[group-1]
	return slices.DeleteFunc([]engine.StreamReport{{
		StreamName: name, Group: group, Config: &jsapi.StreamConfig{}, State: jsapi.StreamState{Msgs: messages, Consumers: 1},
		Consumers: []engine.ConsumerReport{{ConsumerInfo: jsapi.ConsumerInfo{Name: "W"}, Counting: true}},
	}}, func(s engine.StreamReport) bool {
		otherAccount := q.Account != "" && q.Account != s.Account
		otherStream := q.Stream != "" && q.Stream != s.Name
		return otherAccount || otherStream
	})
}

func (f *fakeNode) Report(_ context.Context, group uint32, q engine.ReportQuery) (*engine.GroupReport, error) {
	if group != 1 {
		return nil, record.ErrNotLeader
	}
	return &engine.GroupReport{Streams: fakeStreams(group, q, 7)}, nil
}

func (f *fakeNode) StreamsWithConsumers(_ context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error) {
	streams := fakeStreams(group, q, 5)
	for i := range streams {
		streams[i].Consumers[0].Counting = false
	}
	return streams, f.broken
}

func (f *fakeNode) Streams(ctx context.Context, group uint32, q engine.ReportQuery) ([]engine.StreamReport, error) {
	return f.StreamsWithConsumers(ctx, group, q)
}

func (f *fakeNode) Usage() quota.Usage { return f.usage() }

func (f *fakeNode) reports(problems ...string) *Reports {
	group := func(id uint32) *jsapi.ClusterInfo {
		if id == 1 {
			return &jsapi.ClusterInfo{Leader: "n-1", Replicas: []jsapi.PeerInfo{{Name: "n-2"}}}
		}
		return &jsapi.ClusterInfo{Leader: "n-2", Replicas: []jsapi.PeerInfo{{Name: "n-1"}}}
	}
	held := func() []uint32 { return []uint32{1, 2} }
	return New(&Node{
		Leaders: &monitor.Source{Node: "n-1", Held: held, Local: f, Now: time.Now}, Replicas: f, Group: group,
		Describe: func() *monitor.Server {
			return &monitor.Server{
				MaxMemory: 9, MaxStore: -1, Meta: group(0), Voters: 2, Accounts: []monitor.Account{{Name: "A"}, {Name: "B"}},
			}
		},
		ServerNames: func() map[string]string { return map[string]string{"n-1": "n_1", "n-2": "n_2"} },
		Limits:      func() *quota.Limits { return &quota.Limits{} },
		Free:        func() int64 { return 1000 },
		Problems:    func() []string { return problems },
	})
}

// text shows the result of a request.
func text(result any, err error) string {
	b, _ := json.Marshal(result)
	return fmt.Sprint(string(b), " ", err)
}

func wantText(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("no %s in %s", part, got)
		}
	}
}

func TestJszShowsTheNodesOwnState(t *testing.T) {
	t.Parallel()
	r := (&fakeNode{}).reports()
	wantText(t, text(r.Jsz(t.Context(), []byte(`{"consumer":true,"raft":true}`))),
		`"cluster":{"leader":"n_1","replicas":[{"name":"n_2"`, `"cluster":{"leader":"n_2"},"state":{"messages":5`,
		`"streams":2,"streams_leader":1`, `"messages":12`, `"meta_cluster":{"leader":"n_2","peer":"n-2","cluster_size":2`,
		`"stream_raft_group":"2.Y"`, `"raft_group":"2.Y.W"`, `"max_memory":9,"max_storage":1000`)
	wantText(t, text(r.Jsz(t.Context(), []byte(`{"leader_only":true}`))), "null <nil>")
	wantText(t, text((&fakeNode{broken: errors.New("bad disk")}).reports().Jsz(t.Context(), []byte(`{}`))),
		`"disabled":true} bad disk`)
}

func TestAccountJszStaysWithinItsAccount(t *testing.T) {
	t.Parallel()
	r := (&fakeNode{}).reports()
	got := text(r.AccountJsz(t.Context(), "A", []byte(`{"account":"B","accounts":true,"streams":true}`)))
	if wantText(t, got, `"name":"X"`); strings.Contains(got, `"B"`) || strings.Contains(got, `"Y"`) {
		t.Errorf("another account is in %s", got)
	}
	wantText(t, text(r.AccountJsz(t.Context(), "*", []byte(`{"streams":true}`))), `null account "*" not found`)
}

func TestHealthz(t *testing.T) {
	t.Parallel()
	healthy, sick := (&fakeNode{}).reports(), (&fakeNode{}).reports("first", "second")
	for _, tt := range []struct {
		node          *Reports
		options, want string
	}{
		{healthy, `{"account":"B","stream":"Y","consumer":"W"}`, `{"status":"ok","status_code":200}`},
		{healthy, `{"account":"C"}`, `404,"error":"JetStream account`},
		{healthy, `{"account":"A","stream":"Y"}`, `404,"error":"JetStream stream`},
		{healthy, `{"account":"A","stream":"X","consumer":"V","details":true}`, `404,"errors":[{"type":"CONSUMER"`},
		{sick, `{}`, `{"status":"unavailable","status_code":503,"error":"first"}`},
		{sick, `{"details":true}`, `{"type":"JETSTREAM","error":"second"}`},
		{sick, `{"js-meta-only":true}`, `"status":"ok"`},
	} {
		wantText(t, text(tt.node.Healthz(t.Context(), []byte(tt.options))), tt.want)
	}
}

func TestSummaryDoesNotWaitForAStalledDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reads := make(chan quota.Usage, 1)
		defer close(reads)
		r := (&fakeNode{usage: func() quota.Usage { return <-reads }}).reports()
		reads <- quota.Usage{Store: 70}
		for range 2 {
			wantText(t, text(r.Summary(), nil), `"storage":70,`, `"max_storage":1070`)
		}
	})
}
