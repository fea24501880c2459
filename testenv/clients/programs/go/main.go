package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	holdfastotel "github.com/holdfast-mq/holdfast/clients/go/otel"
)

type object = map[string]any

// A command has the fields of all commands.
type command struct {
	ID          int
	Do, Queue   string
	TenantToken int `json:"tenant_token"`

	Task    string
	Args    json.RawMessage
	Options options
	Jobs    []struct {
		Args    json.RawMessage
		Options options
	}
	Strict bool
	Items  []json.RawMessage

	Handle        int
	JobID         string `json:"job_id"`
	Tenant        string
	Seq           uint64
	Name, Pattern string
	TimeZone      string `json:"time_zone"`
	Value         json.RawMessage

	Call string
	With arguments

	Tasks       []string
	Defaults    *options
	Concurrency int
	Service     string
	Health      string
	GraceMS     *millis `json:"grace_ms"`
	Signals     map[string]json.RawMessage

	Run            int
	Catch, Invalid bool
	MS             millis
	Forever        bool
	RetryMS        *millis `json:"retry_ms"`
	RetryAfter     string  `json:"retry_after"`
	UsesAttempt    bool    `json:"uses_attempt"`
	Text, Hold     string

	Workflow, Remote bool
	OnFailure        bool `json:"on_failure"`
	Version          int
	Children         string
	OnUnread         string  `json:"on_unread"`
	OnReplace        string  `json:"on_replace"`
	MessageID        *string `json:"message_id"`
	Attempts         *int
	BackoffMS        *millis `json:"backoff_ms"`
	Topic            string
	Of               holdfast.Sources
	As               string
	Variants, Calls  []*command
	Recover          bool
	Limit            int
	Style            string

	Ask, Gateway string
	Question     json.RawMessage
	Answer       *bool
	Integer      bool
	TimeoutMS    *millis `json:"timeout_ms"`

	Topics           []string
	Reconnect, Until int
}

type millis int64

func (m millis) duration() time.Duration { return time.Duration(m) * time.Millisecond }

type program struct {
	middleware  []holdfast.Middleware
	testClients sync.Map // by queue

	mu      sync.Mutex
	out     *json.Encoder
	clients map[string]*holdfast.Client
	handles map[int]*rawRef
	runs    map[int]chan *command
	lastRun int
}

func main() {
	p := &program{
		out:     json.NewEncoder(os.Stdout),
		clients: map[string]*holdfast.Client{}, handles: map[int]*rawRef{}, runs: map[int]chan *command{},
	}
	if os.Getenv("TRACE") == "1" {
		p.middleware = append(p.middleware, holdfastotel.Middleware(sdktrace.NewTracerProvider(sdktrace.WithSyncer(p))))
	}
	for input := json.NewDecoder(os.Stdin); ; {
		c := &command{}
		if err := input.Decode(c); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		switch {
		case c.Run != 0:
			p.inbox(c.Run) <- c
		case c.Do == "work":
			ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
			go func() {
				p.reply(c, nil, p.work(ctx, c))
				stop()
				os.Exit(0)
			}()
		default:
			go func() {
				value, err := p.execute(context.Background(), c)
				p.reply(c, value, err)
			}()
		}
	}
}

func (p *program) settings(c *command) []holdfast.ClientOption {
	settings := []holdfast.ClientOption{
		holdfast.WithMiddleware(p.middleware...), holdfast.WithTenantToken(c.Queue, c.TenantToken),
	}
	if timeout, err := time.ParseDuration(os.Getenv("TIMEOUT_MS") + "ms"); err == nil {
		settings = append(settings, holdfast.WithRequestTimeout(timeout))
	}
	return settings
}

func (p *program) testClient(c *command) *holdfast.TestClient {
	stored, _ := p.testClients.LoadOrStore(c.Queue, holdfast.NewTestClient(p.settings(c)...))
	client, _ := stored.(*holdfast.TestClient)
	return client
}

// client returns the client for the tenant token of a command.
func (p *program) client(c *command) (*holdfast.Client, error) {
	if os.Getenv("TEST_CLIENT") == "1" {
		return p.testClient(c).Client, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	key := ""
	if c.TenantToken != 0 {
		key = fmt.Sprint(c.TenantToken, c.Queue)
	}
	var err error
	if p.clients[key] == nil {
		p.clients[key], err = holdfast.Connect("", p.settings(c)...)
	}
	return p.clients[key], err
}

func (p *program) print(line object) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.out.Encode(line); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
}

func (p *program) reply(c *command, value any, err error) {
	if err != nil {
		p.print(object{"id": c.ID, "error": describe(err)})
	} else {
		p.print(object{"id": c.ID, "ok": value})
	}
}

func describe(err error) object {
	if errors.As(err, new(*holdfast.StepFailedError)) {
		return object{"kind": "step_failed", "message": err.Error()}
	}
	for _, kind := range []struct {
		name string
		err  error
	}{
		{"invalid", holdfast.ErrInvalid},
		{"rejected", holdfast.ErrRejected},
		{"unconfirmed", holdfast.ErrUnconfirmed},
		{"permission", holdfast.ErrPermission},
		{"no_queue", holdfast.ErrNoQueue},
		{"too_old", holdfast.ErrTooOld},
		{"dead", holdfast.ErrDead},
		{"cancelled", holdfast.ErrCancelled},
		{"result_lost", holdfast.ErrResultLost},
		{"unknown_job", holdfast.ErrUnknownJob},
	} {
		if errors.Is(err, kind.err) {
			return object{
				"kind": kind.name, "message": err.Error(), "not_stored": errors.Is(err, holdfast.ErrNotStored),
				"tenant_full": errors.Is(err, holdfast.ErrTenantFull), "id_taken": errors.Is(err, holdfast.ErrIDTaken),
			}
		}
	}
	return object{"kind": "other", "message": err.Error()}
}

// ExportSpans implements [sdktrace.SpanExporter].
func (p *program) ExportSpans(_ context.Context, spans []sdktrace.ReadOnlySpan) error {
	for _, s := range spans {
		p.print(object{
			"event": "span", "name": s.Name(), "trace": s.SpanContext().TraceID(), "span": s.SpanContext().SpanID(),
			"parent": s.Parent().SpanID(),
		})
	}
	return nil
}

// Shutdown implements [sdktrace.SpanExporter].
func (*program) Shutdown(context.Context) error { return nil }
