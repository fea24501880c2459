package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// loggingClient returns a test client that treats changed values as a client of a server does, and its log.
func loggingClient() (*TestClient, *strings.Builder) {
	log := &strings.Builder{}
	c := NewTestClient(WithLogger(slog.New(slog.NewTextHandler(log, nil))))
	c.rejectsChanges = false
	return c, log
}

// A valueMaker makes random values that encoding/json accepts, and notes what JSON does to them.
type valueMaker struct {
	*rand.Rand

	changed, losesContent bool
}

func (m *valueMaker) value(depth int) any {
	switch kind := m.IntN(10); {
	case depth > 0 && kind < 2:
		return []any{m.value(depth - 1), m.value(depth - 1)}
	case depth > 0 && kind < 4:
		return map[string]any{"a": m.value(depth - 1), "b": m.value(depth - 1)}
	case depth > 0 && kind < 6:
		return &struct{ Field, hidden any }{m.value(depth - 1), "\xff"}
	case kind == 6:
		m.changed = true
		locked := &sync.Mutex{}
		locked.Lock()
		return []any{
			errors.New("a"), fmt.Errorf("b: %w", fs.ErrExist),
			&fs.PathError{Op: "open", Err: errors.New("c")}, locked, slog.Default(),
		}[m.IntN(5)]
	case kind == 7 && m.IntN(2) == 0:
		m.changed, m.losesContent = true, true
		return []any{
			struct{ password string }{"a"}, strings.NewReader("content"), "caf\xe9", map[string]int{"\xff": 1},
		}[m.IntN(4)]
	}
	return []any{
		nil, true, "\ufffd {}", m.Float64(), m.Int64() >> m.IntN(64), m.Uint64(),
		[]byte{255},
		time.Unix(m.Int64N(1<<32), 0),
		struct{}{},
		&sync.Mutex{},
	}[m.IntN(10)]
}

// travel sends a value in one way, and returns what arrives. The error is that of the sender, or of the job.
func travel(ctx context.Context, c *TestClient, way string, value any) (arrived any, err error) {
	task := NewWorkflow[any, any]("Q", "travel")
	job, err := task.Enqueue(ctx, c.Client, map[string]any{"arguments": value}[way])
	switch {
	case err != nil:
	case way == "signal":
		err = job.Signal(ctx, "name", value)
	case way == "message":
		_, err = job.Send(ctx, "name", value)
	}
	if err != nil {
		return nil, err
	}
	err = c.Drain(ctx, task.Handle(func(ctx context.Context, job *Job, args any) (result any, err error) {
		switch way {
		case "arguments":
			arrived = args
		case "result":
			result = value
		case "step":
			arrived, err = Step(ctx, job, "name", func() (any, error) { return value, nil })
		case "signal":
			arrived, _, err = WaitFor[any](ctx, job, "name", time.Hour)
		case "message":
			arrived, _, err = Receive[any](ctx, job, "read", "name", time.Hour)
		}
		return result, err
	}))
	if err == nil && way == "result" {
		return job.Result(ctx)
	}
	return arrived, err
}

func TestValuesArriveAsEncodingJSONWritesThem(t *testing.T) {
	ways := []string{"arguments", "result", "step", "signal", "message"}
	for seed := range 600 {
		way := ways[seed%len(ways)]
		m := &valueMaker{Rand: rand.New(rand.NewPCG(uint64(seed), 0))}
		value := m.value(3)
		data := must(json.Marshal(value))
		if way == "result" && value == (struct{}{}) { // it counts as no result
			data = []byte("null")
		}
		want := withExactIntegers(data)

		c, log := loggingClient()
		for range 2 {
			got, err := travel(t.Context(), c, way, value)
			if way != "result" && way != "step" && m.losesContent {
				wantError(t, err, ErrInvalid, "")
				equal(t, regexp.MustCompile("has no exported field|is not UTF-8").MatchString(err.Error()), true)
				continue
			}
			warnings := strings.Count(log.String(), "JSON changes")
			if err != nil || !reflect.DeepEqual(got, want) || warnings > 1 || (warnings == 1) != m.changed {
				t.Fatalf("seed %d, %s: got %#v and %v, want %#v; the log:\n%s", seed, way, got, err, want, log)
			}
		}
		if _, err := travel(t.Context(), NewTestClient(WithLogger(slog.New(slog.DiscardHandler))), way, value); (err != nil) != m.changed {
			t.Fatalf("seed %d, %s: a test client returned %v for %s", seed, way, err, data)
		}
	}
}

// withExactIntegers decodes JSON without rounding an integer.
func withExactIntegers(data []byte) (value any) {
	decoder := json.NewDecoder(strings.NewReader(string(data)))
	decoder.UseNumber()
	must(0, decoder.Decode(&value))
	convertNumbers(reflect.ValueOf(&value))
	return value
}

func TestWarningNamesTheChangeOfEachTask(t *testing.T) {
	type item struct{ Notes map[string]any }
	type order struct{ Items []item }
	c, log := loggingClient()
	args := order{[]item{{}, {map[string]any{"cause": errors.New("a")}}}}
	for _, name := range []string{"first", "second", "first"} {
		must(NewTask[order, any]("Q", name).Enqueue(t.Context(), c.Client, args))
	}
	const want = `change="at .Items[1].Notes[\"cause\"], the error errors.errorString has no exported field`
	equal(t, strings.Count(log.String(), want), 2)
}

func TestInvalidUTF8IsFound(t *testing.T) {
	for text, invalid := range map[string]bool{"caf\xe9": true, "\ufffd": false, `\ufffd`: false} {
		for _, value := range []any{text, map[string]int{text: 1}, struct{ Names []string }{[]string{text}}} {
			_, changed, err := encodeAndInspect(value)
			equal(t, []any{changed != nil, err}, []any{invalid, nil})
		}
	}
}

func TestOnlyAMapThatHasBegunAcceptsInvalidUTF8(t *testing.T) {
	failure := Permanent(errors.New("the map is starting"))
	failChildren := func(ctx context.Context, jobs []*Request, next func(context.Context) error) error {
		if jobs[0].Task == "child" && failure != nil {
			return failure
		}
		return next(ctx)
	}
	c := NewTestClient(WithMiddleware(Middleware{Enqueue: failChildren}))
	c.rejectsChanges = false // as in a client of a server
	parent, child := NewWorkflow[int, []string]("Q", "parent"), NewTask[string, string]("Q", "child")
	run := func(item string) error {
		return c.Drain(t.Context(), child.Handle(func(_ context.Context, _ *Job, text string) (string, error) { return text, nil }),
			parent.Handle(func(ctx context.Context, job *Job, _ int) ([]string, error) {
				return Map(ctx, job, "children", child, []string{item})
			}))
	}
	job := must(parent.Enqueue(t.Context(), c.Client, 0))
	wantError(t, run("caf\xe9"), ErrInvalid, "is not UTF-8")
	equal(t, job.Redrive(t.Context()), nil)
	wantError(t, run("valid"), failure, "starting")
	failure = nil
	equal(t, errors.Join(job.Redrive(t.Context()), run("caf\xe9")), nil)
	equal(t, must(job.Result(t.Context())), []string{"caf\ufffd"})
}
