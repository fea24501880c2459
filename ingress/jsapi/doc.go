// Package jsapi parses, validates and formats JetStream's wire types. It has no goroutines, I/O, clock or state, and
// imports only the standard library and subjecttree. It matches nats-server v2.15 as a stock client sees it, and its
// tests compare with a real server.
//
// # Contents
//
//	subjects    ValidSubject, SubjectMatches, SubjectsOverlap, SubjectIsSubset; ValidName
//	requests    ParseRequest: the subject of an API call to a Verb and its names
//	acks        ParseAckReply, AppendAckReply, AppendDelivery: $JS.ACK.…; ParseAck: the payload
//	flow        ParseFlowControl, AppendFlowControl: $JS.FC.…
//	errors      Error, NewError: the error table as data (errors_table.go)
//	streams     StreamConfig and its calls; CheckStreamRequest, CheckStreamConfig, CheckStreamUpdate
//	consumers   ConsumerConfig and its calls; CheckConsumerRequest, CheckConsumerConfig,
//	            CheckConsumerUpdate, CheckWorkQueue
//	transforms  ParseTransform, Transform.Apply
//	pulls       ParseNextRequest; AppendStatus, AppendPendingStatus, AppendHeartbeat
//	headers     HeaderGet, HeaderSet, HeaderRemove, BeginHeader; PublishHeaders
//	publishes   AppendPubAck, AppendPubError, ParseTTL
//	advisories  Event and what embeds it
//	Holdfast    AckLevel, StreamAckLevels, AckLevels.Resolve
//	job queues  JobQueue, JobConsumer, JobCounts; CheckJobConsumerUpdate; RedriveRequest, ReleaseRequest
//	job control JobSubject, JobInfoRequest, JobListRequest, JobRunRequest, JobInfo; the Reply words of workers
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
// The Check functions return the configuration to store: a copy with defaults and the metadata key _nats.req.level. The
// keys _nats.ver and _nats.level appear only in replies (WithDynamicMetadata). Checks run in JetStream's order, so both
// report the same error first. StreamEnv and ConsumerEnv supply the facts that a request does not contain.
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
