// Package digest reads the message that a publish carries in its header Holdfast-Message. The job that gets such a message
// is a digest: the one that has the publish's unique name, or else the job that the publish stores.
//
// Cut separates the Message from its job. Package publish then finds or stores the digest, and package jobqueue adds the
// message to its mailbox in the same envelope. Package journal has the wait for all messages. This package has no state.
package digest
