package consumer

import (
	"cmp"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/deliver"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Load reads the consumers from the store.
func (st *Set) Load() error {
	e := st.e
	st.seenLast = st.Plan().Applied().LastSeq
	type row struct {
		id    record.ConsumerID
		d     *plan.ConsumerDescription
		state record.ConsumerState
	}
	var rows []row
	var bad error
	err := e.Store.Consumers(st.Row.ID, func(id record.ConsumerID, b []byte, state record.ConsumerState) bool {
		d, err := plan.ParseConsumerDescription(b)
		if err != nil {
			bad = err
			return false
		}
		rows = append(rows, row{id, d, state})
		return true
	})
	if err == nil {
		err = bad
	}
	if err != nil {
		return err
	}
	// In the order of their cursors, one count goes on where the one before ended.
	slices.SortFunc(rows, func(a, b row) int { return cmp.Compare(a.state.Next, b.state.Next) })
	for _, r := range rows {
		from := &deliver.Loaded{Cursor: r.state, Now: e.Term.Now()}
		unacked := 0
		err := e.Store.Pendings(st.Row.ID, r.id, func(p record.Pending) bool {
			from.Pending = append(from.Pending, p)
			if p.Kind == record.PendingAck {
				unacked++
			}
			return true
		})
		if err != nil {
			return err
		}
		c := st.newConsumer(r.id, r.d, from)
		c.shown, c.inherited = c.cfg, unacked
		c.extendWindow(e)
		c.watchInactive(e)
		c.after(e, nil)
	}
	return nil
}

// newConsumer makes a consumer and puts it into its stream.
func (st *Set) newConsumer(id record.ConsumerID, d *plan.ConsumerDescription, from *deliver.Loaded) *consumer {
	c := &consumer{
		st: st, id: id, cfg: d.Config, nameless: d.Nameless, created: d.Created, first: st.Plan().Applied().FirstSeq,
	}
	c.m = deliver.New(c.config(), source{c}, st.interest, from)
	c.skipTo, c.finder.Wake = from.Cursor.SkipTo, func(error) { c.enqueue(st.e) }
	c.finder.Filter(c.cfg.Filters(), c.skipTo)
	st.consumers[d.Config.Name] = c
	st.match.add(c)
	c.recount(st.e)
	return c
}
