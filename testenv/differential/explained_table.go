package differential

import (
	"github.com/nats-io/nats-server/v2/server"

	"github.com/holdfast-mq/holdfast/node"
)

// explanations is the list of differences that are meant.
var explanations = []explanation{
	{
		name:   "version in metadata",
		reason: "_nats.ver is the version of the server that answers",
		match:  value("config.metadata._nats.ver", `"`+server.VERSION+`"`, `"`+node.Version+`"`),
	},
	{
		name:   "names of types",
		reason: "texts of the JSON decoder name Go types: JetStream's are not ours",
		match:  sameButTypes,
	},
	{
		name:   "replicas",
		reason: "more replicas than nodes: a JetStream alone knows no replicas, a cluster of one does",
		match:  tooManyReplicas,
	},
	{
		name:   "repeated term",
		reason: "JetStream advises of every +TERM, Holdfast of those that end a delivery",
		match:  endedNothing,
	},
	{
		name:   "purge beyond the end",
		reason: "JetStream moves its sequences up to the sequence that a purge names; Holdfast does not spend sequences for it",
		match:  noted(beyondTheEnd, "state.first_seq", "state.last_seq", "delivered.stream_seq", "ack_floor.stream_seq"),
	},
	{
		name:   "ack above the cursor",
		reason: "an earlier leader may have delivered it: the ack of a message that was not delivered yet counts",
		match:  noted(aboveTheCursor, "message 1", "ack_floor.last_active", "num_pending"),
	},
	{
		name: "ack of an earlier stream",
		reason: "its sequence is that of another message in the stream that has the name now: JetStream takes the ack " +
			"for one of that message, which nobody has worked on",
		match: earlierStream,
		apart: true,
	},
	{
		name:   "sampling",
		reason: "the text about a negative sample_freq says what is wrong",
		match:  negativeSampling,
	},
	{
		name:   "skipped in memory",
		reason: "of a consumer in memory that delivered nothing JetStream shows how far it looked, of others not",
		match:  lookedInMemory,
	},
	{
		name:   "time of an ack without effect",
		reason: "the time of the ack floor is that of the last ack that settled something",
		match:  neverAcked,
	},
	{
		name:   "stale nak",
		reason: "the nak of a delivery that another one has replaced is no order of its receiver",
		match:  replacedNak,
	},
	{
		name:     "deliveries of a removed message",
		reason:   "of a pending message that left the stream JetStream tells one delivery less than there were if it was redelivered",
		match:    oneDeliveryLess,
		optional: true,
	},
	{
		name:   "purge of a full window",
		reason: "a purge makes room for the request that waits; JetStream goes on when the next thing happens",
		match:  purgedFull,
		apart:  true,
	},
	{
		name:   "nak of the last delivery",
		reason: "Holdfast exhausts the message and advises of it at once; JetStream waits for the next pull request",
		match:  nakedLastDelivery,
		apart:  true,
	},
	{
		name:   "skipped before a purge",
		reason: "a purge shows how far a consumer has skipped messages outside its filters; Holdfast may have got further",
		match:  skippedFurther,
		apart:  true,
	},
	{
		name:   "ack of sequence 0",
		reason: "no message has this sequence; JetStream confirms the ack under limits retention only, Holdfast never",
		match:  ackedZero,
	},
	{
		name:   "overlapping filters",
		reason: "JetStream counts a new message as pending once for each filter that matches it",
		match:  countedTwice,
		apart:  true,
	},
	{
		name:   "passed over under interest",
		reason: "Holdfast removes a message that a last_per_subject consumer will never deliver; JetStream waits for a later ack",
		match:  neverToBeDelivered,
		apart:  true,
	},
	{
		name:   "invalid TTL without interest",
		reason: "Holdfast always rejects it; JetStream does not read the TTL of a message that it will not store",
		match:  invalidTTLSkipped,
		apart:  true,
	},
	{
		name:     "skipped before a reset",
		reason:   "a reset to the ack floor shows how far a consumer has skipped messages outside its filters",
		match:    resetToSkipped,
		apart:    true,
		optional: true,
	},
	{
		name:   "removed last of a subject",
		reason: "JetStream stops until the next publish if a message that last_per_subject chose has left the stream",
		match:  stalledInHistory,
		apart:  true,
	},
	{
		name:     "released before the reply",
		reason:   "Holdfast removes the messages that nobody needs with the update to interest retention, JetStream after it",
		match:    releasedBeforeReply,
		optional: true,
	},
	{
		name:     "ack from before a reset",
		reason:   "it has no effect; Holdfast confirms it if the message has left the stream, JetStream does not",
		match:    ackedBeforeReset,
		optional: true,
	},
	{
		name:     "delivered before the reply",
		reason:   "on both sides, the reply to an update or a reset races with the deliveries that it allows",
		match:    deliveredBeforeReply,
		optional: true,
	},
	{
		name:     "pull of a deleted stream",
		reason:   "JetStream queues the status that ends a pull in the stream, and may stop the stream before it is sent",
		match:    statusLostWithStream,
		optional: true,
	},
	{
		name:   "sampling that was switched off",
		reason: "JetStream goes on to sample when an update takes sample_freq away",
		match:  stillSampled,
	},
	{
		name:   "purge of one message",
		reason: "no purge is told of by advisories; JetStream takes one that removes a single message for a deletion",
		match:  purgedOne,
	},
	{
		name:   "overlapping subjects",
		reason: "the error names the stream that has the subjects",
		match:  namedOverlap,
	},
	{
		name:   "cluster of a stream",
		reason: "the leader is named after the node",
		match:  ofStreams,
	},
	{
		name:   "deleted sequence 0",
		reason: "JetStream says of a stream that never had a message that its sequence 0 was deleted",
		match:  sequenceZero,
	},
	{
		name:   "purged before the first message",
		reason: "JetStream says first_seq 1 instead of 0 of a stream without messages once it was purged",
		match:  beforeTheFirst,
	},
	{
		name:   "bytes in memory",
		reason: "Holdfast counts the bytes of every stream as JetStream counts those of file storage",
		match:  bytesInMemory,
	},
	{
		name:   "malformed header block",
		reason: "Holdfast repairs the block before it adds a header, so that clients can parse it; JetStream does not",
		match:  malformedHeader,
	},
	{
		name:   "reset without a stream",
		reason: "JetStream is silent; Holdfast replies that the stream was not found",
		match:  resetWithoutStream,
	},
	{
		name:   "call not supported",
		reason: "Holdfast names a call that it does not have; JetStream serves it, rejects it for another reason, or is silent",
		match:  namedCall,
	},
	{
		name:     "sample of a replaced delivery",
		reason:   "JetStream reports the numbers in the ack subject, Holdfast those of the latest delivery",
		match:    sampledLaterDelivery,
		optional: true,
	},
	{
		name:     "reset to the start",
		reason:   "JetStream reads a position of zero from disk again, where a slow write may have left the earlier one",
		match:    resetForgotten,
		apart:    true,
		optional: true,
	},
	{
		name:     "floor at a purged delivery",
		reason:   "JetStream moves the ack floor to a purged delivery even if an earlier one is still unacked",
		match:    floorAtPurged,
		apart:    true,
		optional: true,
	},
	{
		name:     "outside all filters",
		reason:   "an update to interest retention removes the messages that no filter matches; JetStream keeps them",
		match:    outsideAllFilters,
		apart:    true,
		optional: true,
	},
	{
		name:     "before the start sequence",
		reason:   "under interest retention, JetStream keeps a message for a consumer that starts behind it; Holdfast does not",
		match:    beforeTheStart,
		apart:    true,
		optional: true,
	},
	{
		name:     "ack behind a reset",
		reason:   "Holdfast ignores the ack of a delivery that a reset has skipped; JetStream removes the message",
		match:    ackedBehindReset,
		apart:    true,
		optional: true,
	},
	{
		name:     "evicted by one publish",
		reason:   "a message above max_bytes empties the stream; JetStream still counts the evicted messages as unacked",
		match:    evictedAll,
		apart:    true,
		optional: true,
	},
	{
		name:     "backoff of zero",
		reason:   "an unacknowledged message is due at once: Holdfast redelivers it to the next pull, JetStream not always",
		match:    dueAtOnce,
		apart:    true,
		optional: true,
	},
	{
		name:     "over quota and invalid",
		reason:   "JetStream counts streams and consumers before it validates the request, Holdfast afterwards",
		match:    overQuotaAndInvalid,
		optional: true,
	},
	{
		name:     "batch through an import",
		reason:   "both reject it; JetStream counts the header that the import adds towards max_msg_size",
		match:    importedBatch,
		optional: true,
	},
	{
		name:     "subject of no responders",
		reason:   "Holdfast sends this status itself, and does not see the subject that the importing account used",
		match:    importedSubject,
		optional: true,
	},
}
