package jsapi

import "time"

// Page sizes of the list calls.
const (
	// NamesLimit is the most names in one reply to STREAM.NAMES or CONSUMER.NAMES.
	NamesLimit = 1024
	// ListLimit is the most entries in one reply to STREAM.LIST or CONSUMER.LIST.
	ListLimit = 256
	// SubjectsLimit is the most subjects in one reply to STREAM.INFO.
	SubjectsLimit = 100_000
)

// Response holds the fields that every JSON reply has. Type is the verb's ResponseType, in errors too.
type Response struct {
	Type  string `json:"type"`
	Error *Error `json:"error,omitempty"`
}

// NewResponse returns the common fields of a successful reply to v.
func NewResponse(v Verb) Response { return Response{Type: v.ResponseType()} }

// NewErrorResponse returns the common fields of an error reply to v.
func NewErrorResponse(v Verb, e *Error) Response { return Response{Type: v.ResponseType(), Error: e} }

// Paged holds the paging fields of a reply that comes in pages.
type Paged struct {
	Total  int `json:"total"`
	Offset int `json:"offset"`
	Limit  int `json:"limit"`
}

// Page clamps a requested offset to [0, total] and returns the paging fields with the bounds of
// the page in the full list.
func Page(total, offset, limit int) (p Paged, from, to int) {
	from = min(max(offset, 0), total)
	to = min(from+limit, total)
	return Paged{Total: total, Offset: from, Limit: limit}, from, to
}

// SuccessResponse is the reply to the calls that report only success: STREAM.DELETE, STREAM.MSG.DELETE, CONSUMER.DELETE
// and the cluster calls.
type SuccessResponse struct {
	Response
	Success bool `json:"success,omitempty"`
}

// AccountLimits are an account's limits; -1 means no limit.
type AccountLimits struct {
	MaxMemory            int64 `json:"max_memory"`
	MaxStore             int64 `json:"max_storage"`
	MaxStreams           int   `json:"max_streams"`
	MaxConsumers         int   `json:"max_consumers"`
	MaxAckPending        int   `json:"max_ack_pending"`
	MemoryMaxStreamBytes int64 `json:"memory_max_stream_bytes"`
	StoreMaxStreamBytes  int64 `json:"storage_max_stream_bytes"`
	MaxBytesRequired     bool  `json:"max_bytes_required"`
}

// Unlimited returns the AccountLimits of an account that has no limits.
func Unlimited() AccountLimits {
	return AccountLimits{
		MaxMemory: -1, MaxStore: -1, MaxStreams: -1, MaxConsumers: -1, MaxAckPending: -1,
		MemoryMaxStreamBytes: -1, StoreMaxStreamBytes: -1,
	}
}

// AccountTier is the usage and limits of an account, or of one tier of it.
type AccountTier struct {
	Memory         uint64        `json:"memory"`
	Store          uint64        `json:"storage"`
	ReservedMemory uint64        `json:"reserved_memory"`
	ReservedStore  uint64        `json:"reserved_storage"`
	Streams        int           `json:"streams"`
	Consumers      int           `json:"consumers"`
	Limits         AccountLimits `json:"limits"`
}

// APIStats counts the API requests of an account. Level is the server's API level; see MaxAPILevel.
type APIStats struct {
	Level    int    `json:"level"`
	Total    uint64 `json:"total"`
	Errors   uint64 `json:"errors"`
	Inflight uint64 `json:"inflight,omitempty"`
}

// AccountInfo is the usage and limits of an account, as INFO reports them.
type AccountInfo struct {
	AccountTier
	Domain string                 `json:"domain,omitempty"`
	API    APIStats               `json:"api"`
	Tiers  map[string]AccountTier `json:"tiers,omitempty"`
}

// AccountInfoResponse is the reply to INFO.
type AccountInfoResponse struct {
	Response
	*AccountInfo
}

// StreamConfigRequest is the body of STREAM.CREATE and STREAM.UPDATE. Clients see the name of this type in decoding errors,
// as they see that of JetStream's type.
type StreamConfigRequest struct {
	StreamConfig
	Pedantic bool `json:"pedantic,omitempty"`
}

// StreamCreateResponse is the reply to STREAM.CREATE, and the final reply to STREAM.RESTORE. DidCreate is also true if the
// stream already existed with the same configuration.
type StreamCreateResponse struct {
	Response
	*StreamInfo
	DidCreate bool `json:"did_create,omitempty"`
}

// StreamUpdateResponse is the reply to STREAM.UPDATE.
type StreamUpdateResponse struct {
	Response
	*StreamInfo
}

// PagedRequest is the body of CONSUMER.NAMES and CONSUMER.LIST.
type PagedRequest struct {
	Offset int `json:"offset"`
}

// StreamInfoRequest is the optional body of STREAM.INFO.
type StreamInfoRequest struct {
	PagedRequest
	DeletedDetails bool   `json:"deleted_details,omitempty"`
	SubjectsFilter string `json:"subjects_filter,omitempty"`
}

// StreamInfoResponse is the reply to STREAM.INFO. The paging fields refer to the subjects.
type StreamInfoResponse struct {
	Response
	Paged
	*StreamInfo
}

// StreamListRequest is the optional body of STREAM.NAMES and STREAM.LIST. Subject selects the
// streams with a subject that overlaps it.
type StreamListRequest struct {
	PagedRequest
	Subject string `json:"subject,omitempty"`
}

// StreamNamesResponse is the reply to STREAM.NAMES. Without streams, Streams is null.
type StreamNamesResponse struct {
	Response
	Paged
	Streams []string `json:"streams"`
}

// StreamListResponse is the reply to STREAM.LIST. Without streams, Streams is an empty list.
type StreamListResponse struct {
	Response
	Paged
	Streams []*StreamInfo     `json:"streams"`
	Missing []string          `json:"missing,omitempty"`
	Offline map[string]string `json:"offline,omitempty"`
}

// PurgeRequest is the optional body of STREAM.PURGE; Sequence and Keep exclude each other.
type PurgeRequest struct {
	Sequence uint64 `json:"seq,omitempty"`
	Subject  string `json:"filter,omitempty"`
	Keep     uint64 `json:"keep,omitempty"`
}

// PurgeResponse is the reply to STREAM.PURGE.
type PurgeResponse struct {
	Response
	Success bool   `json:"success,omitempty"`
	Purged  uint64 `json:"purged"`
}

// MsgDeleteRequest is the body of STREAM.MSG.DELETE.
type MsgDeleteRequest struct {
	Seq     uint64 `json:"seq"`
	NoErase bool   `json:"no_erase,omitempty"`
}

// MsgGetRequest is the body of STREAM.MSG.GET and DIRECT.GET.
type MsgGetRequest struct {
	Seq          uint64     `json:"seq,omitempty"`
	LastFor      string     `json:"last_by_subj,omitempty"`
	NextFor      string     `json:"next_by_subj,omitempty"`
	Batch        int        `json:"batch,omitempty"`
	MaxBytes     int        `json:"max_bytes,omitempty"`
	StartTime    *time.Time `json:"start_time,omitempty"`
	MultiLastFor []string   `json:"multi_last,omitempty"`
	UpToSeq      uint64     `json:"up_to_seq,omitempty"`
	UpToTime     *time.Time `json:"up_to_time,omitempty"`
	NoHeaders    bool       `json:"no_hdr,omitempty"`
	// MaxData, if set, is the number of payload bytes in the reply. Only the STREAM.MSG.GET of Holdfast takes it.
	MaxData uint32 `json:"max_data,omitempty"`
}

// StoredMsg is a message in the reply to STREAM.MSG.GET. Header is the whole header block.
type StoredMsg struct {
	Subject  string    `json:"subject"`
	Sequence uint64    `json:"seq"`
	Header   []byte    `json:"hdrs,omitempty"`
	Data     []byte    `json:"data,omitempty"`
	Time     time.Time `json:"time"`
	// Size is the length of the whole payload if MsgGetRequest.MaxData truncated Data, and otherwise 0.
	Size int `json:"size,omitempty"`
}

// MsgGetResponse is the reply to STREAM.MSG.GET.
type MsgGetResponse struct {
	Response
	Message *StoredMsg `json:"message,omitempty"`
}

// SnapshotRequest is the body of STREAM.SNAPSHOT; sizes are bytes.
type SnapshotRequest struct {
	DeliverSubject string `json:"deliver_subject"`
	NoConsumers    bool   `json:"no_consumers,omitempty"`
	ChunkSize      int    `json:"chunk_size,omitempty"`
	WindowSize     int    `json:"window_size,omitempty"`
	CheckMsgs      bool   `json:"jsck,omitempty"`
}

// SnapshotResponse is the reply to STREAM.SNAPSHOT before the first chunk.
type SnapshotResponse struct {
	Response
	Config *StreamConfig `json:"config,omitempty"`
	State  *StreamState  `json:"state,omitempty"`
}

// RestoreRequest is the body of STREAM.RESTORE.
type RestoreRequest struct {
	Config StreamConfig `json:"config"`
	State  StreamState  `json:"state"`
}

// RestoreResponse is the reply to STREAM.RESTORE; chunks go to DeliverSubject.
type RestoreResponse struct {
	Response
	DeliverSubject string `json:"deliver_subject"`
}
