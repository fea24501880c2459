package saved

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// overdraftRate is the bytes per second by which the jobs of a queue can lastingly exceed a quota.
const overdraftRate = 4 << 10

// overdraft lets the jobs of a queue exceed a quota one at a time. The turn passes on once its job has returned the space,
// which it does by ending. A job may instead sleep, die, or wait for one of those that it holds up, so time also pays off
// what it took. It is not stored: a new leader begins a new turn.
type overdraft struct {
	holder uint64
	since  int64
	before uint64 // the saved bytes under the quota when the turn began
}

// admit reports whether a job may save more, while that many bytes are saved under the quota.
func (o *overdraft) admit(seq, saved uint64, now int64) bool {
	paid := uint64(max(time.Duration(now-o.since).Seconds(), 0) * overdraftRate)
	if seq != o.holder && (o.holder == 0 || saved <= o.before+paid) {
		*o = overdraft{holder: seq, since: now, before: saved}
	}
	return seq == o.holder
}

// Admit returns an error that names the quota if a job must wait before it saves size more bytes.
func (c *Counter) Admit(seq uint64, size int) *jsapi.Error {
	meter := &c.st.Target.Quota
	if size <= 0 || !meter.On() || seq <= c.exempt {
		return nil
	}
	all, err := meter.CheckSaved(c.st.Config(), c.st.Plan().State().Bytes, c.total, uint64(size))
	if err == nil {
		c.overdraft = overdraft{}
	} else if c.overdraft.admit(seq, all, c.st.Group.Clock.Now()) {
		return nil
	}
	return err
}
