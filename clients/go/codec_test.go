package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/clients/go/duration"
)

func TestDurationSpellings(t *testing.T) {
	cases := must(decode[[]struct {
		Text      string
		MS        int64
		Ambiguous bool
	}](must(os.ReadFile("../../testenv/cases/durations.json"))))
	equal(t, len(cases) > 0, true)
	for _, c := range cases {
		if got := parseDuration(c.Text); got != time.Duration(c.MS)*time.Millisecond || (got > 0 && (duration.Check(c.Text) != nil) != c.Ambiguous) {
			t.Errorf("%q: got %v, want %d ms", c.Text, got, c.MS)
		}
	}
}

func TestTestClientRejectsAmbiguousPatterns(t *testing.T) {
	cases := must(decode[[]struct{ Pattern, Ambiguous string }](must(os.ReadFile("../../testenv/cases/patterns.json"))))
	equal(t, len(cases) > 0, true)
	for _, c := range cases {
		_, err := parsePattern(c.Pattern, "")
		if (err != nil) != (c.Ambiguous != "") || (err != nil && !strings.Contains(err.Error(), "ambiguous")) {
			t.Errorf("%q: got %v", c.Pattern, err)
		}
	}
}

func TestTestClientRejectsValuesThatJSONWouldChange(t *testing.T) {
	type secret struct{ text string }
	task := NewWorkflow[any, any]("Q", "any")
	for want, value := range map[string]any{
		"NaN":                    math.NaN(),
		"1 bytes is not UTF-8":   []string{"é"[:1]},
		"2 bytes is not UTF-8":   map[string]int{"a\xff": 1},
		"secret has no exported": struct{ Password *secret }{&secret{"a"}},
		"errorString has no":     map[string]any{"cause": errors.New("a")},
	} {
		ctx, c := t.Context(), NewTestClient()
		_, err := task.Enqueue(ctx, c.Client, value)
		wantError(t, err, ErrInvalid, want)
		job := must(task.Enqueue(ctx, c.Client, nil))
		wantError(t, job.Signal(ctx, "name", value), ErrInvalid, want)
		equal(t, c.Drain(ctx, task.Handle(func(ctx context.Context, job *Job, _ any) (any, error) {
			_, err := Step(ctx, job, "step", func() (any, error) { return value, nil })
			equal(t, strings.Contains(err.Error(), want), true)
			return value, nil
		})) != nil, true)
		_, err = job.Result(ctx)
		wantError(t, err, ErrDead, want)
	}
	must(NewTestClient().encodeValue(nil, "", []any{
		"\ufffd", `\ufffd`, json.RawMessage(`"\ufffd"`),
		[]byte{255},
		time.Now(),
		struct{}{},
		&sync.Mutex{}, nil,
		struct {
			Skipped secret `json:"-"`
			private string
		}{secret{"a"}, "\xff"},
	}))
}

func TestFieldOfAnInterfaceWithMethodsFailsItsEnqueue(t *testing.T) {
	type args struct{ Labels []fmt.Stringer }
	task, c := NewTask[args, any]("Q", "label"), NewTestClient()
	must(task.Enqueue(t.Context(), c.Client, args{}))
	_, err := task.Enqueue(t.Context(), c.Client, args{[]fmt.Stringer{time.Second}})
	wantError(t, err, ErrInvalid, "Labels")
}

func TestNumbersKeepTheirValues(t *testing.T) {
	type entry struct {
		Any    any
		Number json.Number
	}
	random := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		integer, float := random.Int64()>>random.IntN(10)|1<<53|1, random.Float64()
		sent := map[string]entry{strings.Repeat("k", random.IntN(20)): {
			[]any{integer, map[string]any{"a": -integer, "b": nil}, float, 1e18, 7.0, json.Number("18446744073709551615")}, "1",
		}}
		if got := must(decode[map[string]entry](must(json.Marshal(sent)))); !reflect.DeepEqual(got, sent) {
			t.Fatalf("got %v, want %v", got, sent)
		}
		padded := strings.Repeat(" ", random.IntN(40)) + string(must(json.Marshal(integer)))
		equal(t, must(decode[any]([]byte(padded))), integer)
	}
}

func TestShortcutsDecodeAsEncodingJSONDoes(t *testing.T) {
	const long = "1234567890123456"
	for _, text := range []string{
		"null", " {\"a\": [1, 2]}\n\t\r", `"text"`, " ", "{", "{} {}", "\v{}", `["` + long + `"] `, `["` + long + `"] 1`,
		`["` + long + `"]]`, `["` + long + `"`,
	} {
		wantSameDecoding[json.RawMessage](t, text)
		wantSameDecoding[any](t, text)
		wantSameDecoding[[]any](t, text)
	}
	type order struct {
		Count, COUNT int
		Tags         []string
	}
	for _, text := range []string{
		`{"Count":1}`, `{"count":1}`, `{"Count":"x","COUNT":2}`, `{"Count":1,"Count":2}`, `{"Count":1,`, `{"Tags":["\ud800"]}`,
	} {
		wantSameDecoding[order](t, text)
	}
	data := []byte("[1]")
	raw := must(decode[json.RawMessage](data))
	data[1] = '2'
	equal(t, string(raw), "[1]")
}

func wantSameDecoding[T any](t *testing.T, text string) {
	t.Helper()
	var want T
	wantErr := json.Unmarshal([]byte(text), &want)
	got, err := decode[T]([]byte(text))
	if !reflect.DeepEqual(got, want) || fmt.Sprintf("%T %[1]v", err) != fmt.Sprintf("%T %[1]v", wantErr) {
		t.Errorf("%q as %T: got %v, %v, want %v, %v", text, want, got, err, want, wantErr)
	}
}

// BenchmarkWebhook compares the library's encoding and decoding of 20 kB with those of encoding/json alone.
func BenchmarkWebhook(b *testing.B) {
	type item struct {
		ID, Description string
		Metadata        map[string]string
	}
	data := must(json.Marshal(slices.Repeat([]item{{"1234567890123456", strings.Repeat("x", 140), map[string]string{}}}, 100)))
	b.Run("struct", func(b *testing.B) { benchmarkCodec[[]item](b, data) })
	b.Run("any", func(b *testing.B) { benchmarkCodec[any](b, data) })
	b.Run("raw", func(b *testing.B) { benchmarkCodec[json.RawMessage](b, data) })
}

func benchmarkCodec[T any](b *testing.B, data []byte) {
	value := must(decode[T](data))
	b.Run("library", func(b *testing.B) {
		for b.Loop() {
			encoded, _, err := encodeAndInspect(&value)
			must(decode[T](must(encoded, err)))
		}
	})
	b.Run("standard", func(b *testing.B) {
		for b.Loop() {
			must(0, json.Unmarshal(must(json.Marshal(&value)), new(T)))
		}
	})
}
