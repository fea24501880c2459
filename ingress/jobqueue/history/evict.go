package history

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/storage/codec"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Request is a Watcher's request to a group's leader to evict records. Repeating it removes nothing more.
type Request struct {
	// Streams shrink until they hold Size bytes together. Each keeps its newest Keep bytes.
	Streams []record.StreamID `json:"streams,omitempty"`
	Size    int64             `json:"size,omitempty"`
	Keep    int64             `json:"keep,omitempty"`
	// Disk is set if the cause is a disk, not a quota.
	Disk bool `json:"disk,omitempty"`
	// Low is set if the sender's disk has too little space for full records.
	Low bool `json:"low,omitempty"`
	// Early is set if the sender's disk alone does not justify the request. The leader then accepts it only while the
	// group rejects publishes, because the leader or a majority of the voters is low on disk space.
	Early bool `json:"early,omitempty"`
}

// ErrEarly is the reply to an early Request that the leader does not accept.
var ErrEarly = errors.New("the leader and a majority of the voters have disk space")

// requestPrefix distinguishes a Request from the other queries to a leader, which are in gob.
const requestPrefix = "\x00history"

func (r *Request) encode() []byte {
	b, _ := json.Marshal(r) // it always encodes
	return append([]byte(requestPrefix), b...)
}

// DecodeRequest returns the Request in a query to a leader, or nil if the query is of another kind.
func DecodeRequest(query []byte) *Request {
	r := new(Request)
	if b, ok := bytes.CutPrefix(query, []byte(requestPrefix)); !ok || json.Unmarshal(b, r) != nil {
		return nil
	}
	return r
}

// A cause is why records were removed early. The values are stored.
type cause byte

const (
	causeDisk cause = iota + 1
	causeQuota
)

func (c cause) problemAndRemedy() (problem, remedy string) {
	if c == causeQuota {
		return "a storage quota is running out", "raise the quota"
	}
	return "disk space is running out", "add disk space"
}

// Evictor removes records before their stream's limits would, for one leadership term of a group.
type Evictor struct {
	group   *leader.Group
	find    func(record.StreamID) *leader.Stream
	evicted *atomic.Uint64

	lowUntil     int64 // the jobs published up to this time were stored while a disk was low
	crowdedUntil int64 // see DiskCrowded
	warnedAt     map[record.StreamID]int64
}

// NewEvictor returns the Evictor of a term. find returns a history stream if it is loaded and may change, and is called
// during Op.Plan. evicted counts those records.
func NewEvictor(g *leader.Group, find func(record.StreamID) *leader.Stream, evicted *atomic.Uint64) *Evictor {
	return &Evictor{group: g, find: find, evicted: evicted, warnedAt: make(map[record.StreamID]int64)}
}

// requestLife is how long a Request has effect. A Watcher repeats it sooner if it is still needed.
const requestLife = int64(3 * watchEvery)

// Handle starts the work that a Watcher has asked for.
func (v *Evictor) Handle(r *Request) {
	until := v.group.Clock.Now() + requestLife
	if r.Low {
		v.lowUntil = until
	}
	if r.Disk {
		v.crowdedUntil = until
	}
	if len(r.Streams) > 0 {
		v.group.Submit(&evictOp{evictor: v, request: r, until: until})
	}
}

// DiskCrowded reports whether a replica has recently asked for records to be removed for the sake of its disk.
func (v *Evictor) DiskCrowded() bool { return v.group.Clock.Now() < v.crowdedUntil }

// recordEviction adds planned removals to the stream's row that Warning reads.
func (v *Evictor) recordEviction(s *plan.Stream, records uint64, why cause) {
	rows, key := s.JobRows(0), []byte{rowkind.HistoryEvicted}
	value := binary.AppendUvarint(nil, getNumber(rows, key)+records)
	rows.Put(key, append(binary.AppendUvarint(value, uint64(v.group.Clock.Now())), byte(why)))
}

// logEviction counts and logs removals.
func (v *Evictor) logEviction(st *leader.Stream, records uint64, why cause) {
	v.evicted.Add(records)
	if now := v.group.Clock.Now(); now-v.warnedAt[st.Row.ID] >= warnEvery {
		v.warnedAt[st.Row.ID] = now
		problem, remedy := why.problemAndRemedy()
		v.group.Log.Warn(problem+"; removing the oldest records of a history early",
			zap.String("account", st.Row.Account), zap.String("history", st.Row.Name),
			zap.String("remedy", remedy+", or lower the history's limits"))
	}
}

// Warning returns a text for operators if a loaded history stream has lost records early. It is empty if the stream has
// not, or if those records would all have expired by now.
func Warning(st *leader.Stream) string {
	value, _ := st.Plan().JobRows(0).Get([]byte{rowkind.HistoryEvicted})
	r := codec.Reader{Rest: value}
	records, at, why := r.Uvarint(), r.Uvarint(), cause(r.BigEndian(1))
	if r.Failed {
		return ""
	}
	last := time.Unix(0, int64(at)).UTC()
	if age := st.Config().MaxAge; age > 0 && st.Group.Wall().Sub(last) > age {
		return ""
	}
	problem, remedy := why.problemAndRemedy()
	return fmt.Sprintf("The oldest records are removed early to leave space for jobs, because %s (%d so far, last at %s). "+
		"Their job IDs stay taken. To keep the records, %s.",
		problem, records, last.Format(time.RFC3339), remedy)
}

// evictOp is one step of a Request.
type evictOp struct {
	plan.OpBase
	evictor *Evictor
	request *Request
	until   int64

	// Results of Plan.
	victims []*victim
	more    bool // the step reached its limit
}

// Plan implements plan.Op.
func (o *evictOp) Plan(*plan.Planner) (dependsOn uint64) {
	o.victims = nil
	excess, limit := -o.request.Size, uint64(shrinkStep)
	for _, id := range o.request.Streams {
		if st := o.evictor.find(id); st != nil {
			o.victims = append(o.victims, newVictim(st))
			excess += int64(st.Plan().State().Bytes)
			limit = min(limit, st.Plan().StepLimit(shrinkStep))
		}
	}
	o.more = shrink(o.victims, excess, o.request.Keep, limit)
	o.victims = slices.DeleteFunc(o.victims, func(x *victim) bool { return x.changed == 0 })
	for _, x := range o.victims {
		o.evictor.recordEviction(x.planned, x.changed, o.cause())
		dependsOn = max(dependsOn, x.planned.Rests())
	}
	return dependsOn
}

func (o *evictOp) cause() cause {
	if o.request.Disk {
		return causeDisk
	}
	return causeQuota
}

// Done implements plan.Op.
func (o *evictOp) Done(*plan.Planner) {
	for _, x := range o.victims {
		o.evictor.logEviction(x.stream, x.changed, o.cause())
	}
	if o.more && o.evictor.group.Clock.Now() < o.until {
		o.evictor.group.Yield(&evictOp{evictor: o.evictor, request: o.request, until: o.until})
	}
}

// Fail implements plan.Op. The Watcher asks again.
func (*evictOp) Fail(bool) {}
