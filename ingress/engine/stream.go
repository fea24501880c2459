package engine

import (
	"sync/atomic"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/engine/unload"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/deadletter"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/history"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue/saved"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/lineage"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/ingress/stream/consumer"
	"github.com/holdfast-mq/holdfast/ingress/stream/handover"
	"github.com/holdfast-mq/holdfast/ingress/stream/leader"
	"github.com/holdfast-mq/holdfast/ingress/stream/maintenance"
	"github.com/holdfast-mq/holdfast/ingress/stream/publish"
	"github.com/holdfast-mq/holdfast/ingress/stream/source"
	"github.com/holdfast-mq/holdfast/ingress/stream/staging"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// stream is a stream that an engine leads. It is loaded at its first use and may be unloaded when idle. An unloaded
// stream keeps only its directory row, subscriptions and timers.
type stream struct {
	leader.Stream

	e                *Engine
	name             string // a copy of Row.Name that other goroutines may read
	account          *accounts.Account
	subs             []subscription
	busy             bool     // a step of creation, update or deletion is under way
	restoring        bool     // its archive is not stored yet, so it must not be loaded
	deletedConsumers []string // of the consumers, when it was deleted
	// deleting are the delete calls that wait for the end of the deletion, and deletingBytes is their share of the
	// group's budget.
	deleting      []*request.Call
	deletingBytes int

	// subscribed is set from subscribe until the deletion of the stream begins.
	subscribed atomic.Bool
	// rejectedEarly counts the publishes that countRejectedEarly has not reported to the engine yet.
	rejectedEarly atomic.Int64

	// gate, if set, orders its publishes behind those of the previous leader. Like arrival, it never changes.
	gate    *handover.Gate
	arrival *arrival // nil unless it has moved here in this term
	// frozen prevents a load while the stream moves away. replacement is the stream that took its place; see departure.
	frozen      bool
	replacement *stream
	quarantined string // why it must not be loaded in this term, or ""

	batches *staging.Stream // see openBatches
	ignored *ignoredHeaders // nil until a publish has one
	unacked int             // publishes in flight that get no PubAck; see deferBehindUnacked

	loaded   bool
	deferred bool     // a load was put off for lack of time, which happens once per load
	loading  *loading // nil unless a load is in progress
	usage    unload.Usage
	report   *storedReport // nil while it is loaded, and until a report asks for it
	// applied is the last applied description. Target has the last planned one.
	applied    *plan.StreamDescription
	consumers  *consumer.Set // Engine.noConsumers until the description is loaded
	tasks      *maintenance.Tasks
	sources    *source.Set     // nil until the loaded stream has a mirror or sources
	queue      *jobqueue.Queue // nil unless it is a job queue whose description is loaded
	saved      *saved.Counter  // likewise, but also for a dead-letter stream
	publishErr *jsapi.Error    // the reply to every publish, if the stream accepts none
	purges     api.Slots       // the purges that are under way
	parts      *importParts    // see usePart
}

// useDescription makes later operations follow a description.
func (st *stream) useDescription(d *plan.StreamDescription) {
	st.Created, st.publishErr = d.Created, rejectPublishes(d.Config)
	st.FirstID = d.FirstID
	levels, _ := jsapi.StreamAckLevels(d.Config) // validated when the stream was created
	*st.Target = publish.Target{
		ID: st.Row.ID, Config: d.Config, Levels: levels, IDsExpired: d.IDsExpired, Import: d.Import,
		Domain: st.e.mgr.cfg.Domain, Floor: st.e.mgr.cfg.MinAck, Full: st.e.layout.full, Hear: st.consumers, Ages: st.tasks,
		Rollup: st.rollup,
		Acked:  st.e.latencies.noteAck,
		Needed: st.consumers.Needed,
		Quota:  st.e.mgr.Quota.Meter(&st.Row),

		MaxPayload:   st.account.MaxPayload,
		FeatureLevel: st.Group.Features.Current,
		Lineage:      lineage.Lineage{Created: d.Created, Rewind: d.Rewind},
	}
	st.Target.UseTransforms(st)
	if st.queue == nil {
		st.queue = st.e.jobQueues.Open(&st.Stream, st.consumers, st.account)
	}
	st.queue.Configure()
	st.batches.Configure(d.Config)
	if s := st.Plan(); s != nil {
		s.Skipped = d.Skipped
		s.SetTimerRule(st.Target.TimerRule(s))
		if st.isHistory() {
			history.Index(s, &st.Stream)
		} else if d.Config.DeadLetterFor() != "" {
			deadletter.Index(s)
		}
		if st.saved == nil && quota.HasSaved(d.Config) {
			st.saved = saved.Count(&st.Stream)
			st.queue.UseCounter(st.saved)
		}
	}
}

// servedSubjects returns the subjects to subscribe to. During an update the directory row holds both the old and the new
// ones, so the applied configuration decides.
func (st *stream) servedSubjects() []string {
	if st.Row.Phase == record.StreamLive && st.Row.Request != nil && st.loaded {
		return st.applied.Config.Subjects
	}
	return st.Row.Subjects
}

// notifyStored notifies the consumers and the background tasks of newly applied messages or a new first sequence.
func (st *stream) notifyStored(s *plan.Stream) {
	if !st.loaded {
		return
	}
	st.consumers.NotifyStored(s)
	st.sources.Changed()
	st.tasks.Watch(s)
	if s.TakeDead() {
		st.tasks.Sweep(plan.SweepCursor{})
	}
}

// reportSize reports the planned size of a stream to the ledger, for changes other than publishes.
func (st *stream) reportSize(s *plan.Stream) {
	m := st.e.mgr.Quota.Meter(&st.Row)
	switch {
	case !m.On():
	case st.Gone || s == nil:
		m.SetSaved(0, 0)
	default:
		m.SetSaved(s.State().Bytes, st.saved.Bytes())
	}
}

// lookup implements api.Lookup.
func (st *stream) lookup() (*plan.Stream, *jsapi.StreamConfig) {
	if st.Gone {
		return nil, nil
	}
	return st.Plan(), st.Config()
}

// purgeEnv returns the state that the stream's purges share.
func (st *stream) purgeEnv() api.PurgeEnv {
	return api.PurgeEnv{Find: st.lookup, Again: st.YieldReply, Hear: st.consumers, Slots: &st.purges}
}

// rollup implements publish.Target.Rollup.
func (st *stream) rollup(subject string, seq uint64, done func()) publish.Rollup { //nolint:ireturn // as Target requires
	if op := api.NewRollup(st.purgeEnv(), subject, seq, done); op != nil {
		return op
	}
	return nil
}

func (st *stream) view() *api.View {
	v := &api.View{
		Config: st.applied.Config, Created: st.Created, State: st.Plan().Applied(), Consumers: st.consumers.Count(),
		Domain: st.e.mgr.cfg.Domain, Version: st.e.mgr.cfg.Version, Cluster: st.e.mgr.Rules.Cluster(st.e.group),
	}
	v.Origins = st.sources
	return v
}
