package console

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strconv"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	maxActionBytes = 2 * jsapi.MaxJobValue // a value grows by its escapes
	// maxSelection is the most messages in one action. The page splits larger selections.
	maxSelection = 256
	// indefinitely is the length of a pause without an end, which JetStream does not have.
	indefinitely = 100 * 365 * 24 * time.Hour
)

// action is the body of a POST.
type action struct {
	target
	// Seq is the message to cancel, the dead letter to redrive (0 for all), or the last message to purge. A purge thus
	// spares what was published after the operator saw the queue.
	Seq uint64 `json:"seq,string"`
	// Seqs is a selection in place of Seq. The action is applied to each in turn.
	Seqs []json.Number `json:"seqs"`
	// Filter limits a redrive to a subject.
	Filter string `json:"filter"`
	// Consumer is paused for Seconds, or with 0 until it is resumed.
	Consumer string `json:"consumer"`
	Seconds  uint32 `json:"seconds"`
	// Batch, of Tenant, is cancelled. A lift ends the hold of Tenant in Consumer.
	Batch  string `json:"batch"`
	Tenant string `json:"tenant"`
	// Limit is paused or resumed, or with LimitValue one of its values.
	Limit      string  `json:"limit"`
	LimitValue *string `json:"limit_value"`
	// Children makes the cancel of a job or a batch include the descendants.
	Children bool `json:"children"`
	// Result is that of a finished or skipped job. Replace changes the result of one that is done.
	Result  string `json:"result"`
	Replace bool   `json:"replace"`
	// Waits has the wait that a run ends for each job, as the page has seen it.
	Waits map[uint64]jsapi.JobWait `json:"waits"`
	// These five are options of a redrive. Relatives is true by default.
	Restart     bool  `json:"restart"`
	Force       bool  `json:"force"`
	RetryFailed bool  `json:"retry_failed"`
	Replay      bool  `json:"replay"`
	Relatives   *bool `json:"relatives"`
	// Forget is a step to run again. In a redrive, Job is then the job in the dead letter.
	Forget string `json:"forget"`
	Job    uint64 `json:"job,string"`
	// Value is sent as the Signal, as a message on the Topic, or as the answer to the Ask.
	Value     string `json:"value"`
	Signal    string `json:"signal"`
	Topic     string `json:"topic"`
	MessageID string `json:"message_id"`
	Ask       string `json:"ask"`
}

func (a *api) handleAction(r *http.Request) (any, error) {
	name := r.PathValue("action")
	var act action
	if err := readAction(r, &act); err != nil {
		return nil, err
	}
	calls, err := act.buildCalls(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), actionTimeout)
	defer cancel()
	if err := a.checkForget(ctx, name, &act); err != nil {
		return nil, err
	}
	var done outcome
	for i := 0; i < len(calls) && err == nil; i++ {
		err = a.performCall(ctx, act.target, calls[i], &done)
		if errors.Is(err, errAwaitsParent) {
			calls[i].awaitsParent = false
			calls, err = append(calls, calls[i]), nil
		}
		if len(act.Seqs) > 0 && concernsOneJob(name, err) {
			done.addSkipped(err.Error())
			err = nil
		}
	}
	a.logAction(r, name, act.target, err, zap.String("consumer", act.Consumer), zap.Uint64("seq", act.Seq),
		zap.Stringers("seqs", act.Seqs), zap.String("batch", act.Batch), zap.String("tenant", act.Tenant),
		zap.String("name", act.Forget+act.Signal+act.Topic+act.Ask+act.Limit), zap.Bool("restart", act.Restart),
		zap.Bool("force", act.Force), zap.Bool("children", act.Children), zap.Bool("retry_failed", act.RetryFailed))
	switch {
	case err == nil:
		return done, nil
	case done.Redriven > 0:
		return nil, fmt.Errorf("the redrive stopped after %d of the dead letters: %w", done.Redriven, err)
	case done.Changed > 0:
		return nil, fmt.Errorf("the action stopped after %d of the selection: %w", done.Changed, err)
	case statusOf(err) == http.StatusGatewayTimeout || jsapi.IsCode(err, jsapi.CodeClusterNotAvail):
		return nil, fmt.Errorf("%w; the action may still take effect, so check the queue before you repeat it", err)
	}
	return nil, err
}

// concernsOneJob reports whether an action on a selection can continue after err.
func concernsOneJob(name string, err error) bool {
	cancelFailed := name == "cancel" && jsapi.IsCode(err, jsapi.CodeStreamMsgDeleteFailed)
	wrongState := (name == "run" || name == "finish" || name == "skip") && jsapi.IsCode(err, jsapi.CodeBadRequest)
	return jsapi.IsCode(err, jsapi.CodeNoMessageFound) || jsapi.IsCode(err, jsapi.CodeSequenceNotFound) ||
		cancelFailed || wrongState
}

// apiCall is one call of the JetStream API.
type apiCall struct {
	name, subject string
	request       any
	// awaitsParent is set for a letter that a later letter of the selection may bring back, by retrying its map.
	awaitsParent bool
}

// errAwaitsParent means that a call must be repeated after the others.
var errAwaitsParent = errors.New("the parent has handled the failure")

// performCall makes a call, and adds its result to done.
func (a *api) performCall(ctx context.Context, t target, c apiCall, done *outcome) error {
	if request, ok := c.request.(jsapi.RedriveRequest); ok {
		reply, err := a.client(t.Account).Redrive(ctx, t.Stream, request)
		if c.awaitsParent && reply.SkippedFor.Handled > 0 {
			return errAwaitsParent
		}
		done.addRedrive(request.Seq, &reply)
		if err == nil && reply.SkippedFor.FailureTask > 0 {
			done.Undone = append(done.Undone, a.findUndone(ctx, t, &request)...)
		}
		return err
	}
	var reply callReply
	if err := a.client(t.Account).Call(ctx, c.subject, c.request, &reply); err != nil {
		return err
	}
	done.addReply(c, &reply)
	if request, ok := c.request.(jsapi.JobSignalRequest); ok && request.Ask != "" && !reply.Duplicate {
		done.Verdict = a.client(t.Account).AwaitVerdict(ctx, t.Stream, reply.Seq, request.Ask)
	}
	return nil
}

// buildCalls returns the calls of an action: one, or one for each message of its selection.
func (act *action) buildCalls(name string) ([]apiCall, error) {
	if act.Seqs == nil {
		subject, request, err := act.buildRequest(name)
		return []apiCall{{name: name, subject: subject, request: request}}, err
	}
	if act.Seq != 0 || len(act.Seqs) == 0 || len(act.Seqs) > maxSelection || name == "purge" || act.Consumer != "" {
		return nil, fail(http.StatusBadRequest,
			"seqs takes 1 to %d messages to redrive, cancel, run or finish, in place of seq", maxSelection)
	}
	calls := make([]apiCall, len(act.Seqs))
	for i, text := range act.Seqs {
		var err error
		one := *act
		one.Seq, err = strconv.ParseUint(text.String(), 10, 64)
		if err != nil || one.Seq == 0 {
			return nil, fail(http.StatusBadRequest, "%.32q in seqs is not a sequence", text)
		}
		calls[i].name = name
		calls[i].awaitsParent = act.RetryFailed
		calls[i].subject, calls[i].request, err = one.buildRequest(name)
		if err != nil {
			return nil, err
		}
	}
	return calls, nil
}

// readAction decodes the body of a POST, which has at most maxActionBytes.
func readAction(r *http.Request, act interface{ check() error }) error {
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind != "application/json" {
		return fail(http.StatusUnsupportedMediaType, "the Content-Type must be application/json")
	}
	dec := json.NewDecoder(io.LimitReader(r.Body, maxActionBytes))
	dec.DisallowUnknownFields()
	if err := dec.Decode(act); err != nil {
		return fail(http.StatusBadRequest, "the body must be an action of at most %d bytes: %v", maxActionBytes, err)
	}
	return act.check()
}

func (act *action) redriveRequest() jsapi.RedriveRequest {
	request := jsapi.RedriveRequest{
		Seq: act.Seq, Filter: act.Filter, Restart: act.Restart, Force: act.Force, RetryFailed: act.RetryFailed,
		Replay: act.Replay, Relatives: act.Relatives,
	}
	if act.Forget != "" {
		request.Forget = []string{act.Forget}
	}
	return request
}

func (act *action) finishRequest() jsapi.JobFinishRequest {
	return jsapi.JobFinishRequest{JobRef: jsapi.JobRef{Seq: act.Seq}, Result: []byte(act.Result), Replace: act.Replace}
}

func (act *action) signalRequest() (request jsapi.JobSignalRequest, err error) {
	request = jsapi.JobSignalRequest{Name: act.Signal, Topic: act.Topic, MessageID: act.MessageID, Value: []byte(act.Value)}
	request.Seq, request.Ask = act.Seq, act.Ask
	if !json.Valid(request.Value) {
		err = fail(http.StatusBadRequest, `the value is not JSON; a string needs its quotes, as in "yes"`)
	}
	return request, err
}

func (act *action) pauseRequest(name string) (request jsapi.PauseRequest) {
	if name == "pause" {
		request.PauseUntil = time.Now().Add(cmp.Or(time.Duration(act.Seconds)*time.Second, indefinitely))
	}
	return request
}

// checkFields rejects a field that an action needs and lacks, or does not take.
func (act *action) checkFields(name string) error {
	if (name == "cancel" || name == "purge") && (act.Seq == 0 || act.Seq+1 == 0) {
		return fail(http.StatusBadRequest, "%s needs the sequence of a message in seq", name)
	}
	if name == "reset" && act.Seq != 0 {
		return fail(http.StatusBadRequest, "a reset takes no sequence")
	}
	if name != "redrive" && act.Filter != "" {
		return fail(http.StatusBadRequest, "only a redrive takes a filter")
	}
	if act.Children && name != "cancel-job" && name != "cancel-batch" {
		return fail(http.StatusBadRequest, "only cancel-job and cancel-batch take children")
	}
	return nil
}

// buildRequest translates an action into a call of the JetStream API.
func (act *action) buildRequest(name string) (subject string, request any, err error) {
	on := func(verb jsapi.Verb) string { return verb.String() + "." + act.Stream }
	if err := act.checkFields(name); err != nil {
		return "", nil, err
	}
	job := jsapi.JobRef{Seq: act.Seq}
	switch name {
	case "redrive":
		return on(jsapi.VerbStreamRedrive), act.redriveRequest(), nil
	case "forget":
		return on(jsapi.VerbJobForget), jsapi.JobForgetRequest{JobRef: job, Step: act.Forget}, nil
	case "send":
		request, err := act.signalRequest()
		return on(jsapi.VerbJobSignal), request, err
	case "cancel":
		return on(jsapi.VerbStreamMsgDelete), jsapi.MsgDeleteRequest{Seq: act.Seq, NoErase: true}, nil
	case "cancel-job":
		return on(jsapi.VerbJobCancel), jsapi.JobCancelRequest{JobRef: job, Children: act.Children}, nil
	case "run":
		seen := act.Waits[act.Seq]
		return on(jsapi.VerbJobRun), jsapi.JobRunRequest{JobRef: job, Wait: seen.Name, Until: seen.Until}, nil
	case "finish":
		return on(jsapi.VerbJobFinish), act.finishRequest(), nil
	case "skip":
		return on(jsapi.VerbJobSkip), act.finishRequest(), nil
	case "cancel-batch":
		batch := jsapi.JobRef{Batch: act.Batch, Tenant: act.Tenant}
		return on(jsapi.VerbJobCancel), jsapi.JobCancelRequest{JobRef: batch, Children: act.Children}, nil
	case "purge":
		return on(jsapi.VerbStreamPurge), jsapi.PurgeRequest{Sequence: act.Seq + 1}, nil
	case "reset": // only a purge without a bound also forgets batches and removals
		return on(jsapi.VerbStreamPurge), jsapi.PurgeRequest{}, nil
	case "lift":
		changes := map[string]string{"service": act.Consumer, "lift_hold": act.Tenant}
		return on(jsapi.VerbJobConfigure), changes, checkName("consumer", act.Consumer)
	case "pause-tenant", "resume-tenant":
		patches := map[string]any{act.Tenant: map[string]bool{"paused": name == "pause-tenant"}}
		return on(jsapi.VerbJobConfigure), map[string]any{"tenants": patches}, nil
	case "pause-limit", "resume-limit":
		patch := map[string]any{"paused": name == "pause-limit"}
		return on(jsapi.VerbJobConfigure), jobclient.LimitChanges(act.Limit, act.LimitValue, patch), nil
	case "pause", "resume":
		return on(jsapi.VerbConsumerPause) + "." + act.Consumer, act.pauseRequest(name), checkName("consumer", act.Consumer)
	}
	return "", nil, fail(http.StatusNotFound, "there is no action %.32q", name)
}
