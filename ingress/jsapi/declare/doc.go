// Package declare defines the queue and the services that JOB.DECLARE creates, and creates the queue's streams.
//
// A request about a queue that does not exist reaches the metadata leader, which calls CreateStreams and then publishes the
// request again. The leader of the queue's group adds the consumer and replies (package consumer). That reply takes the same
// route as the leader's subscriptions, so publishes and pulls work when it arrives.
//
// The queue is created after its dead-letter stream and its history. An existing queue is therefore complete except for its
// consumer, and a missing stream beside it was removed on purpose.
//
// It also decodes the Changes of JOB.CONFIGURE, which the leader of the queue's group merges into the planned settings.
package declare
