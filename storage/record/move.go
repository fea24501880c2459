package record

// Keys of group 0 that belong to stream moves.
const (
	// MovePrefix starts the key of each move in progress; its ID follows. The value is a MoveRow.
	MovePrefix = "move/"
	// MoveCountKey holds the number of committed moves, in decimal. The write that commits a move raises it.
	MoveCountKey = "ids/move"
)

// MoveRow describes a move of streams from one group to another. It does not change while it exists.
type MoveRow struct {
	ID      string   `json:"id"`
	From    uint32   `json:"from"`
	To      uint32   `json:"to"`
	Account string   `json:"account"`
	Streams []string `json:"streams"`
	// Load is the load of the streams when the move began.
	Load Load `json:"load"`
	// Began is in nanoseconds of cluster time.
	Began int64 `json:"began"`
}

// Load is the size of some streams, and their messages per second.
type Load struct {
	Bytes uint64  `json:"bytes"`
	Rate  float64 `json:"rate"`
}

// MoveRequest asks the leader of group From for one move. It takes up to 64 streams of one account. A job queue always
// moves with its dead-letter stream and its history stream. Set Streams, Empty or Shed.
type MoveRequest struct {
	From uint32 `json:"from"`
	To   uint32 `json:"to"`
	// Streams names the streams of Account to move.
	Account string   `json:"account,omitempty"`
	Streams []string `json:"streams,omitempty"`
	// Empty asks for as many streams as fit in one move, in order to empty the group.
	Empty bool `json:"empty,omitempty"`
	// Shed asks to move about this many bytes or, if Bytes is 0, this rate. Target is the current load of group To. A
	// stream is chosen only if moving it lowers the larger load of the two groups.
	Shed   Load `json:"shed,omitzero"`
	Target Load `json:"target,omitzero"`
	// Rest is how many nanoseconds must have passed since a stream's last move before Shed takes it.
	Rest int64 `json:"rest,omitempty"`
	// MaxBytes, unless it is 0, bounds the size of the streams that Shed takes.
	MaxBytes uint64 `json:"max_bytes,omitempty"`
}

// MovePhase is the stage that a move has reached.
type MovePhase string

// The phases of a move.
const (
	// MoveCopying means that the source serves the streams and sends their rows.
	MoveCopying MovePhase = "copying"
	// MoveSwitching means that requests wait for the new owner.
	MoveSwitching MovePhase = "switching"
	// MoveInterrupted means that the source's leader is unreachable or has changed. The move ends automatically.
	MoveInterrupted MovePhase = "interrupted"
	// MoveDone means that the target serves the streams.
	MoveDone MovePhase = "done"
	// MoveAborted means that the source still serves the streams.
	MoveAborted MovePhase = "aborted"
)

// MoveStatus is a move and its progress.
type MoveStatus struct {
	MoveRow
	Phase MovePhase `json:"phase"`
	// Copied is the size of the rows that the target has committed, and Percent an estimate of the progress.
	Copied  uint64 `json:"copied"`
	Percent int    `json:"percent"`
	// Paused is how many nanoseconds the requests of a finished move waited.
	Paused int64 `json:"paused,omitempty"`
	// Reason says why the move was aborted.
	Reason string `json:"reason,omitempty"`
}
