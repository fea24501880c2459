package migrate

import (
	"context"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// prepareTarget leaves the stream on the target without consumers and with an open import, and returns its last sequence.
func (r *run) prepareTarget(ctx context.Context, s *stream) (uint64, error) {
	var err error
	switch {
	case s.earlier != nil && r.Restart:
		_, err = callAPI[jsapi.Response](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamDelete, s.name), nil)
		if err == nil || jsapi.IsCode(err, jsapi.CodeStreamNotFound) {
			err = r.createStream(ctx, withoutOrigins(s.config))
		}
	case s.earlier != nil:
		err = r.deleteConsumers(ctx, s)
	case !s.exists:
		err = r.createStream(ctx, withoutOrigins(s.config))
	}
	if err == nil {
		err = r.createDeadLetters(ctx, s)
	}
	if err != nil {
		return 0, err
	}
	state, err := r.sendImportRequest(ctx, s, jsapi.ImportRequest{})
	return state.LastSeq, err
}

// sendImportRequest sends one request of a stream's import.
func (r *run) sendImportRequest(ctx context.Context, s *stream, req jsapi.ImportRequest) (jsapi.ImportState, error) {
	req.Source = s.source
	reply, err := callAPI[jsapi.ImportResponse](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamImport, s.name), req)
	if reply.Import == nil {
		return jsapi.ImportState{}, err
	}
	return *reply.Import, err
}

// createStream creates a stream, and lowers the replicas of cfg if the target has too few voters.
func (r *run) createStream(ctx context.Context, cfg *jsapi.StreamConfig) error {
	for wanted := cfg.Replicas; ; cfg.Replicas-- {
		_, err := callAPI[jsapi.Response](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamCreate, cfg.Name), cfg)
		tooMany := jsapi.IsCode(err, jsapi.CodeStreamReplicasNotSupported) ||
			jsapi.IsCode(err, jsapi.CodeClusterNoPeers)
		if tooMany && cfg.Replicas > 1 {
			continue
		}
		if err == nil && cfg.Replicas < wanted {
			r.printLine("%s: num_replicas is %d instead of %d, because the target has no more voters",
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
	same, err := r.from.messageGetter(s.name, m.Subject)(ctx, m.Sequence)
	stillStored := same != nil && same.Sequence == m.Sequence
	if err != nil || stillStored {
		return err
	}
	return fmt.Errorf("the subject of message %d is not valid UTF-8, so the source reports it as %+.200q; "+
		"publish the message again on a valid subject and delete it, or --exclude the stream", m.Sequence, m.Subject)
}

// copyMessages copies the messages that the source had at its inspection and that the target lacks.
func (r *run) copyMessages(ctx context.Context, s *stream) error {
	after, err := r.prepareTarget(ctx, s)
	if err != nil {
		return err
	}
	target, err := r.to.streamInfo(ctx, s.name)
	if err != nil {
		return err
	}
	w := &writer{to: r.to, subject: r.to.apiSubject(jsapi.VerbStreamImport, s.name), source: s.source, after: after}
	p := progress{stream: s, had: target.info.State.Msgs, began: time.Now()}
	for m, err := range readMessages(ctx, r.from.messageGetter(s.name, ">"), after, &s.state) {
		if err == nil {
			err = r.checkSubject(ctx, s, m)
		}
		if err == nil {
			err = w.addMessage(ctx, m)
		}
		if err != nil {
			return s.explainLimitError(err)
		}
		r.copied++
		p.countMessage(r.stderr)
	}
	if err := w.flushBatch(ctx); err != nil {
		return s.explainLimitError(err)
	}
	if w.after < s.state.LastSeq {
		end := jsapi.ImportRequest{After: w.after, LastSeq: s.state.LastSeq, LastTime: s.state.LastTime}
		_, err = r.sendImportRequest(ctx, s, end)
	}
	return err
}

// explainLimitError adds the remedy to the error of a limit.
func (s *stream) explainLimitError(err error) error {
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

// finishImport opens the stream to clients.
func (r *run) finishImport(ctx context.Context, s *stream) error {
	target, err := r.to.streamInfo(ctx, s.name)
	if err == nil && (s.origins.restoreInto(&target.info.Config) || (s.sealed && !target.info.Config.Sealed)) {
		target.info.Config.Sealed = target.info.Config.Sealed || s.sealed
		_, err = callAPI[jsapi.Response](ctx, r.to, r.to.apiSubject(jsapi.VerbStreamUpdate, s.name), target.info.Config)
	}
	if err == nil {
		_, err = r.sendImportRequest(ctx, s, jsapi.ImportRequest{Done: true})
	}
	if err != nil {
		return err
	}
	state := &target.info.State
	r.printLine("%s: imported %s, last sequence %d", s.name, natsclient.Count(state.Msgs, "message"), state.LastSeq)
	for _, summary := range s.summaries {
		r.printLine("  %s", summary)
	}
	return nil
}
