package consumer

import (
	"cmp"
	"errors"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Row is a consumer as the store holds it.
type Row struct {
	id      record.ConsumerID
	d       *plan.ConsumerDescription
	state   record.ConsumerState
	pending []record.Pending
}

// ErrTooManyRows is returned by ReadRows when its budget is spent.
var ErrTooManyRows = errors.New("too many consumer rows for one step")

// descriptionCost is how many pending rows take as long to load as one consumer.
const descriptionCost = 64

// ReadRows reads the consumers of a stream, within a budget of pending rows. It may run on any goroutine: the rows do
// not change before the stream is loaded.
func ReadRows(store plan.Store, stream record.StreamID, budget int) ([]Row, error) {
	var rows []Row
	var bad error
	err := store.Consumers(stream, func(found record.StoredConsumer) bool {
		row := Row{id: found.ID, state: found.State}
		row.d, bad = plan.ParseConsumerDescription(found.Description)
		rows = append(rows, row)
		budget -= descriptionCost
		return bad == nil && budget >= 0
	})
	if err == nil && bad != nil {
		err = &plan.RowError{Stream: stream, Err: bad}
	}
	for i := 0; i < len(rows) && err == nil && budget >= 0; i++ {
		r := &rows[i]
		err = store.Pendings(stream, r.id, 0, func(p record.Pending) bool {
			r.pending = append(r.pending, p)
			budget--
			return budget >= 0
		})
	}
	if err == nil && budget < 0 {
		err = ErrTooManyRows
	}
	// In the order of their cursors, each count of pending messages can reuse the previous one.
	slices.SortFunc(rows, func(a, b Row) int { return cmp.Compare(a.state.Next, b.state.Next) })
	return rows, err
}

// Load starts the consumers of rows until the engine's time is up, and returns the rest.
func (st *Set) Load(rows []Row) (rest []Row) {
	e := st.scheduler
	st.notifiedTo = st.Plan().Applied().LastSeq
	for len(rows) > 0 {
		r := &rows[0]
		from := &deliver.Loaded{Cursor: r.state, Pending: r.pending, Now: e.Term.Now(), Resumed: true}
		c := st.newConsumer(r.id, r.d, from)
		c.appliedCfg = c.cfg
		for i := range r.pending {
			if r.pending[i].Kind == record.PendingAck {
				c.inherited++
			}
		}
		if c.jobs != nil {
			c.inherited = c.jobs.Running()
		}
		c.extendWindow(e)
		c.watchInactive(e)
		c.afterCall(e, nil)
		rows = rows[1:]
		if e.Overtime() {
			break
		}
	}
	return rows
}

// newConsumer makes a consumer and puts it into its stream.
func (st *Set) newConsumer(id record.ConsumerID, d *plan.ConsumerDescription, from *deliver.Loaded) *consumer {
	c := &consumer{
		set: st, id: id, cfg: d.Config, nameless: d.Nameless, created: d.Created, firstSeq: st.Plan().Applied().FirstSeq,
	}
	c.machine = deliver.New(c.config(), source{c}, st.interest, from)
	c.machine.SetOutlet(c)
	c.machine.SetOutages(st)
	c.skipTo = from.Cursor.SkipTo
	c.finder.Wake = func(error) { c.enqueue(st.scheduler) }
	c.finder.Filter(c.cfg.Filters(), c.skipTo)
	st.consumers[d.Config.Name] = c
	st.byID[id] = c
	st.byName = nil
	st.match.add(c)
	if st.isJobQueue() {
		c.jobs = st.NewJobs(Handle{c})
		if from.Resumed {
			c.jobs.Load()
		} else {
			c.jobs.Create()
		}
	}
	st.Plan().SetFanout(st.match.fanout())
	c.recount(st.scheduler)
	c.watchSubscribers()
	return c
}
