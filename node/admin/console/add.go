package console

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"
	"unicode"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/jobclient"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/ports"
)

// newJob is the body of POST add. The queue validates the options, as it does for any publisher.
type newJob struct {
	target
	// Task is the name of a task, or a whole subject that the queue takes.
	Task    string `json:"task"`
	Payload string `json:"payload"`
	// MsgID stays the same when the page repeats the request, so that the job is stored once.
	MsgID       string `json:"msg_id"`
	Delay       string `json:"delay"`
	Priority    string `json:"priority"`
	MaxAttempts string `json:"max_attempts"`
	ID          string `json:"id"`
	Unique      string `json:"unique"`
	Key         string `json:"key"`
	Tenant      string `json:"tenant"`
}

// added names the job that was stored or, with Duplicate, the one that prevented it.
type added struct {
	Seq       uint64 `json:"seq,string"`
	Duplicate bool   `json:"duplicate"`
	// Repeat is set if an earlier try of the request has stored the job.
	Repeat bool `json:"repeat"`
}

func (a *api) addJob(r *http.Request) (any, error) {
	var j newJob
	if err := readAction(r, &j); err != nil {
		return nil, err
	}
	return a.enqueueJob(r, "add", j.target, func(_ context.Context, queue *jsapi.StreamConfig) (*ports.Msg, error) {
		subject, err := j.subject(queue)
		if err != nil {
			return nil, err
		}
		return newMessage(subject, []byte(j.Payload), map[string]string{
			jsapi.HdrMsgID: j.MsgID, jsapi.HdrJobDelay: j.Delay, jsapi.HdrJobPriority: j.Priority,
			jsapi.HdrJobMaxAttempts: j.MaxAttempts, jsapi.HdrJobID: j.ID, jsapi.HdrJobUnique: j.Unique,
			jsapi.HdrJobKey: j.Key, jsapi.HdrJobTenant: j.Tenant,
		})
	})
}

// rerunJob stores a new job that repeats one which has ended.
func (a *api) rerunJob(r *http.Request) (any, error) {
	var j struct {
		target
		Seq   uint64 `json:"seq,string"`
		MsgID string `json:"msg_id"` // as in newJob
	}
	if err := readAction(r, &j); err != nil {
		return nil, err
	}
	return a.enqueueJob(r, "rerun", j.target, func(ctx context.Context, queue *jsapi.StreamConfig) (*ports.Msg, error) {
		info, err := a.client(j.Account).RequestJob(ctx, jsapi.VerbJobInfo, j.Stream, jsapi.JobRef{Seq: j.Seq})
		if err != nil {
			return nil, err
		}
		again, err := jobclient.NewRerun(queue, info)
		if err != nil {
			return nil, fail(http.StatusConflict, "%v", err)
		}
		again.Headers[jsapi.HdrMsgID] = j.MsgID
		return newMessage(again.Subject, again.Payload, again.Headers)
	})
}

// jobBuilder returns the message of a new job for a queue.
type jobBuilder func(ctx context.Context, queue *jsapi.StreamConfig) (*ports.Msg, error)

// enqueueJob publishes a job, and logs that as an action.
func (a *api) enqueueJob(r *http.Request, action string, t target, build jobBuilder) (result added, err error) {
	defer func() { a.logAction(r, action, t, err, zap.Uint64("seq", result.Seq)) }()
	ctx, cancel := context.WithTimeout(r.Context(), readTimeout)
	defer cancel()
	report, err := a.reportOf(ctx, t)
	if err != nil {
		return added{}, err
	}
	queue := report.Streams[0].Config
	if !queue.IsJobQueue() {
		return added{}, fail(http.StatusBadRequest, "%s is not a job queue", t.Stream)
	}
	m, err := build(ctx, queue)
	if err != nil {
		return added{}, err
	}
	reply, err := a.backend.Publish(ctx, t.Account, m)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fail(http.StatusGatewayTimeout,
			"the queue's leader did not reply in time; submit this form again, which stores the job at most once")
	}
	var ack jsapi.PubAck
	if err == nil {
		err = jobclient.DecodeReply(reply, &ack)
	}
	repeat := ack.Duplicate && a.isEarlierTry(ctx, t, m, ack.Seq)
	return added{Seq: ack.Seq, Duplicate: ack.Duplicate && !repeat, Repeat: repeat}, err
}

// isEarlierTry reports whether the job that a message duplicates was stored by an earlier try of the same request. A job
// that is unknown has ended, so it holds no unique name.
func (a *api) isEarlierTry(ctx context.Context, t target, m *ports.Msg, seq uint64) bool {
	msgID, _ := jsapi.HeaderGet(m.Header, jsapi.HdrMsgID)
	_, hasID := jsapi.HeaderGet(m.Header, jsapi.HdrJobID)
	other, err := a.findJob(ctx, t, jsapi.JobRef{Seq: seq})
	if other == nil { // the history may retain an ID without its record
		return len(msgID) > 0 && err == nil && !hasID
	}
	return len(msgID) > 0 && other.MsgID == string(msgID)
}

func (j *newJob) subject(queue *jsapi.StreamConfig) (string, error) {
	if !jsapi.ValidLiteral(j.Task) || len(j.Task) > fieldBytes {
		return "", fail(http.StatusBadRequest, "%.64q is not a task; give a name without spaces or wildcards", j.Task)
	}
	subject, ok := jobclient.TaskSubject(queue.Name, j.Task, j.Tenant, queue.JobQueue().TenantToken)
	switch {
	case jobclient.TakesSubject(queue, j.Task):
		return j.Task, nil
	case ok && jobclient.TakesSubject(queue, subject):
		return subject, nil
	case !ok:
		return "", fail(http.StatusBadRequest,
			"%s has the tenant in its subjects; give a tenant, without dots, spaces or wildcards", j.Stream)
	}
	return "", fail(http.StatusBadRequest, "%s does not take the subject %.300q; give a whole subject that matches %s",
		j.Stream, subject, strings.Join(queue.Subjects, " or "))
}

// newMessage leaves out the headers whose value is empty.
func newMessage(subject string, payload []byte, headers map[string]string) (*ports.Msg, error) {
	block := jsapi.BeginHeader(nil, nil)
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		value := headers[name]
		isTooLong := len(value) > fieldBytes && name != jsapi.HdrJobLabels // those come from a record
		if isTooLong || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, fail(http.StatusBadRequest, "%s %.64q is too long or has a control character", name, value)
		}
		if value != "" {
			block = jsapi.AppendHeader(block, name, value)
		}
	}
	return &ports.Msg{Subject: subject, Header: jsapi.EndHeader(block), Data: payload}, nil
}
