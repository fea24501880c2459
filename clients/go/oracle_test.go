//go:build oracle

package holdfast

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/loop"
)

// TestOracleDriver runs the cases of testenv/clients/oracle, which checks their traces.
func TestOracleDriver(t *testing.T) {
	for input := json.NewDecoder(os.Stdin); input.More(); {
		o := &oracleCase{executions: map[string]int{}}
		equal(t, input.Decode(o), nil)
		synctest.Test(t, func(t *testing.T) {
			state := o.runJob(t.Context())
			equal(t, json.NewEncoder(os.Stdout).Encode(traceFields{"state": state, "events": o.events, "output": o.readOutput(t.Context())}), nil)
			pass(time.Hour) // for the steps of crashed runs
		})
	}
}

type traceFields = map[string]any

type oracleNode struct {
	Op, Name               string
	Of                     []*oracleNode
	Attempts, Fails, Times int
	MS                     int64
	Permanent, Held        bool
	Signals, Topics        []string
}

type oracleCase struct {
	Program *oracleNode
	Emit    bool
	Inputs  []struct {
		At                   int64
		Signal, Topic, Value string
	}
	Faults []struct {
		Write      int
		When, Kind string
		Down       int64
	}

	mu            sync.Mutex
	client        *TestClient
	began, upFrom time.Time
	current       *oracleRun
	writes        int
	executions    map[string]int
	events        []traceFields
}

// syncClock brings the test client to the present, with the inputs that have arrived by then.
func (o *oracleCase) syncClock() {
	m := o.client.memory
	for ; len(o.Inputs) > 0 && fromMillis(o.Inputs[0].At) <= time.Since(o.began); o.Inputs = o.Inputs[1:] {
		in := o.Inputs[0]
		m.now = o.began.Add(fromMillis(in.At))
		request := &apiRequest{Name: in.Signal, Topic: in.Topic, MessageID: fmt.Sprint(len(o.Inputs)), Value: []byte(toJSON(in.Value))}
		request.Seq = 1
		_, _ = m.handleJobRequest("SIGNAL", m.jobs[0].queue, request) // fails after the job's end
	}
	m.now = time.Now()
}

func (o *oracleCase) runJob(ctx context.Context) string {
	o.client, o.began = NewTestClient(WithLogger(slog.New(slog.DiscardHandler))), time.Now()
	task := NewWorkflow[any, string]("Q", "program")
	must(task.Enqueue(ctx, o.client.Client, nil))
	handlers := must(indexHandlers([]Handler{task.Handle(func(ctx context.Context, job *Job, _ any) (string, error) {
		run, _ := job.owner.(*oracleRun)
		seen, err := run.evaluate(ctx, o.Program, "", "")
		if err == nil || isOracleFailure(err) {
			run.record("end", traceFields{"seen": seen})
		}
		return seen, err
	})}))
	job := o.client.memory.jobs[0]
	for !job.ended() && job.runs < 200 {
		pass(time.Until(o.upFrom))
		o.syncClock()
		if started := o.client.memory.startRun(ctx, handlers, time.Now()); started != nil {
			run := &oracleRun{memoryRun: started, oracle: o, over: make(chan bool, 2)}
			o.current, run.job.owner, run.job.lease.Sender = run, run, run
			run.record("run", traceFields{})
			go func() {
				run.job.run()
				run.over <- true
			}()
			<-run.over
			continue
		}
		next := job.Due
		if len(o.Inputs) > 0 {
			if at := o.began.Add(fromMillis(o.Inputs[0].At)); next.IsZero() || at.Before(next) {
				next = at
			}
		}
		if next.IsZero() {
			break
		}
		pass(time.Until(next))
	}
	return cmp.Or(job.State, "hung")
}

func (o *oracleCase) readOutput(ctx context.Context) []OutputEvent {
	var transcript Transcript
	for event, err := range NewTask[any, any]("Q", "program").BySeq(o.client.Client, 1).Follow(ctx, FollowOptions{}) {
		if err != nil { // the job has not ended, which the trace reports
			break
		}
		transcript.Add(event)
	}
	return transcript.Lines()
}

// An oracleRun injects the faults between a job and the test client.
type oracleRun struct {
	*memoryRun

	oracle           *oracleCase
	over             chan bool
	crashed, stopped bool
}

func (r *oracleRun) record(event string, fields traceFields) {
	r.oracle.mu.Lock()
	defer r.oracle.mu.Unlock()
	r.recordLocked(event, fields)
}

func (r *oracleRun) recordLocked(event string, fields traceFields) {
	if o := r.oracle; !r.crashed && o.current == r {
		fields["e"], fields["t"] = event, time.Since(o.began).Milliseconds()
		o.events = append(o.events, fields)
	}
}

func (r *oracleRun) emit(topic, text string) {
	if r.oracle.Emit {
		must(0, r.job.Emit(topic, text))
	}
}

func (r *oracleRun) draining() bool {
	r.oracle.mu.Lock()
	defer r.oracle.mu.Unlock()
	return r.stopped
}

func (r *oracleRun) Send(sent *loop.Reply) {
	defer sent.Done(sent)
	o := r.oracle
	o.mu.Lock()
	defer o.mu.Unlock()
	sent.Answer = loop.AnswerStopped
	if r.crashed {
		return
	}
	o.writes++
	if r.injectFaults("before"); r.crashed {
		return
	}
	o.syncClock()
	r.recordLocked("write", traceFields{"text": sent.Body})
	answer := r.applyToWorkflow(sent)
	if r.injectFaults("after"); !r.crashed {
		sent.Answer = answer
	}
}

func (r *oracleRun) injectFaults(when string) {
	for _, fault := range r.oracle.Faults {
		if fault.Write != r.oracle.writes || fault.When != when || r.crashed {
			continue
		}
		r.recordLocked(fault.Kind, traceFields{})
		r.oracle.upFrom = laterOf(r.oracle.upFrom, time.Now().Add(fromMillis(fault.Down)))
		r.stopped, r.crashed = true, fault.Kind == "crash"
		if r.crashed {
			if !r.stored.ended() {
				r.stored.State = ""
			}
			r.over <- true
		}
	}
}

type oracleFailureError struct{ error }

func (e oracleFailureError) Unwrap() error { return e.error }

func isOracleFailure(err error) bool { return errors.As(err, new(oracleFailureError)) }

// evaluate returns the branch's observations, also with a failure.
func (r *oracleRun) evaluate(ctx context.Context, n *oracleNode, seen, suffix string) (_ string, err error) {
	switch n.Op {
	case "seq":
		for i := 0; i < len(n.Of) && err == nil; i++ {
			seen, err = r.evaluate(ctx, n.Of[i], seen, suffix)
		}
	case "loop":
		for i := 0; i < n.Times && err == nil && (i == 0 || !strings.HasSuffix(seen, "=timeout;")); i++ {
			seen, err = r.evaluate(ctx, n.Of[0], seen, fmt.Sprint(suffix, "-", i))
		}
	case "catch", "rethrow", "finally":
		seen, err = r.evaluate(ctx, n.Of[0], seen, suffix)
		runsFinally := err == nil && n.Op == "finally"
		if isOracleFailure(err) || runsFinally {
			first := err
			seen, err = r.evaluate(ctx, n.Of[1], seen, suffix)
			if n.Op != "catch" {
				err = cmp.Or(err, first)
			}
		}
	case "settled":
		var branches sync.WaitGroup
		all, errs := make([]string, len(n.Of)), make([]error, len(n.Of))
		for i, branch := range n.Of {
			branches.Go(func() {
				all[i], errs[i] = r.evaluate(ctx, branch, seen, suffix)
				if isOracleFailure(errs[i]) {
					errs[i] = nil
				}
			})
		}
		branches.Wait()
		seen, err = "("+strings.Join(all, ",")+")", cmp.Or(errs...)
	default:
		var text string
		name := n.Name + suffix
		r.record("call", traceFields{"name": name, "seen": seen})
		text, err = r.callDurably(ctx, n, name)
		if err == nil || isOracleFailure(err) {
			text = cmp.Or(text, "timeout")
			r.record("see", traceFields{"name": name, "text": text})
			r.emit("see", text)
			seen += name + "=" + text + ";"
		}
	}
	return seen, err
}

func (r *oracleRun) callDurably(ctx context.Context, n *oracleNode, name string) (text string, err error) {
	step := func() (string, error) { return r.executeStep(n, name) }
	switch timeout := cmp.Or(fromMillis(n.MS), Forever); n.Op {
	case "sleep":
		err = Sleep(ctx, r.job, name, fromMillis(n.MS))
	case "signal":
		text, _, err = WaitFor[string](ctx, r.job, name, timeout)
	case "receive":
		text, _, err = Receive[string](ctx, r.job, name, n.Topics[0], timeout)
	case "any":
		event, _, err := WaitForAny[string](ctx, r.job, name, Sources{n.Signals, n.Topics}, timeout)
		return strings.TrimPrefix(event.Name+":"+event.Value, ":"), err
	default:
		text, err = StepWith(ctx, r.job, name, step, MaxAttempts(n.Attempts))
		if failed := new(StepFailedError); errors.As(err, &failed) {
			return failed.Message, oracleFailureError{err}
		}
	}
	return text, err
}

func (r *oracleRun) executeStep(n *oracleNode, name string) (string, error) {
	o := r.oracle
	o.mu.Lock()
	if r.recordLocked("start", traceFields{"name": name}); !r.crashed {
		o.executions[name]++
	}
	count := o.executions[name]
	o.mu.Unlock()
	r.emit("try", fmt.Sprint(name, "=v", count))
	<-time.After(fromMillis(n.MS))
	switch err := (oracleFailureError{fmt.Errorf("e%d", count)}); {
	case count > n.Fails:
		return fmt.Sprint("v", count), nil
	case n.Held:
		return "", HoldTenant(err, time.Millisecond)
	case n.Permanent:
		return "", Permanent(err)
	default:
		return "", RetryAfter(err, time.Second) // a backoff without jitter
	}
}
