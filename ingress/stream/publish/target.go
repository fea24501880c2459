package publish

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Target is the stream that a publish goes to: its configuration, and callbacks into the engine. Config and Levels are
// replaced as a whole when the stream is updated.
type Target struct {
	ID     record.StreamID
	Config *jsapi.StreamConfig
	Levels jsapi.AckLevels
	Domain string
	// Lineage gives the ID in the reply to a coalesced message.
	Lineage lineage.Lineage
	// IDsExpired is the time up to which message IDs no longer count as duplicates; see plan.StreamDescription.
	IDsExpired int64
	// Import is the state of the stream's import, or nil. Publishes are rejected while it is open.
	Import *jsapi.ImportState
	// Floor is the weakest ack level that the server accepts.
	Floor jsapi.AckLevel
	// Full reports whether disk space is too low for new messages. May be nil.
	Full func() bool
	// Hear is the purge listener. It is notified of the messages that rollups and cancelled schedules remove. May be nil.
	Hear Purged
	// Ages arranges that messages expire by max_age. May be nil.
	Ages Ages
	// Rollup returns an operation that removes a subject's messages below seq in steps, and calls done after the last
	// step. It returns nil if the stream has too many purges in progress. The publish then removes the messages at once,
	// or is rejected if its subject has wildcards. May be nil.
	Rollup func(subject string, seq uint64, done func()) Rollup
	// Quota charges messages to the account and the server. The zero value charges nothing.
	Quota quota.Meter
	// Needed reports whether a consumer needs a message, under interest retention. May be nil.
	Needed func(seq uint64, subject string) bool
	// Acked is called with the level and OpBase.Arrived of each successful PubAck. May be nil.
	Acked func(level jsapi.AckLevel, arrived int64)
	// MaxPayload returns the size of the account's largest message in bytes.
	MaxPayload func() int
	// FeatureLevel returns the cluster's feature level.
	FeatureLevel func() int

	// See UseTransforms.
	transform     *jsapi.Transform
	republishRule *republishRule

	jobs *jobTarget // see UseJobs; nil on a plain stream
}

// lowOnDisk reports whether disk space is too low for new messages.
func (t *Target) lowOnDisk() bool { return t.Full != nil && t.Full() }

// Ages stores the time of a stream's next expiry in the envelope of a message, so that the next leader expires it, too.
type Ages interface {
	// Age is called after a message is planned. due is 0 the first time. If the same message is planned again, due is the
	// previous result, so that the row of the failed envelope is written again.
	Age(s *plan.Stream, due int64) int64
}
