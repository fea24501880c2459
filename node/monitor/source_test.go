package monitor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// fakeLocal holds the sorted streams of each group.
type fakeLocal map[uint32][]engine.StreamReport

func (f fakeLocal) Report(_ context.Context, group uint32, q engine.ReportQuery) (*engine.GroupReport, error) {
	out := &engine.GroupReport{Cluster: &jsapi.ClusterInfo{Leader: "n2"}}
	out.Streams = slices.DeleteFunc(slices.Clone(f[group]), func(s engine.StreamReport) bool {
		otherAccount := q.Account != "" && q.Account != s.Account
		return s.Compare(q.After) <= 0 || otherAccount
	})
	if q.Limit > 0 && len(out.Streams) > q.Limit {
		out.Streams, out.Next = out.Streams[:q.Limit], out.Streams[q.Limit-1].StreamName
	}
	return out, nil
}

func (f fakeLocal) StreamNames(group uint32, _ engine.ReportQuery) (names []engine.StreamName) {
	for _, s := range f[group] {
		names = append(names, s.StreamName)
	}
	return names
}

func fakeStream(account, name string, group uint32) engine.StreamReport {
	return engine.StreamReport{
		StreamName: engine.StreamName{Account: account, Name: name}, Group: group,
		Config: &jsapi.StreamConfig{Name: name, Replicas: 1, Storage: jsapi.FileStorage},
		State:  jsapi.StreamState{Msgs: 7, Bytes: 70, Consumers: 1},
		Consumers: []engine.ConsumerReport{{ConsumerInfo: jsapi.ConsumerInfo{
			Stream: name, Name: "W", Config: &jsapi.ConsumerConfig{Durable: "W", AckPolicy: jsapi.AckExplicit},
			NumPending: 7, Holdfast: &jsapi.JobCounts{},
		}}},
	}
}

// fakeSource is n1 of a cluster in which n1 leads group 1 and n2 leads group 2.
func fakeSource(local fakeLocal) *Source {
	groups := func() []uint32 { return []uint32{1, 2} }
	s := &Source{Node: "n1", Groups: groups, Held: groups, Local: local, Now: time.Now}
	s.Leader = func(group uint32) string { return fmt.Sprintf("n%d", group) }
	s.Call = func(ctx context.Context, _ string, group uint32, request []byte) ([]byte, error) {
		return s.Serve(ctx, group, request)
	}
	return s
}

func TestReportMergesThePagesOfAllLeaders(t *testing.T) {
	t.Parallel()
	local, long := fakeLocal{}, strings.Repeat("x", pageBytes/2)
	var want []engine.StreamReport
	for i := range pageStreams + 20 {
		s := fakeStream("A", fmt.Sprintf("S%05d", i), 2)
		if i%1000 == 5 {
			s.Group = 1
		}
		if i < 3 {
			s.Config.Description = long
		}
		want, local[s.Group] = append(want, s), append(local[s.Group], s)
	}
	s, calls := fakeSource(local), 0
	call := s.Call
	s.Call = func(ctx context.Context, node string, group uint32, request []byte) ([]byte, error) {
		calls++
		return call(ctx, node, group, request)
	}
	r := s.Report(t.Context(), engine.ReportQuery{})
	if r.Err() != nil || calls != 3 || len(r.Streams) != len(want) {
		t.Fatalf("%d streams in %d calls, error %v", len(r.Streams), calls, r.Err())
	}
	if !slices.EqualFunc(want, r.Streams, func(a, b engine.StreamReport) bool { return a.StreamName == b.StreamName }) {
		t.Error("the streams are not in order")
	}
	if diff := cmp.Diff(want[4:7], r.Streams[4:7]); diff != "" {
		t.Errorf("streams (-want +got):\n%s", diff)
	}
}

func TestReportNamesWhatIsMissing(t *testing.T) {
	t.Parallel()
	hang := func(ctx context.Context, _ string, _ uint32, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for want, change := range map[string]func(*Source){
		"group 2 has no leader": func(s *Source) { s.Leader = func(g uint32) string { return map[uint32]string{1: "n1"}[g] } },
		"no report from n2":     func(s *Source) { s.Call = hang },
		"": func(s *Source) { // n1 replaces a leader that has stopped replying
			elected := time.Now().Add(2 * time.Second)
			s.Call, s.Leader = hang, func(g uint32) string {
				if g == 2 && time.Now().Before(elected) {
					return "n2"
				}
				return "n1"
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := fakeSource(fakeLocal{1: {fakeStream("A", "X", 1)}, 2: {fakeStream("A", "Y", 2)}})
			change(s)
			switch r := s.Report(t.Context(), engine.ReportQuery{}); {
			case want == "":
				if r.Err() != nil || len(r.Streams) != 2 {
					t.Errorf("after an election: %+v", r)
				}
			case r.Err() == nil || !strings.Contains(r.Err().Error(), want):
				t.Errorf("error %v, want %q", r.Err(), want)
			case len(r.Streams) != 1 || !slices.Equal(r.Group(2).Missing, []engine.StreamName{{Account: "A", Name: "Y"}}):
				t.Errorf("%s: %+v", want, r)
			}
		})
	}
}

// movingLocal has one stream in its directory, and reports it in the groups that has selects.
type movingLocal struct{ has func(group uint32) bool }

func (l movingLocal) Report(_ context.Context, group uint32, _ engine.ReportQuery) (*engine.GroupReport, error) {
	if l.has(group) {
		return &engine.GroupReport{Streams: []engine.StreamReport{fakeStream("A", "S", group)}}, nil
	}
	return &engine.GroupReport{}, nil
}

func (movingLocal) StreamNames(uint32, engine.ReportQuery) []engine.StreamName {
	return []engine.StreamName{{Account: "A", Name: "S"}}
}

func TestAMovingStreamIsReportedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		for name, has := range map[string]func(uint32) bool{
			"by both leaders":    func(uint32) bool { return true },
			"by neither at once": func(group uint32) bool { return group == 2 && time.Since(began) > pollEvery },
		} {
			s := fakeSource(nil)
			s.Local = movingLocal{has}
			if r := s.Report(t.Context(), engine.ReportQuery{}); len(r.Streams) != 1 || r.Err() != nil {
				t.Errorf("%s: %d streams, %v", name, len(r.Streams), r.Err())
			}
		}
	})
}
