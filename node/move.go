package node

import "github.com/holdfast-mq/holdfast/storage/record"

// MoveStatus is a move of streams and its progress: an element of /moves.
type MoveStatus = record.MoveStatus

// Phases of a MoveStatus.
const (
	MoveCopying = record.MoveCopying
	MoveDone    = record.MoveDone
	MoveAborted = record.MoveAborted
)
