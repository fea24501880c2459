package consumer

import (
	"math"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Probe reads the counts of one loaded consumer, possibly in a later turn than the one that returned it.
type Probe struct {
	c      *consumer
	synced bool
}

// Probes returns a Probe for each consumer that lists show.
func (st *Set) Probes() []Probe {
	probes := make([]Probe, 0, len(st.consumers))
	for _, c := range st.consumers {
		if c.appliedCfg != nil && !c.appliedCfg.Direct {
			probes = append(probes, Probe{c: c})
		}
	}
	return probes
}

// Gone reports whether the consumer or its stream is being deleted. Read must not be called then.
func (p *Probe) Gone() bool {
	return p.c.set.Gone || (!p.c.unloaded && (p.c.gone || p.c.set.Plan() == nil))
}

// Read returns the consumer's info, without cluster and dynamic metadata. While counting is true, NumPending is 0.
func (p *Probe) Read(now int64) (info jsapi.ConsumerInfo, counting bool) {
	c := p.c
	if !p.synced && !c.unloaded { // only once, because it can start another count
		p.synced = true
		c.syncMachine(c.set.scheduler)
	}
	in := c.machine.Info(now)
	counting = c.machine.Counting() || c.purges > 0
	if counting {
		in.NumPending = 0
	}
	info = summarize(&in)
	info.Stream, info.Name = c.set.Row.Name, c.cfg.Name
	info.Created = c.created
	info.Config = c.publicConfig()
	info.PushBound = c.subscribed()
	if c.jobs != nil {
		c.jobs.Describe(&info)
	}
	return info, counting
}

// Unheld counts the consumer's unacknowledged messages that no worker holds. A job queue has none: it counts such jobs
// as ready or delayed.
func (p *Probe) Unheld() deliver.Unheld {
	if p.c.jobs != nil {
		return deliver.Unheld{}
	}
	return p.c.machine.Unheld()
}

// Stored is a consumer of a stream that is not loaded.
type Stored struct {
	Info    jsapi.ConsumerInfo
	pending []record.Pending
}

// Unheld is Probe.Unheld. No timer runs for a stream that is not loaded, so the result depends on the time.
func (s *Stored) Unheld(now int64) (u deliver.Unheld) {
	for i := range s.pending {
		switch p := &s.pending[i]; {
		case p.Kind != record.PendingAck && p.Kind != record.PendingNak:
		case p.Due <= now:
			u.Due++
		case p.Kind == record.PendingNak:
			u.Delayed++
		}
	}
	return u
}

func summarize(in *deliver.Info) jsapi.ConsumerInfo {
	return jsapi.ConsumerInfo{
		Delivered:     Sequence(in.State.DeliveredConsumer, in.State.DeliveredStream, in.State.DeliveredTime),
		AckFloor:      Sequence(in.State.AckFloorConsumer, in.State.AckFloorStream, in.State.AckTime),
		NumAckPending: in.NumAckPending, NumRedelivered: in.NumRedelivered, NumWaiting: in.NumWaiting,
		NumPending: in.NumPending,
	}
}

// StoredInfos returns what Probe.Read would for the consumers of a stream that is not loaded, except for the stream's
// name and the counts of jobs. It may run on any goroutine.
func StoredInfos(
	store plan.Store, id record.StreamID, state record.StreamState, cancel <-chan struct{},
) (infos []Stored, err error) {
	rows, err := ReadRows(store, id, math.MaxInt)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	err = plan.Inspect(store, id, state, cancel, func(s *plan.Stream) {
		for i := range rows {
			if !rows[i].d.Config.Direct {
				infos = append(infos, Stored{rows[i].info(s), rows[i].pending})
			}
		}
	})
	return infos, err
}

func (r *Row) info(s *plan.Stream) jsapi.ConsumerInfo {
	next, skipTo := max(r.state.Next, 1), r.state.SkipTo
	filters := r.d.Config.Filters()
	return r.infoWith(s, s.AppliedCountLasts(next, skipTo, filters)+s.AppliedCount(max(next, skipTo+1), filters))
}

func (r *Row) infoWith(s *plan.Stream, numPending uint64) jsapi.ConsumerInfo {
	cfg := r.d.Config
	from := &deliver.Loaded{Cursor: r.state, Pending: r.pending, Resumed: true, NumPending: numPending}
	in := deliver.New(deliver.ConfigOf(cfg), storedSource{s}, nil, from).Info(0)
	info := summarize(&in)
	info.Name, info.Created = cfg.Name, r.d.Created
	info.Config = (&consumer{appliedCfg: cfg, nameless: r.d.Nameless}).publicConfig()
	return info
}

// storedSource is the stream of a consumer that is only inspected, and delivers nothing.
type storedSource struct{ s *plan.Stream }

// Next implements deliver.Source.
func (s storedSource) Next(uint64, []string) (*record.Message, uint64) { return nil, s.Last() + 1 }

// Message implements deliver.Source.
func (s storedSource) Message(seq uint64) (*record.Message, bool) {
	m := s.s.Get(seq)
	return m, m != nil
}

// LastOf implements deliver.Source.
func (s storedSource) LastOf(subject string, upTo uint64) (uint64, bool) {
	return s.s.AppliedLastOf(subject, upTo)
}

// First implements deliver.Source.
func (s storedSource) First() uint64 { return s.s.Applied().FirstSeq }

// Last implements deliver.Source.
func (s storedSource) Last() uint64 { return s.s.Applied().LastSeq }
