package jobs

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/ingress/internal/jobqueue/writeback"
)

// PeekInfo returns what Scheduler.Info would after a Load, on a replica that may be applying changes. It is zero if the
// consumer has no rows.
func PeekInfo(rows writeback.Reader) (Info, error) {
	value, err := writeback.Peek(rows, []byte{kindState})
	if err != nil || value == nil {
		return Info{}, err
	}
	var s Scheduler // only its counts are used
	d := decoder{rest: value}
	leases, floor := s.decodeState(&d)
	if d.bad {
		return Info{}, fmt.Errorf("%w: state row", ErrCorrupt)
	}
	return s.info(leases, floor), nil
}
