package migrate

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// prepare leaves the stream on the target without consumers and with an open import, and returns its last sequence.
func (r *run) prepare(ctx context.Context, s *stream) (uint64, error) {
	var err error
	switch {
	case s.earlier != nil && r.Restart:
		_, err = call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbStreamDelete, s.name), nil)
		if err == nil || natsclient.HasCode(err, jsapi.CodeStreamNotFound) {
			err = r.create(ctx, s)
		}
	case s.earlier != nil:
		err = r.deleteConsumers(ctx, s)
	case !s.exists:
		err = r.create(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	state, err := r.step(ctx, s, jsapi.ImportRequest{})
	return state.LastSeq, err
}

// step sends one request of a stream's import.
func (r *run) step(ctx context.Context, s *stream, req jsapi.ImportRequest) (jsapi.ImportState, error) {
	req.Source = s.source
	reply, err := call[jsapi.ImportResponse](ctx, r.to, r.to.subject(jsapi.VerbStreamImport, s.name), req)
	if reply.Import == nil {
		return jsapi.ImportState{}, err
	}
	return *reply.Import, err
}

func (r *run) create(ctx context.Context, s *stream) error {
	for wanted := s.config.Replicas; ; s.config.Replicas-- {
		_, err := call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbStreamCreate, s.name), s.config)
		tooMany := natsclient.HasCode(err, jsapi.CodeStreamReplicasNotSupported) ||
			natsclient.HasCode(err, jsapi.CodeClusterNoPeers)
		if tooMany && s.config.Replicas > 1 {
			continue
		}
		if err == nil && s.config.Replicas < wanted {
			r.say("%s: num_replicas is %d instead of %d, because the target has no more voters",
				s.name, s.config.Replicas, wanted)
		}
		return err
	}
}

// copyMessages copies what the source had when it was inspected and the target lacks.
func (r *run) copyMessages(ctx context.Context, s *stream) error {
	after, err := r.prepare(ctx, s)
	if err != nil {
		return err
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err != nil {
		return err
	}
	w := &writer{to: r.to, subject: r.to.subject(jsapi.VerbStreamImport, s.name), source: s.source, after: after}
	get := func(ctx context.Context, seq uint64) (*jsapi.StoredMsg, error) {
		return r.from.next(ctx, s.name, jsapi.MsgGetRequest{Seq: seq})
	}
	p := progress{stream: s, had: target.info.State.Msgs, began: time.Now()}
	for m, err := range read(ctx, get, after, &s.state) {
		if err == nil {
			err = w.add(ctx, m)
		}
		if err != nil {
			return s.explain(err)
		}
		r.copied++
		p.count(r.stderr)
	}
	if err := w.flush(ctx); err != nil {
		return s.explain(err)
	}
	if w.after < s.state.LastSeq {
		_, err = r.step(ctx, s, jsapi.ImportRequest{After: w.after, LastSeq: s.state.LastSeq, LastTime: s.state.LastTime})
	}
	return err
}

// explain adds the remedy to the error of a limit.
func (s *stream) explain(err error) error {
	switch {
	case !natsclient.HasCode(err, jsapi.CodeStreamStoreFailed):
		return err
	case s.earlier != nil:
		return fmt.Errorf("%w; use --restart if the source has changed, or else raise the limit on the target", err)
	}
	return fmt.Errorf("%w; raise the limit on the target", err)
}

// finish creates the consumers and opens the stream to clients.
func (r *run) finish(ctx context.Context, s *stream) error {
	var summaries []string
	for _, c := range s.consumers {
		summary, err := r.copyConsumer(ctx, s, c)
		if err != nil {
			return err
		}
		summaries = append(summaries, summary)
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err == nil && s.sealed && !target.info.Config.Sealed {
		target.info.Config.Sealed = true
		_, err = call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbStreamUpdate, s.name), target.info.Config)
	}
	if err == nil {
		_, err = r.step(ctx, s, jsapi.ImportRequest{Done: true})
	}
	if err != nil {
		return err
	}
	state := &target.info.State
	r.say("%s: imported %s, last sequence %d", s.name, natsclient.Count(state.Msgs, "message"), state.LastSeq)
	for _, summary := range summaries {
		r.say("  %s", summary)
	}
	return nil
}
