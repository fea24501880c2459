package lifecycle

import (
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
)

// KeepQuorum follows Member.Evacuate. It waits while the exit of this node would cost a group its majority, even if no
// other node can take its place. A StatefulSet stops the next pod of a rollout although another is down.
func KeepQuorum(ctx context.Context, surveyor *cluster.Surveyor, state *State, log *zap.Logger) {
	defer state.staying.Store(nil)
	remind := time.Now().Add(returnGrace) // a shorter wait is part of a healthy restart
	surveyor.AwaitQuorum(ctx, func(why string) {
		state.staying.Store(&why)
		if time.Now().After(remind) {
			remind = time.Now().Add(stayReminder)
			log.Warn("not stopping yet: a group would lose its majority; bring the missing nodes back, "+
				"or send a second signal to stop anyway", zap.String("reason", why))
		}
	})
}
