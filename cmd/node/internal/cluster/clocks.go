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
	self string
}

// NewClocks returns the clocks of the groups in a view.
func NewClocks(v *View) *Clocks { return &Clocks{host: v.Host, self: v.cfg.NodeID} }

// HandleCalls serves CallAcceptClock.
func (c *Clocks) HandleCalls() { c.host.Transport().Handle(CallAcceptClock, c.onAcceptClock) }

// clock returns the cluster clock of a group, nil if there is no such group.
func (c *Clocks) clock(group uint32) *clock.Clock {
	if g := c.host.Group(group); g != nil {
		return g.Clock()
	}
	return nil
}

// AgesTrusted says whether messages of a group may be deleted by age now.
func (c *Clocks) AgesTrusted(group uint32) bool {
	clk := c.clock(group)
	return clk != nil && clk.AgeTrusted()
}

// Now is the cluster time of group 0; before there is one, that of the wall clock.
func (c *Clocks) Now() int64 {
	if clk := c.clock(replication.Metadata); clk != nil {
		if t, runs := clk.Now(); runs {
			return t
		}
	}
	return time.Now().UnixNano()
}

// AcceptedClock is what an operator's word on the wall clocks did to one group.
type AcceptedClock struct {
	Group uint32 `json:"group"`
	// CorrectedNS is by how much the group's clock went forward, in nanoseconds; mostly 0.
	CorrectedNS int64 `json:"corrected_ns"`
}

// Accept tells the leader of every group that the wall clocks are right: a clock that is behind is corrected
// forward at once, and a wait before messages are deleted by age ends. It stops at the first group whose leader
// does not answer; those before it have accepted.
func (c *Clocks) Accept(ctx context.Context) ([]AcceptedClock, error) {
	out := make([]AcceptedClock, 0, len(c.host.Groups()))
	for _, g := range c.host.Groups() {
		var b []byte
		var err error
		switch leader := g.Status().Leader; leader {
		case "":
			err = fmt.Errorf("%w: the group has no leader at the moment", record.ErrNotLeader)
		case c.self:
			b, err = c.onAcceptClock(ctx, leader, g.ID(), nil)
		default:
			b, err = c.host.Transport().Call(ctx, leader, g.ID(), CallAcceptClock, nil)
		}
		if err == nil && len(b) != 8 {
			err = fmt.Errorf("%w: a reply of %d bytes", record.ErrFormat, len(b))
		}
		if err != nil {
			return out, fmt.Errorf("leader of group %d: %w", g.ID(), err)
		}
		by := int64(binary.BigEndian.Uint64(b))
		out = append(out, AcceptedClock{Group: g.ID(), CorrectedNS: by})
	}
	return out, nil
}

// onAcceptClock answers CallAcceptClock: by how much the clock of a group led here went forward, in nanoseconds.
func (c *Clocks) onAcceptClock(_ context.Context, _ string, group uint32, _ []byte) ([]byte, error) {
	g := c.host.Group(group)
	if g == nil {
		return nil, fmt.Errorf("group %d: %w", group, record.ErrNotFound)
	}
	t := g.Term()
	if t == nil {
		return nil, fmt.Errorf("%w: of group %d", record.ErrNotLeader, group)
	}
	if err := t.Check(); err != nil {
		return nil, err
	}
	by := g.Clock().Accept()
	return binary.BigEndian.AppendUint64(nil, uint64(by)), nil
}
