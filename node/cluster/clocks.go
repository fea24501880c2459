package cluster

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/clock"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Clocks reads the cluster clocks of the groups, and corrects them for an operator.
type Clocks struct {
	host *replication.Host
	view *View
	self string
}

// NewClocks returns the clocks of the groups in a view.
func NewClocks(v *View) *Clocks { return &Clocks{host: v.Host, view: v, self: v.cfg.NodeID} }

// HandleCalls serves CallAcceptClock and CallRewindClock.
func (c *Clocks) HandleCalls() {
	c.host.Transport().Handle(CallAcceptClock, c.onAcceptClock)
	c.host.Transport().Handle(CallRewindClock, c.onRewindClock)
}

// clockOf returns the cluster clock of a group, or nil if there is no such group.
func (c *Clocks) clockOf(group uint32) *clock.Clock {
	if g := c.host.Group(group); g != nil {
		return g.Clock()
	}
	return nil
}

// AgesTrusted reports whether a group's messages may expire by age now.
func (c *Clocks) AgesTrusted(group uint32) bool {
	clk := c.clockOf(group)
	return clk != nil && clk.AgeTrusted()
}

// Now returns the cluster time of the metadata group, or the wall time while that clock is not running.
func (c *Clocks) Now() int64 {
	if clk := c.clockOf(replication.Metadata); clk != nil {
		if t, runs := clk.Now(); runs {
			return t
		}
	}
	return time.Now().UnixNano()
}

// AcceptedClock is the effect of "holdfast cluster accept-clock" on one group.
type AcceptedClock struct {
	Group uint32 `json:"group"`
	// CorrectedNS is how far the group's clock moved forward, in nanoseconds. It is usually 0.
	CorrectedNS int64 `json:"corrected_ns"`
	// OffsetNS is how far the clock stays ahead of the wall clocks. Only --backwards reports it.
	OffsetNS int64 `json:"offset_ns,omitempty"`
}

// Accept confirms to every group's leader that the wall clocks are right. A clock that is behind jumps forward, and
// expiry by age resumes. Accept stops at the first group whose leader does not reply; the earlier groups have accepted.
func (c *Clocks) Accept(ctx context.Context) ([]AcceptedClock, error) {
	var out []AcceptedClock
	for _, group := range c.view.Layout().AllGroups() {
		by, err := c.askLeader(ctx, group, CallAcceptClock, c.onAcceptClock, nil)
		if err != nil {
			return out, err
		}
		out = append(out, AcceptedClock{Group: group, CorrectedNS: by})
	}
	return out, nil
}

// Rewind is Accept for clocks that may be ahead. Each of those gets an offset, so that set times follow the wall clocks.
func (c *Clocks) Rewind(ctx context.Context) ([]AcceptedClock, error) {
	offsets := make(map[uint32]int64)
	var known []byte
	for _, group := range c.view.Layout().AllGroups() {
		offset, err := c.askLeader(ctx, group, CallRewindClock, c.onRewindClock, known)
		if err != nil {
			return nil, err
		}
		offsets[group] = offset
		known = binary.BigEndian.AppendUint64(known, uint64(offset))
	}
	out, err := c.Accept(ctx)
	for i := range out {
		out[i].OffsetNS = offsets[out[i].Group]
	}
	return out, err
}

type clockHandler func(ctx context.Context, from string, group uint32, payload []byte) ([]byte, error)

// askLeader makes a call whose reply is one number. local serves it if this node leads the group.
func (c *Clocks) askLeader(ctx context.Context, group uint32, kind uint8, local clockHandler, body []byte) (int64, error) {
	var b []byte
	var err error
	switch leader, _ := c.view.Meta.GroupLeader(group); leader {
	case "":
		err = fmt.Errorf("%w: the group has no leader at the moment", record.ErrNotLeader)
	case c.self:
		b, err = local(ctx, leader, group, body)
	default:
		b, err = c.host.Transport().Call(ctx, leader, group, kind, body)
	}
	if err == nil && len(b) != 8 {
		err = fmt.Errorf("%w: a reply of %d bytes", record.ErrFormat, len(b))
	}
	if err != nil {
		return 0, fmt.Errorf("leader of group %d: %w", group, err)
	}
	return int64(binary.BigEndian.Uint64(b)), nil
}

// termOf returns the term in which this node leads a group.
func (c *Clocks) termOf(group uint32) (*replication.Term, error) {
	g := c.host.Group(group)
	if g == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	t := g.Term()
	if t == nil {
		return nil, fmt.Errorf("%w: of group %d", record.ErrNotLeader, group)
	}
	return t, nil
}

// onAcceptClock serves CallAcceptClock. The reply is how far the clock moved forward, in nanoseconds.
func (c *Clocks) onAcceptClock(ctx context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	t, err := c.termOf(group)
	if err != nil {
		return nil, err
	}
	by, err := t.AcceptClock(ctx)
	return binary.BigEndian.AppendUint64(nil, uint64(by)), err
}

// onRewindClock serves CallRewindClock. The payload lists the offsets of other groups, and the reply is this group's.
func (c *Clocks) onRewindClock(ctx context.Context, _ string, group uint32, payload []byte) ([]byte, error) {
	t, err := c.termOf(group)
	if err != nil {
		return nil, err
	}
	var known []time.Duration
	for ; len(payload) >= 8; payload = payload[8:] {
		known = append(known, time.Duration(binary.BigEndian.Uint64(payload)))
	}
	err = t.RewindClock(ctx, known)
	return binary.BigEndian.AppendUint64(nil, uint64(t.Timeline().Ahead())), err
}
