package jsapi

import "time"

// Limits of STREAM.IMPORT.
const (
	// MaxImportBatch is the most messages in one request.
	MaxImportBatch = 512
	// MaxImportSpan is the most sequences from the first to the last message of one request. The gap between two
	// requests may have any size.
	MaxImportSpan = 1 << 16
	// MaxImportAhead is how far the time of a message may be ahead of the cluster's clock.
	MaxImportAhead = time.Minute
)

// ImportRequest is the body of STREAM.IMPORT. An empty one returns the state and changes nothing. Any other names its
// Source, begins the import if that has not happened, and may hold one step: Messages, Part, LastSeq, Consumer or Done.
// Repeating a request is harmless.
type ImportRequest struct {
	// Source identifies the stream that is copied. It is the same in all requests of an import.
	Source string `json:"source,omitempty"`
	// After is the sequence that Messages or LastSeq continue from. The stream must have reached it.
	After uint64 `json:"after,omitempty"`
	// Messages are all messages of the source above After and up to the last of them, in order.
	Messages []*StoredMsg `json:"messages,omitempty"`
	// Part is a piece of a payload that does not fit into one request.
	Part *ImportPart `json:"part,omitempty"`
	// PartBytes is the number of bytes at the start of the first message's payload that were sent earlier as parts.
	PartBytes int `json:"part_bytes,omitempty"`
	// LastSeq is the source's last sequence, and LastTime its time. The source has no message above After.
	LastSeq  uint64    `json:"last_seq,omitempty"`
	LastTime time.Time `json:"last_ts,omitzero"`
	// Consumer is created as by CONSUMER.CREATE, and the reply is that call's. No message can follow it.
	Consumer *ImportConsumer `json:"consumer,omitempty"`
	// Done ends the import permanently and opens the stream to clients.
	Done bool `json:"done,omitempty"`
}

// ImportPart holds the bytes of the payload of message Seq from Offset on.
type ImportPart struct {
	Seq    uint64 `json:"seq"`
	Offset int    `json:"offset"`
	Data   []byte `json:"data"`
}

// ImportConsumer is a consumer that delivers from NextSeq on, regardless of its deliver policy.
type ImportConsumer struct {
	Config  ConsumerConfig `json:"config"`
	NextSeq uint64         `json:"next_seq"`
	// LastValuesTo is where the initial values of a last_per_subject consumer end. Up to this sequence, it delivers only
	// the last message of each subject.
	LastValuesTo uint64 `json:"last_values_to,omitempty"`
}

// ImportState is the progress of a stream's import.
type ImportState struct {
	Source  string `json:"source"`
	LastSeq uint64 `json:"last_seq"`
	Done    bool   `json:"done,omitempty"`
}

// Open reports whether an import has begun and is not done; it opens nothing. s may be nil.
func (s *ImportState) Open() bool { return s != nil && !s.Done }

// ImportResponse is the reply to STREAM.IMPORT. Import is nil if none has begun. After an error it has the stored state.
type ImportResponse struct {
	Response
	Import *ImportState `json:"import,omitempty"`
}

// ErrImporting is the reply to a publish or a new consumer while an import is open.
func ErrImporting() *Error {
	return WithText(CodeBadRequest, `the stream is being imported; let "holdfast import" finish, or delete the stream`)
}
