package fsmtest

import (
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/replication/fsm"
	"github.com/holdfast-mq/holdfast/storage"
)

// Write adds the row changes of an envelope's commands to b. It does not check the fence.
func Write(b *storage.Batch, e *command.Envelope) error { return fsm.Write(b, e) }
