package node

import "github.com/holdfast-mq/holdfast/node/recovery"

type (
	// RecoveredGroup is the body of a successful /recover.
	RecoveredGroup = recovery.Recovered
	// DroppedGroup is the body of a successful /drop-group.
	DroppedGroup = recovery.Dropped
)
