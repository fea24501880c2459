// Package stream holds the packages that serve every stream on its leader, including job queues:
//
//	leader              the state that the other packages share for one group and one stream
//	publish             validates a message, plans it, and replies to its publisher
//	consumer, deliver   the consumers of a stream, and the state machine of one consumer
//	pace                pauses deliveries to slow receivers
//	direct              direct gets
//	maintenance         expiry, purges and other background tasks
//	source, republish   mirrors, sources, and copies of stored messages
//	staging             atomic and fast batches, until they are complete
//	streamcopy          the snapshot and restore of one stream
//	handover            what a leader passes to its successor
package stream
