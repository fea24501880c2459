package monitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/engine"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// reportTimeout bounds a report.
	reportTimeout = 5 * time.Second
	// electionWait is how long a group that fails is asked again, so that a leader change goes unnoticed.
	electionWait = time.Second
	// pollEvery is the pause between two attempts, and between two checks that the leader is still the same.
	pollEvery = 50 * time.Millisecond
)

// Local is the node's own ingress.Server.
type Local interface {
	Report(ctx context.Context, group uint32, q engine.ReportQuery) (*engine.GroupReport, error)
	StreamNames(group uint32, q engine.ReportQuery) []engine.StreamName
}

// Source collects reports. It is safe for concurrent use.
type Source struct {
	// Node is the ID of this node.
	Node string
	// Groups returns the stream groups that may have streams, and Held those of which this node has a replica. Both ascend.
	Groups, Held func() []uint32
	Local        Local
	// Now returns the cluster time.
	Now func() time.Time
	// Leader returns the leader of a group, or "" if none is known.
	Leader func(group uint32) string
	// Call runs Serve on another node.
	Call func(ctx context.Context, node string, group uint32, request []byte) ([]byte, error)
}

// Report is the state of the selected streams of a cluster.
type Report struct {
	// Now is the cluster time.
	Now time.Time
	// Groups are the stream groups, in order.
	Groups []Group
	// Streams are those of the groups without an error, sorted by account and name.
	Streams []engine.StreamReport
}

// Group is a stream group in a Report.
type Group struct {
	ID uint32
	// Leader is empty if none is known.
	Leader string
	// Cluster describes the replicas as the leader sees them. It is nil if Err is not.
	Cluster *jsapi.ClusterInfo
	// Err says why the group's streams are not in the report. Missing names them, from this node's directory.
	Err     error
	Missing []engine.StreamName
}

// Group returns the group of a stream in the report.
func (r *Report) Group(id uint32) *Group {
	if i := slices.IndexFunc(r.Groups, func(g Group) bool { return g.ID == id }); i >= 0 {
		return &r.Groups[i]
	}
	return &Group{ID: id}
}

// Err returns nil if the report is complete.
func (r *Report) Err() error {
	var errs []error
	for i := range r.Groups {
		errs = append(errs, r.Groups[i].Err)
	}
	return errors.Join(errs...)
}

// Report asks the leader of every group for the streams that q.Account and q.Stream select.
func (s *Source) Report(ctx context.Context, q engine.ReportQuery) *Report {
	ctx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	q = engine.ReportQuery{Account: q.Account, Stream: q.Stream}
	for began := time.Now(); ; {
		out := s.askAll(ctx, q)
		again := len(out.Groups) > 1 && out.Err() == nil && time.Since(began) < electionWait && s.omitsStream(out, q)
		if !again || !waitForPoll(ctx) {
			return out
		}
	}
}

func (s *Source) askAll(ctx context.Context, q engine.ReportQuery) *Report {
	ids := s.Groups()
	out, streams := &Report{Groups: make([]Group, len(ids))}, make([][]engine.StreamReport, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		wg.Go(func() { out.Groups[i], streams[i] = s.reportGroup(ctx, id, q) })
	}
	wg.Wait()
	ids = s.Groups()
	out.Groups = slices.DeleteFunc(out.Groups, func(g Group) bool { return g.Err != nil && !slices.Contains(ids, g.ID) })
	out.Now, out.Streams = s.Now(), mergeStreams(streams)
	return out
}

// omitsStream reports whether a stream of this node's directory is in no leader's reply, as when it moved between two.
func (s *Source) omitsStream(r *Report, q engine.ReportQuery) bool {
	return slices.ContainsFunc(s.Local.StreamNames(0, q), func(name engine.StreamName) bool {
		_, found := slices.BinarySearchFunc(r.Streams, name,
			func(s engine.StreamReport, name engine.StreamName) int { return s.Compare(name) })
		return !found
	})
}

// mergeStreams sorts the streams of several groups. A stream that two leaders report, because it has just moved, appears
// once.
func mergeStreams(groups [][]engine.StreamReport) []engine.StreamReport {
	if len(groups) == 1 {
		return groups[0]
	}
	all := slices.Concat(groups...)
	slices.SortFunc(all, func(a, b engine.StreamReport) int { return a.Compare(b.StreamName) })
	return slices.CompactFunc(all, func(a, b engine.StreamReport) bool { return a.StreamName == b.StreamName })
}

func (s *Source) reportGroup(ctx context.Context, id uint32, q engine.ReportQuery) (Group, []engine.StreamReport) {
	for began := time.Now(); ; {
		g := Group{ID: id, Leader: s.Leader(id), Err: fmt.Errorf("group %d has no leader", id)}
		if g.Leader != "" {
			report, err := s.fetchReport(ctx, g.Leader, id, q)
			if err == nil {
				return Group{ID: id, Leader: g.Leader, Cluster: report.Cluster}, report.Streams
			}
			if errors.Is(err, context.DeadlineExceeded) {
				err = errors.New("it did not reply in time")
			}
			g.Err = fmt.Errorf("no report from %s, the leader of group %d: %w", g.Leader, id, err)
		}
		replaced := s.Leader(id) != g.Leader
		if !waitForPoll(ctx) || (time.Since(began) > electionWait && !replaced) {
			g.Missing = s.Local.StreamNames(id, q)
			return g, nil
		}
	}
}

// fetchReport returns all pages of a leader's report. It stops when the group has another leader.
func (s *Source) fetchReport(
	ctx context.Context, leader string, group uint32, q engine.ReportQuery,
) (*engine.GroupReport, error) {
	if leader == s.Node {
		return s.Local.Report(ctx, group, q)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() {
		defer cancel()
		for waitForPoll(ctx) {
			if s.Leader(group) != leader {
				return
			}
		}
	}()
	var streams []engine.StreamReport
	for {
		page, err := s.fetchPage(ctx, leader, group, q)
		if err != nil {
			return nil, err
		}
		streams = append(streams, page.Streams...)
		q.After = page.Next
		if q.After == (engine.StreamName{}) {
			page.Streams = streams
			return page, nil
		}
	}
}

// waitForPoll waits for pollEvery. It returns false if ctx ends first.
func waitForPoll(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pollEvery):
		return true
	}
}
