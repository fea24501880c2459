package jsapi

import (
	"strconv"
	"strings"
)

// DefaultPrefix is the API prefix of a client without a domain.
const DefaultPrefix = "$JS.API"

// DomainPrefix returns the API prefix of JetStream domain d; an empty d is DefaultPrefix.
func DomainPrefix(d string) string {
	if d == "" {
		return DefaultPrefix
	}
	return "$JS." + d + ".API"
}

// Verb is one call of the JetStream API.
type Verb uint8

// The verbs, named after their subjects.
const (
	VerbUnknown Verb = iota
	VerbConsumerNext
	VerbDirectGet
	VerbInfo
	VerbStreamCreate
	VerbStreamUpdate
	VerbStreamInfo
	VerbStreamNames
	VerbStreamList
	VerbStreamDelete
	VerbStreamPurge
	VerbStreamMsgGet
	VerbStreamMsgDelete
	VerbStreamSnapshot
	VerbStreamRestore
	VerbConsumerCreate
	VerbConsumerDurableCreate
	VerbConsumerInfo
	VerbConsumerNames
	VerbConsumerList
	VerbConsumerDelete
	VerbConsumerPause
	VerbConsumerReset
	VerbConsumerUnpin
	VerbStreamLeaderStepdown
	VerbConsumerLeaderStepdown
	VerbStreamPeerRemove
	VerbStreamPeerEvacuate
	VerbConsumerPeerRemove
	VerbConsumerPeerEvacuate
	VerbStreamCancelMove
	VerbStreamRedrive // Holdfast's own
	VerbStreamImport  // Holdfast's own
	VerbStreamRelease // Holdfast's own
	VerbJobInfo       // Holdfast's own
	VerbJobList       // Holdfast's own
	VerbJobCancel     // Holdfast's own
	VerbJobRun        // Holdfast's own
	VerbJobFinish     // Holdfast's own
	VerbJobResults    // Holdfast's own
	VerbJobSkip       // Holdfast's own
	VerbJobSignal     // Holdfast's own
	VerbJobDeclare    // Holdfast's own
	VerbJobSchedule   // Holdfast's own
	VerbJobStats      // Holdfast's own
	VerbJobWorkers    // Holdfast's own
	VerbJobForget     // Holdfast's own
	VerbJobSearch     // Holdfast's own
	VerbJobBulk       // Holdfast's own
	VerbJobConfigure  // Holdfast's own
	VerbJobErase      // Holdfast's own
	VerbJobUndo       // Holdfast's own
)

// verbArgs describes the tokens that follow a verb: <s> is a stream, and <c> a consumer.
type verbArgs uint8

const (
	argsNone           verbArgs = iota
	argsStream                  // <s>
	argsStreamConsumer          // <s>.<c>
	argsStreamRest              // <s>[.<rest…>]
	argsCreate                  // <s>[.<c>[.<rest…>]]
)

type verbRow struct {
	verb         Verb
	args         verbArgs
	name         string // the subject after the prefix
	responseKind string // see ResponseType; empty if the reply is not JSON
}

// verbRows is indexed by Verb. ParseRequest searches it in order, so the two most frequent verbs come first.
//
//nolint:gochecknoglobals // Constant data, never written.
var verbRows = [...]verbRow{
	{VerbUnknown, argsNone, "", "system"},
	{VerbConsumerNext, argsStreamConsumer, "CONSUMER.MSG.NEXT", ""},
	{VerbDirectGet, argsStreamRest, "DIRECT.GET", ""},
	{VerbInfo, argsNone, "INFO", "account_info"},
	{VerbStreamCreate, argsStream, "STREAM.CREATE", "stream_create"},
	{VerbStreamUpdate, argsStream, "STREAM.UPDATE", "stream_update"},
	{VerbStreamInfo, argsStream, "STREAM.INFO", "stream_info"},
	{VerbStreamNames, argsNone, "STREAM.NAMES", "stream_names"},
	{VerbStreamList, argsNone, "STREAM.LIST", "stream_list"},
	{VerbStreamDelete, argsStream, "STREAM.DELETE", "stream_delete"},
	{VerbStreamPurge, argsStream, "STREAM.PURGE", "stream_purge"},
	{VerbStreamMsgGet, argsStream, "STREAM.MSG.GET", "stream_msg_get"},
	{VerbStreamMsgDelete, argsStream, "STREAM.MSG.DELETE", "stream_msg_delete"},
	{VerbStreamSnapshot, argsStream, "STREAM.SNAPSHOT", "stream_snapshot"},
	{VerbStreamRestore, argsStream, "STREAM.RESTORE", "stream_restore"},
	{VerbConsumerCreate, argsCreate, "CONSUMER.CREATE", "consumer_create"},
	{VerbConsumerDurableCreate, argsStreamConsumer, "CONSUMER.DURABLE.CREATE", "consumer_create"},
	{VerbConsumerInfo, argsStreamConsumer, "CONSUMER.INFO", "consumer_info"},
	{VerbConsumerNames, argsStream, "CONSUMER.NAMES", "consumer_names"},
	{VerbConsumerList, argsStream, "CONSUMER.LIST", "consumer_list"},
	{VerbConsumerDelete, argsStreamConsumer, "CONSUMER.DELETE", "consumer_delete"},
	{VerbConsumerPause, argsStreamConsumer, "CONSUMER.PAUSE", "consumer_pause"},
	{VerbConsumerReset, argsStreamConsumer, "CONSUMER.RESET", "consumer_reset"},
	{VerbConsumerUnpin, argsStreamConsumer, "CONSUMER.UNPIN", "consumer_unpin"},
	{VerbStreamLeaderStepdown, argsStream, "STREAM.LEADER.STEPDOWN", "stream_leader_stepdown"},
	{VerbConsumerLeaderStepdown, argsStreamConsumer, "CONSUMER.LEADER.STEPDOWN", "consumer_leader_stepdown"},
	{VerbStreamPeerRemove, argsStream, "STREAM.PEER.REMOVE", "stream_remove_peer"},
	{VerbStreamPeerEvacuate, argsStream, "STREAM.PEER.EVACUATE", "stream_evacuate_peer"},
	{VerbConsumerPeerRemove, argsStreamConsumer, "CONSUMER.PEER.REMOVE", "consumer_remove_peer"},
	{VerbConsumerPeerEvacuate, argsStreamConsumer, "CONSUMER.PEER.EVACUATE", "consumer_evacuate_peer"},
	{VerbStreamCancelMove, argsStream, "STREAM.CANCEL_MOVE", "stream_cancel_move"},
	{VerbStreamRedrive, argsStream, "STREAM.REDRIVE", "stream_redrive"},
	{VerbStreamImport, argsStream, "STREAM.IMPORT", "stream_import"},
	{VerbStreamRelease, argsStream, "STREAM.RELEASE", "stream_release"},
	{VerbJobInfo, argsStream, "JOB.INFO", "job_info"},
	{VerbJobList, argsStream, "JOB.LIST", "job_list"},
	{VerbJobCancel, argsStream, "JOB.CANCEL", "job_cancel"},
	{VerbJobRun, argsStream, "JOB.RUN", "job_run"},
	{VerbJobFinish, argsStream, "JOB.FINISH", "job_finish"},
	{VerbJobResults, argsStream, "JOB.RESULTS", "job_results"},
	{VerbJobSkip, argsStream, "JOB.SKIP", "job_skip"},
	{VerbJobSignal, argsStream, "JOB.SIGNAL", "job_signal"},
	{VerbJobDeclare, argsStream, "JOB.DECLARE", "job_declare"},
	{VerbJobSchedule, argsStream, "JOB.SCHEDULE", "job_schedule"},
	{VerbJobStats, argsStream, "JOB.STATS", "job_stats"},
	{VerbJobWorkers, argsStream, "JOB.WORKERS", "job_workers"},
	{VerbJobForget, argsStream, "JOB.FORGET", "job_forget"},
	{VerbJobSearch, argsStream, "JOB.SEARCH", "job_search"},
	{VerbJobBulk, argsStream, "JOB.BULK", "job_bulk"},
	{VerbJobConfigure, argsStream, "JOB.CONFIGURE", "job_configure"},
	{VerbJobErase, argsStream, "JOB.ERASE", "job_erase"},
	{VerbJobUndo, argsStream, "JOB.UNDO", "job_undo"},
}

func (v Verb) tableRow() *verbRow {
	if int(v) >= len(verbRows) {
		v = VerbUnknown
	}
	return &verbRows[v]
}

// IsJobCall reports whether the verb belongs to the API of jobs, which JetStream does not have.
func (v Verb) IsJobCall() bool { return strings.HasPrefix(v.tableRow().name, "JOB.") }

// String returns the verb's subject below the prefix, "unknown" for VerbUnknown.
func (v Verb) String() string {
	if name := v.tableRow().name; name != "" {
		return name
	}
	return "unknown"
}

const (
	snapshotAckPrefix     = "$JS.SNAPSHOT.ACK."
	snapshotRestorePrefix = "$JS.SNAPSHOT.RESTORE."
)

// typePrefix starts the type of every API response. Advisories have another prefix.
const typePrefix = "io.nats.jetstream.api.v1."

// ResponseType returns the "type" of the verb's JSON response. It is empty for MSG.NEXT and DIRECT.GET, whose replies are
// messages.
func (v Verb) ResponseType() string {
	if kind := v.tableRow().responseKind; kind != "" {
		return typePrefix + kind + "_response"
	}
	return ""
}

// Request is a parsed API subject.
type Request struct {
	// Verb is the call.
	Verb Verb
	// Stream is the stream's token, empty for INFO, STREAM.NAMES and STREAM.LIST.
	Stream string
	// Consumer is the consumer's token, if the verb takes one.
	Consumer string
	// Rest holds the remaining tokens: the filter of CONSUMER.CREATE.<s>.<c>.<filter…>, or the subject of
	// DIRECT.GET.<s>.<subject…>. It may have wildcards.
	Rest string
}

// ParseRequest parses an API subject that starts with prefix (DefaultPrefix or a DomainPrefix). It returns false for a
// subject to which JetStream does not reply: one with another prefix, an unknown verb, a wrong number of tokens, an empty
// token, or a verb of the system account. The result shares subject's memory.
func ParseRequest(prefix, subject string) (Request, bool) {
	if len(subject) <= len(prefix)+1 || subject[len(prefix)] != '.' || subject[:len(prefix)] != prefix {
		return Request{}, false
	}
	tail := subject[len(prefix)+1:]
	for i := range verbRows {
		r := &verbRows[i]
		if r.verb == VerbUnknown || !strings.HasPrefix(tail, r.name) {
			continue
		}
		args := tail[len(r.name):]
		if r.args == argsNone {
			if args == "" {
				return Request{Verb: r.verb}, true
			}
			continue
		}
		if len(args) < 2 || args[0] != '.' {
			continue
		}
		return r.parseArgs(args[1:])
	}
	return Request{}, false
}

func (r *verbRow) parseArgs(args string) (Request, bool) {
	req := Request{Verb: r.verb}
	var rest string
	var more bool
	req.Stream, rest, more = strings.Cut(args, ".")
	malformedRest := more && hasEmptyToken(rest)
	if req.Stream == "" || malformedRest {
		return Request{}, false
	}
	switch r.args {
	case argsStream:
		return req, !more
	case argsStreamRest:
		req.Rest = rest
		return req, true
	case argsStreamConsumer:
		req.Consumer = rest
		return req, more && strings.IndexByte(rest, '.') < 0
	default:
		req.Consumer, req.Rest, _ = strings.Cut(rest, ".")
		return req, true
	}
}

// hasEmptyToken reports whether some token of s is empty.
func hasEmptyToken(s string) bool {
	return s == "" || s[0] == '.' || s[len(s)-1] == '.' || strings.Contains(s, "..")
}

// SnapshotSubject is a parsed subject of a snapshot or restore in progress.
type SnapshotSubject struct {
	// Stream is the stream's name.
	Stream string
	// ID is the identifier that the server gave this snapshot or restore.
	ID string
	// Size and Index describe the acknowledged chunk. The first chunk has index 1.
	Size, Index uint64
}

// ParseSnapshotAck parses $JS.SNAPSHOT.ACK.<stream>.<id>.<size>.<index>, on which the receiver acknowledges one chunk of a
// snapshot.
func ParseSnapshotAck(subject string) (SnapshotSubject, bool) {
	tail, ok := strings.CutPrefix(subject, snapshotAckPrefix)
	var toks [4]string
	if !ok || splitTokens(tail, toks[:]) != len(toks) || hasEmptyToken(tail) {
		return SnapshotSubject{}, false
	}
	size, okSize := parseUint(toks[2])
	index, okIndex := parseUint(toks[3])
	return SnapshotSubject{Stream: toks[0], ID: toks[1], Size: size, Index: index}, okSize && okIndex
}

// AppendSnapshotAck appends the subject that ParseSnapshotAck parses.
func AppendSnapshotAck(dst []byte, s *SnapshotSubject) []byte {
	dst = append(dst, snapshotAckPrefix...)
	dst = append(dst, s.Stream...)
	dst = append(dst, '.')
	dst = append(dst, s.ID...)
	dst = append(dst, '.')
	dst = strconv.AppendUint(dst, s.Size, 10)
	dst = append(dst, '.')
	return strconv.AppendUint(dst, s.Index, 10)
}

// SnapshotRestoreSubject returns $JS.SNAPSHOT.RESTORE.<stream>.<id>, which carries the chunks of a restore.
func SnapshotRestoreSubject(stream, id string) string {
	return snapshotRestorePrefix + stream + "." + id
}
