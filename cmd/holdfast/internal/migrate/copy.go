package migrate

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// prepare leaves the stream on the target without consumers and with an open import, and returns its last sequence.
func (r *run) prepare(ctx context.Context, s *stream) (uint64, error) {
	var err error
	switch {
	case s.earlier != nil && r.Restart:
		_, err = call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbStreamDelete, s.name), nil)
		if err == nil || jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
			err = r.create(ctx, withoutOrigins(s.config))
		}
	case s.earlier != nil:
		err = r.deleteConsumers(ctx, s)
	case !s.exists:
		err = r.create(ctx, withoutOrigins(s.config))
	}
	if err == nil {
		err = r.createDeadLetters(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	state, err := r.step(ctx, s, jsapi.ImportRequest{})
	if err != nil && strings.Contains(err.Error(), "a job queue or dead-letter stream accepts no import") { // release 0.2.0
		err = fmt.Errorf("%w; upgrade every node of the target", err)
	}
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

// create creates a stream, and lowers the replicas of cfg if the target has too few voters.
func (r *run) create(ctx context.Context, cfg *jsapi.StreamConfig) error {
	for wanted := cfg.Replicas; ; cfg.Replicas-- {
		_, err := call[jsapi.Response](ctx, r.to, r.to.subject(jsapi.VerbStreamCreate, cfg.Name), cfg)
		tooMany := jsapi.IsCode(err, jsapi.CodeStreamReplicasNotSupported) ||
			jsapi.IsCode(err, jsapi.CodeClusterNoPeers)
		if tooMany && cfg.Replicas > 1 {
			continue
		}
		if err == nil && cfg.Replicas < wanted {
			r.say("%s: num_replicas is %d instead of %d, because the target has no more voters",
				cfg.Name, cfg.Replicas, wanted)
		}
		return err
	}
}

// checkSubject rejects a message whose subject the source's JSON has changed, by replacing bytes that are not UTF-8.
func (r *run) checkSubject(ctx context.Context, s *stream, m *jsapi.StoredMsg) error {
	if !strings.ContainsRune(m.Subject, utf8.RuneError) {
		return nil
	}
	same, err := r.from.getter(s.name, m.Subject)(ctx, m.Sequence)
	stillStored := same != nil && same.Sequence == m.Sequence
	if err != nil || stillStored {
		return err
	}
	return fmt.Errorf("the subject of message %d is not valid UTF-8, so the source reports it as %+.200q; "+
		"publish the message again on a valid subject and delete it, or --exclude the stream", m.Sequence, m.Subject)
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
	p := progress{stream: s, had: target.info.State.Msgs, began: time.Now()}
	for m, err := range read(ctx, r.from.getter(s.name, ">"), after, &s.state) {
		if err == nil {
			err = r.checkSubject(ctx, s, m)
		}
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
	case s.config.IsJobQueue() && jsapi.IsCode(err, jsapi.CodeBadRequest),
		s.config.IsJobQueue() && jsapi.IsCode(err, jsapi.CodeStreamHeaderExceedsMaximum):
		return fmt.Errorf("%w; replace or delete such messages on the source", err)
	case !jsapi.IsCode(err, jsapi.CodeStreamStoreFailed):
		return err
	case s.earlier != nil:
		return fmt.Errorf("%w; use --restart if the source has changed, or else raise the limit on the target", err)
	}
	return fmt.Errorf("%w; raise the limit on the target", err)
}

// finish opens the stream to clients.
func (r *run) finish(ctx context.Context, s *stream) error {
	target, err := r.to.streamInfo(ctx, s.name)
	if err == nil && (s.origins.attach(&target.info.Config) || (s.sealed && !target.info.Config.Sealed)) {
		target.info.Config.Sealed = target.info.Config.Sealed || s.sealed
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
	for _, summary := range s.summaries {
		r.say("  %s", summary)
	}
	return nil
}
