package lineage

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Header has a queue ID, a space, and the highest sequence of that queue to which the request refers.
const Header = "X-Holdfast-Origin"

// A Rewind is a restore after which the queue assigns the sequences above LastSeq a second time.
type Rewind struct {
	At      time.Time `json:"at"`
	LastSeq uint64    `json:"last_seq"`
	Earlier *Rewind   `json:"earlier,omitempty"`
}

// Lineage has the current and the earlier IDs of a queue.
type Lineage struct {
	Created time.Time
	Rewind  *Rewind // the latest, or nil
}

// ID returns the queue's current ID.
func (l Lineage) ID() string {
	const base = 36
	since := l.Created
	if l.Rewind != nil {
		since = l.Rewind.At
	}
	return strconv.FormatInt(since.UnixNano(), base)
}

// Check returns an error if the header block of a request names a job that this queue has never had.
func (l Lineage) Check(header []byte) *jsapi.Error {
	value, found := jsapi.HeaderGet(header, Header)
	if !found {
		return nil
	}
	id, number, _ := strings.Cut(string(value), " ")
	seq, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return jsapi.WithText(jsapi.CodeBadRequest,
			fmt.Sprintf(`invalid %s %.64q: send the "queue_id" of a reply, a space, and the job's sequence`, Header, value))
	}
	if seq > l.lastSeqOf(id) {
		return jsapi.WithText(jsapi.CodeNoMessageFound, fmt.Sprintf("job %d belongs to a queue that was deleted or "+
			"replaced; restore a backup that has the job, or enqueue the job again", seq))
	}
	return nil
}

// lastSeqOf returns the last sequence that still means the same job as it did under an ID, or 0 for an unknown ID.
func (l Lineage) lastSeqOf(id string) uint64 {
	last := uint64(math.MaxUint64)
	for l.ID() != id {
		if l.Rewind == nil {
			return 0
		}
		last, l.Rewind = l.Rewind.LastSeq, l.Rewind.Earlier
	}
	return last
}

// IDOf returns the ID that the queue had when it assigned a sequence.
func (l Lineage) IDOf(seq uint64) string {
	for l.Rewind != nil && seq <= l.Rewind.LastSeq {
		l.Rewind = l.Rewind.Earlier
	}
	return l.ID()
}

// Shared returns the last sequence that means the same job in two queues, or 0 if they are unrelated.
func (l Lineage) Shared(other Lineage) uint64 {
	last := uint64(math.MaxUint64)
	for other.lastSeqOf(l.ID()) == 0 && l.Rewind != nil {
		last, l.Rewind = min(last, l.Rewind.LastSeq), l.Rewind.Earlier
	}
	return min(last, other.lastSeqOf(l.ID()))
}
