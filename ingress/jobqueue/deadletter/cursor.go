package deadletter

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jobs"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// options control how a redrive treats each letter. They are the request's fields of the same names.
type options struct {
	restart, force      bool
	retryFailed, replay bool
	forget              []string

	// alone is set if the request has declined "relatives". Its letters then bring no others along, and are never skipped
	// because of their children.
	alone bool
	// reopens is set for a child whose batch will no longer be handled when the child moves. It is not stored.
	reopens bool
}

// forRelatives returns the options for a job that the request has not selected. The children of a job with a failure job
// count as handled, so force must reach them.
func (o options) forRelatives() options {
	return options{force: o.force, retryFailed: o.retryFailed, replay: o.replay, alone: o.alone}
}

// cursor holds the parameters and the progress of a redrive. Purged counts the letters that were moved.
type cursor struct {
	plan.PurgeCursor
	options
	letterStreamID uint64
	limit          uint64
	skipped        uint64
	tenant         jobs.Name // zero for all tenants
	labels         jsapi.Labels

	// The sequences of the first and the last new job. They are not stored, so they stay 0 if an earlier leader has
	// moved letters.
	firstJob, lastJob uint64
	causes            skipCounts // of the letters that this leader has skipped

	// These are not stored either.
	relatives, resumed uint64 // see jsapi.RedriveResponse
	warnings           []jsapi.RedriveWarning
	parents            []uint64               // of the first jobs that were moved
	replays            []jsapi.RedriveWarning // the first warnings about saved failures
	moreReplays        int
	undecided          []uint64              // the letters of jsapi.RedriveResponse.Choices
	choices            []jsapi.RedriveChoice // set after the last letter
}

// maxWarnings bounds the warnings of each kind in a reply.
const maxWarnings = 8

func (c *cursor) countMoved(job *record.Message, parent *jobs.Lease) {
	c.Purged++
	if c.Purged == c.relatives+1 {
		c.firstJob = job.Seq
	}
	if c.firstJob != 0 {
		c.lastJob = job.Seq
	}
	if parent != nil && len(c.parents) < maxWarnings && !slices.Contains(c.parents, parent.Seq) {
		c.parents = append(slices.Clip(c.parents), parent.Seq)
	}
}

func (c *cursor) countRelative(letter *record.Message) {
	c.Purged++
	c.relatives++
	// A child's letter precedes its parent's, so it was skipped before the parent's map was retried.
	passed := letter.Seq < c.From && jsapi.SubjectMatches(cmp.Or(c.Filter, ">"), letter.Subject)
	if c.retryFailed && passed && c.causes[skipHandled] > 0 {
		c.causes[skipHandled]--
		c.skipped--
	}
}

func (c *cursor) countResumed() { c.resumed++ }

func (c *cursor) countSkipped(cause skipCause) {
	c.skipped++
	c.causes[cause]++
}

func (c *cursor) needChoice(letter uint64) {
	if len(c.undecided) < jsapi.MaxRedriveChoices && !slices.Contains(c.undecided, letter) {
		c.undecided = append(slices.Clip(c.undecided), letter)
	}
}

func (c *cursor) warn(text string) {
	if len(c.warnings) < maxWarnings {
		c.warnings = append(slices.Clip(c.warnings), jsapi.RedriveWarning{Text: text})
	}
}

func (c *cursor) warnOfReplay(text string) {
	switch warning := (jsapi.RedriveWarning{Text: text}); {
	case slices.Contains(c.replays, warning):
	case len(c.replays) < maxWarnings:
		c.replays = append(slices.Clip(c.replays), warning)
	default:
		c.moreReplays++
	}
}

func (c *cursor) finished() bool {
	atLimit := c.limit > 0 && c.Purged >= c.limit
	return c.From > c.UpTo || atLimit
}

// These share one stored number with the ID of the dead-letter stream, which has 32 bits.
const (
	flagRestart = 1 << 32
	flagForce   = 1 << 33
	forgetShift = 34 // of the number of steps to forget
	flagLabels  = 1 << 59
	flagTenant  = 1 << 60
	flagRetry   = 1 << 61
	flagAlone   = 1 << 62
	flagReplay  = 1 << 63
)

// encode returns the value of the sweep row: the stream ID with the flags, the limit and the number skipped as
// uvarints, then any tenant and labels, the names of the steps to forget, and a plan.PurgeCursor.
func (c *cursor) encode() []byte {
	var b []byte
	source := c.letterStreamID | uint64(len(c.forget))<<forgetShift
	if c.force {
		source |= flagForce
	}
	if c.retryFailed {
		source |= flagRetry
	}
	if c.tenant != (jobs.Name{}) {
		source |= flagTenant
	}
	if c.labels != "" {
		source |= flagLabels
	}
	if c.restart {
		source |= flagRestart
	}
	if c.alone {
		source |= flagAlone
	}
	if c.replay {
		source |= flagReplay
	}
	for _, n := range []uint64{source, c.limit, c.skipped} {
		b = binary.AppendUvarint(b, n)
	}
	if source&flagTenant != 0 {
		b = append(b, c.tenant[:]...)
	}
	if source&flagLabels != 0 {
		b = append(binary.AppendUvarint(b, uint64(len(c.labels))), c.labels...)
	}
	for _, name := range c.forget {
		b = append(binary.AppendUvarint(b, uint64(len(name))), name...)
	}
	return append(b, c.Encode()...)
}

// parseCursor reverses encode. letterStreamID first receives the whole stored number, and loses its flags at the end.
func parseCursor(b []byte) (c cursor, err error) {
	r := codec.Reader{Rest: b}
	r.Uvarints(&c.letterStreamID, &c.limit, &c.skipped)
	c.alone = c.letterStreamID&flagAlone != 0
	c.replay = c.letterStreamID&flagReplay != 0
	c.retryFailed = c.letterStreamID&flagRetry != 0
	if c.letterStreamID&flagTenant != 0 {
		copy(c.tenant[:], r.Take(uint64(len(c.tenant))))
	}
	if c.letterStreamID&flagLabels != 0 {
		c.labels = jsapi.Labels(r.Text())
	}
	c.letterStreamID &^= flagReplay | flagAlone | flagRetry | flagTenant | flagLabels
	for left := c.letterStreamID >> forgetShift; left > 0 && !r.Failed; left-- {
		c.forget = append(c.forget, r.Text())
	}
	if r.Failed {
		return c, fmt.Errorf("%w: redrive cursor", record.ErrFormat)
	}
	c.restart = c.letterStreamID&flagRestart != 0
	c.force = c.letterStreamID&flagForce != 0
	c.letterStreamID %= flagRestart
	c.PurgeCursor, err = plan.ParsePurgeCursor(r.Rest)
	return c, err
}
