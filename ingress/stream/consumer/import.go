package consumer

import (
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Import creates a consumer for the open import from source, and answers the call.
func (st *Set) Import(ac *api.Call, source string, c *jsapi.ImportConsumer) {
	req := &jsapi.CreateConsumerRequest{Stream: st.Row.Name, Config: c.Config, Action: jsapi.ActionCreate}
	as := jsapi.Request{Verb: jsapi.VerbConsumerCreate, Stream: st.Row.Name, Consumer: c.Config.Name}
	if bad := jsapi.CheckConsumerRequest(as, req); bad != nil {
		ac.Error(bad)
		return
	}
	start := &record.ConsumerState{Next: c.NextSeq, SkipTo: c.LastValuesTo}
	op := &createConsumerOp{set: st, ac: ac, req: req, created: st.scheduler.Wall(), found: start, source: source}
	st.SubmitCall(op, ac)
}

// Empty reports whether the stream has no consumer, neither planned nor applied.
func (st *Set) Empty() bool { return len(st.consumers) == 0 }

// checkImport admits only the import's own consumers while it is open, and none of them at another time.
func (o *createConsumerOp) checkImport() *jsapi.Error {
	state, s := o.set.Target.Import, o.set.Plan()
	switch {
	case o.source == "" && state.Open():
		return jsapi.ErrImporting()
	case o.source == "":
	case !state.Open() || state.Source != o.source:
		return jsapi.WithText(jsapi.CodeBadRequest, "the stream has no open import from this source")
	case s.State().LastSeq != s.Applied().LastSeq:
		return jsapi.NewError(jsapi.CodeStreamTooManyRequests)
	case o.found.SkipTo > s.Applied().LastSeq: // it would skip later publishes
		return jsapi.WithText(jsapi.CodeBadRequest, "last_values_to is above the last sequence; import the messages first")
	}
	return nil
}

// checkIndexed makes an import repeat its request until the job counts of the reply are complete, because it verifies them.
func (o *createConsumerOp) checkIndexed() *jsapi.Error {
	if o.source == "" || o.consumer.jobs == nil {
		return nil
	}
	if o.consumer.jobs.Indexing() {
		return jsapi.WithText(jsapi.CodeStreamTooManyRequests, "its jobs are still being indexed; retry, or raise --timeout")
	}
	return nil
}
