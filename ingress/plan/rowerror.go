package plan

import (
	"fmt"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// A RowError is a cause for Planner.Fatal that concerns one stream: a row was read, but is invalid. Every replica has that
// row, so another leader would not help, and the group's other streams can continue.
type RowError struct {
	Stream record.StreamID
	Err    error
}

// Error implements error.
func (e *RowError) Error() string { return fmt.Sprintf("stream %d: %v", e.Stream, e.Err) }

// Unwrap returns the cause.
func (e *RowError) Unwrap() error { return e.Err }
