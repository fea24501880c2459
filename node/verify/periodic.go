package verify

import (
	"context"
	"time"

	"github.com/holdfast-mq/holdfast/node/host/task"
)

const (
	// startDelay keeps a node that has just started from verifying, because a rollout may be in progress.
	startDelay = time.Hour
	// periodicCheck is how often a node checks whether a verification is due.
	periodicCheck = time.Minute
	// A verification that has missed a replica is repeated after 1/retryShare of the interval.
	retryShare = 4
)

// verifyPeriodically verifies the groups that are due while this node leads the metadata group. It takes one group at a
// time, so that no node reads faster than DefaultRate. It skips groups with one replica.
func (v *Verifier) verifyPeriodically(ctx context.Context, interval time.Duration) {
	started := time.Now()
	task.Every(ctx, min(interval, periodicCheck), func() bool {
		if time.Since(started) < min(interval, startDelay) {
			return true
		}
		for _, group := range v.view.Layout().AllGroups() {
			due := ReadOutcomes(v.view)[group].isDue(time.Now(), interval)
			if due && v.view.Meta.Leading() && len(v.view.Members(group)) > 1 {
				_, _ = v.Verify(ctx, group, DefaultRate, func(*Report) {}) // it logs and stores the result
			}
		}
		return true
	})
}

// isDue also reports true if the last verification seems to be far in the future, because a wall clock was wrong.
func (o Outcome) isDue(now time.Time, interval time.Duration) bool {
	if !o.Complete.Equal(o.Began) {
		interval /= retryShare
	}
	return now.Sub(o.Began).Abs() >= interval
}
