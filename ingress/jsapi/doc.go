// Package jsapi parses, validates and formats JetStream's wire types, and Holdfast's extensions for job queues. It has no
// goroutines, I/O, clock or state, and imports only the standard library, subjecttree, duration and feature. It matches
// nats-server v2.15 as a stock client sees it, and its tests compare with a real server.
//
// # Contents
//
//	subjects     subject.go           ValidSubject, SubjectMatches, SubjectsOverlap, SubjectIsSubset, ValidName
//	requests     request.go, json.go  ParseRequest turns an API subject into a Verb and names; DecodeStrict reads a body
//	acks         ackreply.go, ack.go  ParseAckReply and ParseFlowControl read the subjects, ParseAck the payload
//	errors       errors*.go           Error, NewError, and the table of JetStream's codes and texts
//	streams      stream*.go           StreamConfig, CheckStreamRequest, CheckStreamConfig, CheckStreamUpdate
//	             calls_stream.go      the requests and replies about streams and accounts
//	consumers    consumer*.go         ConsumerConfig, CheckConsumerRequest, CheckConsumerConfig, CheckConsumerUpdate
//	transforms   transform.go         ParseTransform, Transform.Apply
//	pulls        pull*.go             ParseNextRequest, AppendStatus, AppendPendingStatus, AppendHeartbeat
//	headers      header*.go           HeaderGet, HeaderSet, HeaderRemove, BeginHeader, PublishHeaders, ParseTTL
//	publishes    puback.go            AppendPubAck, AppendPubError
//	advisories   advisory.go          Event, and the types that embed it
//	ack levels   holdfast*.go         AckLevel, StreamAckLevels, AckLevels.Resolve
//	job queues   jobs*.go             JobQueue, JobConsumer, JobCounts, and the validation of their settings
//	job control  job_*.go             the headers of jobs, the JOB requests, JobInfo, and the Reply words of workers
//
// # Subjects
//
// An API subject is <prefix>.<verb>[.<stream>[.<consumer>[.<rest>]]], with the prefix $JS.API or $JS.<domain>.API.
// JetStream does not reply to a subject that ParseRequest rejects. The rest is a consumer's filter or a direct get's
// subject, and may contain wildcards.
//
//	$JS.ACK.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ns>.<pending>
//	$JS.ACK.<domain or _>.<account>.<stream>.<consumer>.<delivered>.<sseq>.<cseq>.<ns>.<pending>[.…]
//	$JS.FC.<stream>.<consumer>.<id>
//	$JS.FC.<domain or _>.<account>.<stream>.<consumer>.<id>
//	$JS.SNAPSHOT.ACK.<stream>.<id>.<size>.<index>
//	$JS.SNAPSHOT.RESTORE.<stream>.<id>
//
// # Header blocks
//
// A header block is "NATS/1.0", an optional status, CRLF, lines of "Key: value" CRLF, and a final CRLF. It is scanned
// as bytes, so it is stored and delivered exactly as sent. Only CRLF starts a line. Keys are case-sensitive, and the
// first of several equal keys counts. A value excludes leading blanks and includes trailing ones; an empty value counts
// as absent. Functions that change a block return a copy.
//
// # Validating configurations
//
// The Check functions return the configuration to store: a copy with defaults and the static metadata, which is the key
// _nats.req.level. The dynamic metadata, _nats.ver and _nats.level, appears only in replies (WithDynamicMetadata). Checks
// run in JetStream's order, so both servers report the same error first. StreamEnv and ConsumerEnv supply the facts that a
// request does not contain. A pedantic request gets an error wherever another would have a value adjusted.
//
// Deliberate differences from nats-server:
//
//   - num_replicas above the number of voters is error 10005 with Holdfast's own text.
//   - holdfast.* metadata is checked last (10052).
//   - An update cannot remove the filter of a work queue's consumer while there are other consumers (10100).
//   - JSON type errors name this package's types.
//   - Blanks in a republish destination are rejected.
//
// # Ack levels
//
//	publish header   Holdfast-Ack: quorum | leader | none
//	stream metadata  holdfast.ack      level of a publish that names none (default quorum)
//	stream metadata  holdfast.min_ack  weakest level accepted (default none)
//
// The order is none < leader < quorum. An unknown level or holdfast.* key is an error that lists the known ones. A
// publish that names no level gets the strongest that any rule requires, and one that names a weaker level is rejected
// with 10003. Streams with roll-ups or counters require quorum, and so do messages with expectations, roll-ups,
// increments or batch IDs.
//
// # Memory
//
// Parsed values share the memory of their input unless documented otherwise. If dst has the capacity, these do not
// allocate: matching subjects, parsing and formatting acks, scanning headers, and formatting replies to publishes and
// pulls.
package jsapi
