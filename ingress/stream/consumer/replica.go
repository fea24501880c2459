package consumer

import (
	"cmp"
	"math"
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/stream/deliver"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// A Replica is one stream in the store of a node that need not lead it. Its methods may run on any goroutine.
type Replica struct {
	Store  plan.Store
	ID     record.StreamID
	Config *jsapi.StreamConfig
	State  record.StreamState
	// DescribeJobs is Jobs.Describe for a consumer of a job queue.
	DescribeJobs func(r *Replica, id record.ConsumerID, out *jsapi.ConsumerInfo) error
}

// Count returns the number of consumers that lists show.
func (r *Replica) Count() (n int, err error) {
	var bad error
	err = r.Store.Consumers(r.ID, func(found record.StoredConsumer) bool {
		var d *plan.ConsumerDescription
		d, bad = plan.ParseConsumerDescription(found.Description)
		if bad == nil && !d.Config.Direct {
			n++
		}
		return bad == nil
	})
	return n, cmp.Or(err, bad)
}

// Infos returns the consumers whose positions are replicated. It counts no messages, so NumPending is 0 except in a job
// queue.
func (r *Replica) Infos(cancel <-chan struct{}) (infos []jsapi.ConsumerInfo, err error) {
	rows, err := ReadRows(r.Store, r.ID, math.MaxInt)
	rows = slices.DeleteFunc(rows, func(row Row) bool {
		return row.d == nil || row.d.Config.Direct || deliver.ConfigOf(row.d.Config).Volatile
	})
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	err = plan.Inspect(r.Store, r.ID, r.State, cancel, func(s *plan.Stream) {
		for i := range rows {
			infos = append(infos, rows[i].infoWith(s, 0))
			infos[i].Stream = r.Config.Name
		}
	})
	for i := 0; i < len(infos) && err == nil && r.Config.IsJobQueue(); i++ {
		err = r.DescribeJobs(r, rows[i].id, &infos[i])
	}
	return infos, err
}
