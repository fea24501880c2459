package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	topicLog = "log"
	// maxOutputValue is the most bytes in the JSON of one value.
	maxOutputValue = 64 << 10
)

// Emit adds a value to a topic of the job's output, which [Ref.Follow] reads. It never blocks.
//
// In the function of a step, the value belongs to that try, and is withdrawn unless the step is saved. Outside a step, a
// task's value belongs to the run, and a workflow's is stored once, however often later runs emit it again. A goroutine that
// a step's function starts does not count as inside the step, so give it the function from [Job.Emitter].
//
// A value never fails the job, so the error is nil for every job that a worker runs.
// If the topic is invalid, or the value is
// not JSON, has over 64 KiB, or is more than the server can take, it is dropped with a warning, and followers get a gap.
func (j *Job) Emit(topic string, value any) error {
	try, ambiguous := j.tries.current()
	if ambiguous {
		j.warnOfOutput("a goroutine has called Job.Emit while a step ran in another, and the value counts as outside the " +
			"step; call Job.Emitter before starting the goroutine, inside the step if its failure must withdraw the value")
	}
	return j.emit(try, topic, value)
}

// Emitter returns [Job.Emit] for other goroutines. Their values belong to the step whose function calls Emitter, if any.
// They are dropped once that function has returned.
func (j *Job) Emitter() func(topic string, value any) error {
	try, _ := j.tries.current()
	return func(topic string, value any) error { return j.emit(try, topic, value) }
}

func checkTopic(topic string) error {
	if len(topic) > maxName || !isWord(topic, "") {
		return invalidf("the topic %.100q must have 1 to %d bytes, without spaces or control characters", topic, maxName)
	}
	return nil
}

func (j *Job) emit(try *stepTry, topic string, value any) error {
	invalid := checkTopic(topic)
	if topic == topicLog {
		invalid = invalidf(`the topic "log" is reserved; use Job.Log`)
	}
	switch {
	case j.owner == nil: // an application's test has built the job
		return invalid
	case invalid != nil:
		jobHost{j}.warn(adviceError{fmt.Errorf("the job's output omits a value: %w", invalid), "output topic"})
		j.addOutput(try, outputLine{Type: outputGap})
		return nil
	}
	data, err := j.client.encodeValue(j.handler.task, "a value of the topic "+topic, value)
	line := outputLine{Topic: topic, Value: data}
	switch {
	case err != nil:
		jobHost{j}.warn(adviceError{fmt.Errorf("the job's output omits a value that is not JSON: %w", err), "output value"})
		line = outputLine{Type: outputGap}
	case len(data) > maxOutputValue:
		line = j.dropValue("a value above 64 KiB; split it, or store it elsewhere")
	case try != nil:
		line.Step = try.name
	case j.handler.workflow:
		j.emitOnce(line)
		return nil
	}
	j.addOutput(try, line)
	return nil
}

// emitOnce adds a workflow's value from outside a step, unless an earlier run has stored it.
func (j *Job) emitOnce(line outputLine) {
	if j.engine != nil && j.engine.isUnwinding() { // a single, uninterrupted run would not get here
		return
	}
	key, stored := j.onceKeys.next(line, j.headers)
	line.Once = key
	if key == "" {
		line = j.dropValue("the values beyond 10,000 outside a workflow's steps; emit them inside a step")
	}
	if !stored {
		j.addOutput(nil, line)
	}
}

// addOutput buffers a line, unless the run or the line's try has ended. try may be nil.
func (j *Job) addOutput(try *stepTry, line outputLine) {
	output, created := j.lease.OpenOutput(j.client.conn, &j.client.outputBytes)
	if created && j.lacksHistory {
		j.warnOfOutput("the server drops the job's output and log, because " + errNoHistory.Error())
	}
	var tryEnded *atomic.Bool
	if try != nil {
		tryEnded = &try.ended
	}
	if dropped := output.Add(toJSON(line), tryEnded); dropped {
		j.warnOfOutput("the job's output omits lines, because they are emitted faster than the server confirms them; " +
			"the buffers hold 4 MiB for a run and 64 MiB for a client")
	}
}

// dropValue logs a warning, and returns the line that takes the place of the value.
func (j *Job) dropValue(description string) outputLine {
	j.warnOfOutput("the job's output omits " + description)
	return outputLine{Type: outputGap}
}

func (j *Job) warnOfOutput(text string) { jobHost{j}.warn(adviceError{errors.New(text), text}) }

// Log adds a line of the level "info" to the job's log, which "holdfast job logs" and the console show. It is the topic
// "log" of the job's output, and keeps the lines of failed tries. A text above 64 KiB is truncated. While a workflow replays
// its saved calls, it skips the lines outside steps. For other levels, use [Job.LogHandler].
func (j *Job) Log(text string) { j.log(slog.LevelInfo, text) }

func (j *Job) log(level slog.Level, text string) {
	if j.owner == nil {
		return
	}
	name, _, _ := strings.Cut(max(level, slog.LevelDebug).String(), "+")
	line := outputLine{Topic: topicLog, Level: strings.ToLower(name), Time: time.Now().UnixMilli()}
	if try, _ := j.tries.current(); try != nil {
		line.Step = try.name
	} else if j.engine != nil && j.engine.isReplaying() {
		return
	}
	line.Value = json.RawMessage(toJSON(text[:min(len(text), maxOutputValue)]))
	for limit := maxOutputValue - len(`"…"`); len(line.Value) > maxOutputValue; limit /= 2 { // escapes make it longer
		line.Value = json.RawMessage(toJSON(cutText(text, limit) + "…"))
	}
	j.addOutput(nil, line)
}

// LogHandler returns a handler that writes to the job's log, as [Job.Log] does. A line has the message, and then the
// attributes as key=value. The handler ignores records below the level, which is [slog.LevelInfo] if it is nil.
// Unlike [Job.Log], it masks secrets; see [WithSecretPatterns].
//
//	logger := slog.New(job.LogHandler(nil))
func (j *Job) LogHandler(level slog.Leveler) slog.Handler {
	text := &lockedText{}
	return logHandler{slog.NewTextHandler(text, &slog.HandlerOptions{Level: level}), j, text}
}

// A logHandler lets a text handler format the attributes.
type logHandler struct {
	slog.Handler

	job  *Job
	text *lockedText
}

type lockedText struct {
	sync.Mutex
	strings.Builder
}

func (h logHandler) Handle(ctx context.Context, record slog.Record) error {
	message := record.Message
	record.Message = ""
	h.text.Lock()
	h.text.Reset()
	err := h.Handler.Handle(ctx, record)
	_, attributes, _ := strings.Cut(h.text.String(), slog.MessageKey+`=""`)
	h.text.Unlock()
	h.job.log(record.Level, h.job.secrets().mask(message+strings.TrimSuffix(attributes, "\n")))
	return err
}

func (h logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return logHandler{h.Handler.WithAttrs(attrs), h.job, h.text}
}

func (h logHandler) WithGroup(name string) slog.Handler {
	return logHandler{h.Handler.WithGroup(name), h.job, h.text}
}
