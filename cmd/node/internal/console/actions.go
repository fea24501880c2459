package console

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"mime"
	"net/http"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	maxActionBytes = 16 << 10
	// indefinitely is the length of a pause without an end, which JetStream does not have.
	indefinitely = 100 * 365 * 24 * time.Hour
)

// action is the body of a POST.
type action struct {
	target
	// Seq is the message to cancel, the dead letter to redrive (0 for all), or the last message to purge. A purge thus
	// spares what was published after the operator saw the queue.
	Seq uint64 `json:"seq,string"`
	// Filter limits a redrive to a subject.
	Filter string `json:"filter"`
	// Consumer is paused for Seconds, or with 0 until it is resumed.
	Consumer string `json:"consumer"`
	Seconds  uint32 `json:"seconds"`
}

// outcome has the counts of a purge or a redrive.
type outcome struct {
	Purged   uint64 `json:"purged"`
	Redriven uint64 `json:"redriven"`
	Skipped  uint64 `json:"skipped"`
}

func (a *api) act(r *http.Request) (any, error) {
	name := r.PathValue("action")
	act, err := readAction(r)
	if err != nil {
		return nil, err
	}
	subject, request, err := act.request(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	var done outcome
	err = a.call(ctx, act.Account, subject, request, &done)
	a.log.Info("console action", zap.String("action", name), zap.String("account", act.Account),
		zap.String("stream", act.Stream), zap.String("consumer", act.Consumer), zap.Uint64("seq", act.Seq),
		zap.String("client", r.RemoteAddr), zap.Error(err))
	switch {
	case err == nil:
		return done, nil
	case done.Redriven > 0:
		return nil, fmt.Errorf("the redrive stopped after %d of the dead letters: %w", done.Redriven, err)
	case statusOf(err) == http.StatusGatewayTimeout || hasCode(err, jsapi.CodeClusterNotAvail):
		return nil, fmt.Errorf("%w; the action may still take effect, so check the queue before you repeat it", err)
	}
	return nil, err
}

func readAction(r *http.Request) (*action, error) {
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
		return nil, fail(http.StatusUnsupportedMediaType, "the Content-Type must be application/json")
	}
	var act action
	dec := json.NewDecoder(io.LimitReader(r.Body, maxActionBytes))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&act); err != nil {
		return nil, fail(http.StatusBadRequest, "the body must be an action of at most %d bytes: %v", maxActionBytes, err)
	}
	return &act, act.check()
}

// request translates an action into a call of the JetStream API.
func (act *action) request(name string) (subject string, request any, err error) {
	on := func(verb jsapi.Verb) string { return verb.String() + "." + act.Stream }
	if (name == "cancel" || name == "purge") && (act.Seq == 0 || act.Seq+1 == 0) {
		return "", nil, fail(http.StatusBadRequest, "%s needs the sequence of a message in seq", name)
	}
	if name != "redrive" && act.Filter != "" {
		return "", nil, fail(http.StatusBadRequest, "only a redrive takes a filter")
	}
	switch name {
	case "redrive":
		return on(jsapi.VerbStreamRedrive), jsapi.RedriveRequest{Seq: act.Seq, Filter: act.Filter}, nil
	case "cancel":
		return on(jsapi.VerbStreamMsgDelete), jsapi.MsgDeleteRequest{Seq: act.Seq, NoErase: true}, nil
	case "purge":
		return on(jsapi.VerbStreamPurge), jsapi.PurgeRequest{Sequence: act.Seq + 1}, nil
	case "pause", "resume":
		var pause jsapi.PauseRequest
		if name == "pause" {
			pause.PauseUntil = time.Now().Add(cmp.Or(time.Duration(act.Seconds)*time.Second, indefinitely))
		}
		return on(jsapi.VerbConsumerPause) + "." + act.Consumer, pause, checkName("consumer", act.Consumer)
	}
	return "", nil, fail(http.StatusNotFound, "there is no action %.32q", name)
}
