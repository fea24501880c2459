package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/clients/go/wire"
)

// A server is the backend of a client with a connection.
type server struct {
	*Client

	publisher transport.Publisher
}

func (s *server) publish(ctx context.Context, jobs []*Request) {
	if s.optionsErr != nil {
		failAll(jobs, s.optionsErr)
		return
	}
	size := 0
	for _, job := range jobs {
		size += job.headers.size()
	}
	first, lines, encoded := jobs[0], make([]byte, 0, size), make([]transport.Job, len(jobs))
	for i, job := range jobs {
		lines = job.headers.appendLines(lines[len(lines):])
		encoded[i] = transport.Job{Headers: lines, Payload: job.Args}
	}
	s.publisher.Publish(ctx, transport.Call{
		Queue: first.Queue, Subject: first.subject, AssumesNoTenantToken: !first.tenantInSubject,
		Timeout: s.requestTimeout, Ordered: slices.ContainsFunc(jobs, needsOrder), ReusesPayloads: len(s.middleware) > 0,
	}, encoded)
	for i, job := range jobs {
		outcome := &encoded[i]
		job.seq, job.queueID, job.duplicate, job.err = outcome.Seq, outcome.QueueID, outcome.Duplicate, outcome.Err
		if job.err == nil && outcome.Queue != job.Queue {
			s.recordStoredName(job.Queue, outcome.Queue)
		} else if rejection, ok := errors.AsType[*wire.Error](job.err); ok {
			job.err = (*apiError)(rejection).classify(job.Queue)
		}
	}
}

func needsOrder(job *Request) bool { return job.Header(hdrKey) != "" || job.Header(hdrUnique) != "" }

// findQueue declares the queue of a subject that nothing seems to take.
func (s *server) findQueue(ctx context.Context, queue, subject string, _ bool) error {
	info, err := s.declareQueue(ctx, queue, apiRequest{})
	if err == nil && !info.storesSubject(subject) {
		return info.errWrongSubject(queue, subject)
	}
	return err
}

// call sends one request of the job API, and decodes its reply.
func (s *server) call(ctx context.Context, verb, queue string, request *apiRequest, reply any) error {
	if s.optionsErr != nil {
		return s.optionsErr
	}
	var fields any = request
	switch {
	case request.withData:
		fields = struct {
			*apiRequest

			Data bool `json:"data"`
		}{request, true}
	case request.withoutTenant:
		fields = struct {
			*apiRequest

			Tenant string `json:"tenant"`
		}{request, ""}
	case request.limitValue != nil:
		fields = struct {
			*apiRequest

			Value string `json:"value"`
		}{request, *request.limitValue}
	}
	body, err := json.Marshal(fields)
	if err != nil {
		return invalidf("%w", err)
	}
	api := "JOB."
	if verb == "REDRIVE" {
		api = "STREAM."
	}
	m := &nats.Msg{Subject: s.conn.API + api + verb + "." + queue, Data: body, Header: nats.Header{}}
	if request.requestID != "" {
		m.Header.Set(hdrRequestID, request.requestID)
	}
	if verb == "INFO" && !request.withResult {
		m.Header.Set(hdrMaxResult, maxInlineResult)
	}
	if o := request.origin; o.queueID != "" {
		m.Header.Set(hdrOrigin, fmt.Sprintf("%s %d", o.queueID, o.seq))
	}
	if request.caller != 0 {
		m.Header.Set(hdrCaller, strconv.FormatUint(request.caller, 10))
	}
	timeout := transport.AnswerTimeout + parseDuration(request.Wait) + request.extraTime
	answer, err := s.conn.Request(ctx, m, timeout, request.flight)
	if err != nil {
		return err
	}
	var failure struct{ Error *apiError }
	err = json.Unmarshal(answer.Data, &failure)
	if failure.Error != nil {
		return failure.Error.classify(queue)
	}
	if err == nil && reply != nil {
		err = json.Unmarshal(answer.Data, reply)
	}
	if err != nil {
		return fmt.Errorf("holdfast: reading the reply to %s: %w", m.Subject, err)
	}
	return nil
}

// apiRequest has the fields of all requests of the job API.
type apiRequest struct {
	Seq      uint64 `json:"seq,omitempty"`
	ID       string `json:"id,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	Follow   bool   `json:"follow,omitempty"`
	Wait     string `json:"wait,omitempty"`
	WaitName string `json:"wait_name,omitempty"`
	Children bool   `json:"children,omitempty"`
	Name     string `json:"name,omitempty"`
	Value    []byte `json:"value,omitempty"`
	Batch    string `json:"batch,omitempty"`
	From     int    `json:"from,omitempty"`

	Relatives   *bool  `json:"relatives,omitempty"`
	RetryFailed bool   `json:"retry_failed,omitempty"`
	Restart     bool   `json:"restart,omitempty"`
	Replay      bool   `json:"replay,omitempty"`
	Topic       string `json:"topic,omitempty"`
	MessageID   string `json:"message_id,omitempty"`
	Ask         string `json:"ask,omitempty"`
	JournalFrom *int   `json:"journal_from,omitempty"`

	OutputAfter  *uint64  `json:"output_after,omitempty"`
	OutputTopics []string `json:"output_topics,omitempty"`

	FailureTasks map[string]*failureTask      `json:"failure_tasks,omitempty"`
	TaskOptions  map[string]map[string]string `json:"task_options,omitempty"`

	TenantToken int      `json:"tenant_token,omitempty"`
	Service     string   `json:"service,omitempty"`
	Tasks       []string `json:"tasks,omitempty"`

	Action   string            `json:"action,omitempty"`
	Pattern  string            `json:"pattern,omitempty"`
	TimeZone string            `json:"time_zone,omitempty"`
	Subject  string            `json:"subject,omitempty"`
	Headers  map[string]string `json:"headers,omitempty"`
	Data     []byte            `json:"data,omitempty"`
	Overlap  bool              `json:"overlap,omitempty"`

	Unique  string          `json:"unique,omitempty"`
	Task    string          `json:"task,omitempty"`
	State   string          `json:"state,omitempty"`
	View    string          `json:"view,omitempty"`
	To      int             `json:"to,omitempty"`
	Limit   int             `json:"limit,omitempty"`
	Seqs    []uint64        `json:"seqs,omitempty"`
	Removal *removalOptions `json:"removal,omitempty"`

	Consumer map[string]any      `json:"consumer,omitempty"`
	History  map[string]any      `json:"history,omitempty"`
	Paused   *bool               `json:"paused,omitempty"`
	Code     map[string][]string `json:"code,omitempty"`

	Tenants       map[string]map[string]any `json:"tenants,omitempty"`
	TenantMaxJobs int                       `json:"tenant_max_jobs,omitempty"`
	Erase         bool                      `json:"erase,omitempty"`

	Labels     Labels                    `json:"labels,omitempty"`
	AllTenants bool                      `json:"all_tenants,omitempty"`
	SecondPass *apiRequest               `json:"second_pass,omitempty"`
	Limits     map[string]map[string]any `json:"limits,omitempty"`

	origin        origin
	caller        uint64            // the job whose handler waits
	limitValue    *string           // sends a value of a limit, which a list takes in place of Value
	requestID     string            // lets the server recognize a repeat, which would otherwise fail or take effect again
	withData      bool              // sends "data":true, which a list and an info take in place of Data
	withResult    bool              // asks an info for a result of any size
	withoutTenant bool              // sends an empty tenant, which stands for the schedule without one
	extraTime     time.Duration     // how much longer than usual the reply may take
	flight        *transport.Flight // of the current try, if the request carries the application's data
}
