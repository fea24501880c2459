package ingress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// StreamName identifies a stream in a cluster.
type StreamName struct{ Account, Name string }

// Compare orders streams by account, then by name.
func (n StreamName) Compare(other StreamName) int {
	if n.Account != other.Account {
		return cmp.Compare(n.Account, other.Account)
	}
	return cmp.Compare(n.Name, other.Name)
}

// ReportQuery selects streams. Its zero value selects all.
type ReportQuery struct {
	// Account and Stream are exact names; an empty one matches any.
	Account, Stream string
	// After selects the streams that follow it in the order of StreamName.Compare.
	After StreamName
	// Limit, if positive, is the most streams of one group to report.
	Limit int
}

// GroupReport is the state of a group's streams on its leader.
type GroupReport struct {
	// Now is the cluster time of the report.
	Now     time.Time
	Cluster *jsapi.ClusterInfo
	// Streams are in the order of StreamName.Compare.
	Streams []StreamReport
	// Next is the ReportQuery.After of the next page, or zero if there is none.
	Next StreamName
}

// StreamReport is the state of a stream and its consumers. What it points to is shared and must not be changed.
type StreamReport struct {
	StreamName

	Group   uint32
	Config  *jsapi.StreamConfig
	Created time.Time
	State   jsapi.StreamState
	// Notes are nil if there are none.
	Notes *jsapi.StreamNotes
	// Consumers are sorted by name.
	Consumers []ConsumerReport
}

// Age returns the age of the oldest message, or 0 if there is none.
func (s *StreamReport) Age(now time.Time) time.Duration {
	if s.State.Msgs == 0 {
		return 0
	}
	return max(now.Sub(s.State.FirstTime), 0)
}

// ConsumerReport is a consumer's info without its cluster, priority groups and time stamp.
type ConsumerReport struct {
	jsapi.ConsumerInfo

	// Counting is true if NumPending is unknown, because a long count is still running.
	Counting bool
	// Due and Delayed are the parts of NumAckPending that no worker holds: messages that wait for redelivery after their
	// ack wait or a nak, and those that wait for the delay of a nak. Both are 0 in a job queue, where NumAckPending counts
	// only running jobs.
	Due, Delayed int
}

// Running returns the number of messages that workers hold.
func (c *ConsumerReport) Running() uint64 { return uint64(max(c.NumAckPending-c.Due-c.Delayed, 0)) }

// Waiting returns the number of messages that wait for a delivery, whether it is their first or not.
func (c *ConsumerReport) Waiting() uint64 { return c.NumPending + uint64(c.Due) }

// Report returns the state of the selected streams of a group that this node leads, or an error that wraps
// record.ErrNotLeader. It uses the engine in short steps and loads no stream.
func (s *Server) Report(ctx context.Context, group uint32, q ReportQuery) (*GroupReport, error) {
	e := s.engine(group)
	if e == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotLeader)
	}
	out := &GroupReport{Cluster: s.rules.Cluster(group)}
	rows := s.selectRows(group, q)
	if q.Limit > 0 && len(rows) > q.Limit {
		rows = rows[:q.Limit]
		out.Next = nameOf(&rows[q.Limit-1])
	}
	streams, err := newCollection(e, rows).run(ctx)
	if err == nil && e.Term.Check() != nil {
		err = record.ErrNotLeader
	}
	if err != nil {
		return nil, fmt.Errorf("group %d: %w", group, err)
	}
	out.Now, out.Streams = e.Wall(), streams
	for i := range streams {
		streams[i].finish(out.Now)
	}
	return out, nil
}

// finish does the part of a report that needs no engine.
func (s *StreamReport) finish(now time.Time) {
	s.State.Consumers = len(s.Consumers)
	if len(s.Consumers) > 1 {
		slices.SortFunc(s.Consumers, func(a, b ConsumerReport) int { return cmp.Compare(a.Name, b.Name) })
	}
	for i := range s.Consumers {
		c := &s.Consumers[i]
		if until := c.Config.PauseUntil; until != nil && until.After(now) {
			c.Paused, c.PauseRemaining = true, until.Sub(now)
		}
	}
}

// StreamNames returns the selected streams of a group, in order, from this node's copy of the directory. It needs no
// leader and ignores q.Limit.
func (s *Server) StreamNames(group uint32, q ReportQuery) []StreamName {
	rows := s.selectRows(group, q)
	names := make([]StreamName, len(rows))
	for i := range rows {
		names[i] = nameOf(&rows[i])
	}
	return names
}

func (s *Server) selectRows(group uint32, q ReportQuery) []record.StreamRow {
	selected := func(r *record.StreamRow) bool {
		a := s.accounts.Get(r.Account)
		return r.Group == group && r.Phase == record.StreamLive && (q.Stream == "" || r.Name == q.Stream) &&
			a != nil && a.JetStream && nameOf(r).Compare(q.After) > 0
	}
	if q.Account != "" && q.Stream != "" {
		if row, _ := s.dir.Row(q.Account, q.Stream); row.Account == q.Account && selected(&row) {
			return []record.StreamRow{row}
		}
		return nil
	}
	rows := s.dir.Rows(q.Account, selected)
	slices.SortFunc(rows, func(a, b record.StreamRow) int { return nameOf(&a).Compare(nameOf(&b)) })
	return rows
}

func nameOf(r *record.StreamRow) StreamName { return StreamName{r.Account, r.Name} }
