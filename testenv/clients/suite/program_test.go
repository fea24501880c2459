package suite

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

const root = "../../.."

// A language is the command and the variables that start one library's program.
type language struct {
	name    string
	command []string
	env     []string
}

// languages is set by TestMain.
var languages []language

func selectLanguages(goProgram string) []language {
	python := []string{cmp.Or(os.Getenv("PYTHON"), "python3"), root + "/clients/python/suite/program.py"}
	const pythonPath = "PYTHONPATH=" + root + "/clients/python/src"
	all := []language{
		{name: "go", command: []string{goProgram}},
		{name: "js", command: []string{"node", root + "/clients/js/build/suite/program.js"}},
		{name: "python", command: python, env: []string{pythonPath}},
		{name: "python-async", command: python, env: []string{pythonPath, "ASYNC=1"}},
	}
	selected := os.Getenv("LANGUAGES")
	return slices.DeleteFunc(all, func(l language) bool {
		return selected != "" && !slices.Contains(strings.Split(selected, ","), l.name)
	})
}

// inEachLanguage runs a scenario once per language, in parallel.
func inEachLanguage(t *testing.T, scenario func(*testing.T, language)) {
	for _, l := range languages {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			scenario(t, l)
		})
	}
}

// without returns the selected languages, except those to which a scenario does not apply.
func without(names ...string) []language {
	return slices.DeleteFunc(slices.Clone(languages), func(l language) bool { return slices.Contains(names, l.name) })
}

// libraries returns the languages for a scenario about connections, which Python's two kinds of handlers share.
func libraries() []language {
	if soak || len(languages) == 1 {
		return languages
	}
	return without("python-async")
}

// oneLibrary returns the languages for a scenario whose rule the server keeps.
func oneLibrary() []language {
	if soak {
		return languages
	}
	return languages[:1]
}

func (l language) String() string { return l.name }

// together runs subtests that mostly wait. They all overlap, and count as one test towards -parallel.
func together[T fmt.Stringer](t *testing.T, cases []T, scenario func(*testing.T, T)) {
	var running sync.WaitGroup
	for _, c := range cases {
		running.Go(func() { t.Run(c.String(), func(t *testing.T) { scenario(t, c) }) })
	}
	running.Wait()
}

type (
	object = map[string]any
	list   = []any
)

type failure struct {
	Kind, Message string
	NotStored     bool `json:"not_stored"`
	TenantFull    bool `json:"tenant_full"`
	IDTaken       bool `json:"id_taken"`
}

// A line is a reply or an event of a program.
type line struct {
	ID    int
	OK    json.RawMessage
	Error *failure

	Event               string
	Run, Attempt        int
	Version             int
	JobID               string `json:"job_id"`
	Seq                 uint64
	Value               json.RawMessage
	Trace, Span, Parent string
	read                time.Time // when the suite has read it
	Failure             struct {
		ID, State, Reason string
		Steps, Children   object
	}
}

// A program is a running program of one language. Its commands name its queue, unless they name another.
type program struct {
	language
	t     *testing.T
	queue string
	cmd   *exec.Cmd
	stdin io.WriteCloser
	log   string

	runs, spans, tries chan line
	exited             chan struct{}
	busyRuns           atomic.Int64

	mu      sync.Mutex
	lastID  int
	replies map[int]chan line
}

// start starts a program that is connected to the queue's cluster.
func (q queue) start(l language, env ...string) *program {
	t := q.t
	t.Helper()
	const buffered = 1000
	p := &program{
		t: t, language: l, queue: q.name, log: filepath.Join(t.TempDir(), "log"), replies: map[int]chan line{},
		runs: make(chan line, buffered), spans: make(chan line, buffered), tries: make(chan line, buffered),
		exited: make(chan struct{}),
	}
	log, err := os.Create(p.log)
	check(t, err)
	defer func() { _ = log.Close() }() // the program has its own descriptor
	// Dozens of programs share one node, which they would starve if each had the same share of the CPU.
	p.cmd = exec.CommandContext(t.Context(), "nice", append([]string{"-n", "4"}, l.command...)...)
	p.cmd.Env = slices.Concat([]string{"PATH=" + os.Getenv("PATH"), "NATS_URL=" + q.url}, l.env, env)
	p.cmd.Stderr = log
	p.stdin, err = p.cmd.StdinPipe()
	check(t, err)
	stdout, err := p.cmd.StdoutPipe()
	check(t, err)
	check(t, p.cmd.Start())
	go p.read(stdout)
	t.Cleanup(func() {
		<-p.exited
		if logged := p.logged(); t.Failed() && logged != "" {
			t.Logf("log of the %s program:\n%s", p.name, logged[max(len(logged)-4000, 0):])
		}
	})
	return p
}

// launch starts a program, and waits until it reads commands. A time limit then does not include its loading.
func (q queue) launch(l language, env ...string) *program {
	q.t.Helper()
	p := q.start(l, env...)
	p.send("drain", object{"queue": "not a name", "task": "echo", "args": object{}}).fails("invalid")
	return p
}

func (p *program) hasExited() bool {
	select {
	case <-p.exited:
		return true
	default:
		return false
	}
}

// awaitLog waits until the log has the texts.
func (p *program) awaitLog(texts ...string) {
	p.t.Helper()
	for _, text := range texts {
		eventually(p.t, func() error { return match(p.name+": the log", p.logged(), regexp.QuoteMeta(text)) })
	}
}

func (p *program) read(stdout io.Reader) {
	defer close(p.exited)
	lines := bufio.NewScanner(stdout)
	for lines.Buffer(nil, 16<<20); lines.Scan(); {
		l := line{read: time.Now()}
		switch err := json.Unmarshal(lines.Bytes(), &l); {
		case err != nil:
			if p.t.Context().Err() == nil {
				p.t.Errorf("the %s program printed %.200q: %v", p.name, lines.Bytes(), err)
			}
		case l.Event == "run":
			p.runs <- l
		case l.Event == "step":
			p.tries <- l
		case l.Event == "busy":
			p.busyRuns.Add(1)
		case l.Event == "span":
			p.spans <- l
		default:
			p.mu.Lock()
			if reply, ok := p.replies[l.ID]; ok {
				reply <- l
			}
			delete(p.replies, l.ID)
			p.mu.Unlock()
		}
	}
	_ = p.cmd.Wait() // the scenarios that care read ProcessState
}

func (p *program) logged() string {
	text, _ := os.ReadFile(p.log)
	return string(text)
}

// receive waits for a line of the program.
func (p *program) receive(from <-chan line, awaited string) line {
	p.t.Helper()
	select {
	case l := <-from:
		return l
	case <-p.exited:
		if len(from) > 0 {
			return <-from
		}
		p.t.Fatalf("the %s program exited (%v) before %s", p.name, p.cmd.ProcessState, awaited)
	case <-bounded(p.t).Done():
		p.t.Fatalf("%s: timed out waiting for %s", p.name, awaited)
	}
	return line{}
}

func (p *program) signal(s syscall.Signal) {
	p.t.Helper()
	check(p.t, p.cmd.Process.Signal(s))
}

func (p *program) kill() {
	p.t.Helper()
	p.signal(syscall.SIGKILL)
	<-p.exited
}

// A call is a command that was sent.
type call struct {
	p     *program
	id    int
	text  string
	reply chan line
}

func (p *program) send(do string, fields ...object) call {
	p.t.Helper()
	c, err := p.trySend(do, fields...)
	check(p.t, err)
	return c
}

// trySend is send for a program that may have exited.
func (p *program) trySend(do string, fields ...object) (call, error) {
	p.t.Helper()
	p.mu.Lock()
	p.lastID++
	c := call{p: p, id: p.lastID, reply: make(chan line, 1)}
	p.replies[c.id] = c.reply
	p.mu.Unlock()
	command := object{"id": c.id, "do": do, "queue": p.queue}
	for _, f := range fields {
		maps.Copy(command, f)
	}
	text := encode(p.t, command)
	c.text = text[:min(len(text), 300)]
	_, err := io.WriteString(p.stdin, text+"\n")
	return c, err
}

func (c call) wait() line {
	c.p.t.Helper()
	return c.p.receive(c.reply, "the reply to "+c.text)
}

// ok waits for the reply, which must not be an error.
func (c call) ok() json.RawMessage {
	c.p.t.Helper()
	l := c.wait()
	if l.Error != nil {
		c.p.t.Fatalf("%s: %s: %+v", c.p.name, c.text, *l.Error)
	}
	return l.OK
}

// is requires a reply that equals want as JSON.
func (c call) is(want any) {
	c.p.t.Helper()
	if got := c.ok(); !sameJSON(c.p.t, got, want) {
		c.p.t.Fatalf("%s: %s:\n got %.500s\nwant %.500s", c.p.name, c.text, got, encode(c.p.t, want))
	}
}

// fails requires an error whose message has the texts. kinds lists the accepted kinds, or is empty for any.
func (c call) fails(kinds string, texts ...string) failure {
	c.p.t.Helper()
	l := c.wait()
	if l.Error == nil || (kinds != "" && !slices.Contains(strings.Fields(kinds), l.Error.Kind)) {
		c.p.t.Fatalf("%s: %s: got %.200s, %+v; want an error of the kind %q", c.p.name, c.text, l.OK, l.Error, kinds)
	}
	contains(c.p.t, l.Error.Message, texts...)
	return *l.Error
}

// A job is the handle that an enqueue has returned.
type job struct {
	Seq       uint64
	Duplicate bool

	p  *program
	id int
}

func (c call) job() job {
	c.p.t.Helper()
	j := decode[job](c.p.t, c.ok())
	j.p, j.id = c.p, c.id
	return j
}

func (j job) send(do string, fields ...object) call {
	j.p.t.Helper()
	return j.p.send(do, append(fields, object{"handle": j.id})...)
}

func (j job) result() call {
	j.p.t.Helper()
	return j.send("result")
}

// tryEnqueue sends a job with the arguments of the tasks echo and remote.
func (p *program) tryEnqueue(task string, value any, options object) call {
	p.t.Helper()
	if options == nil {
		options = object{}
	}
	return p.send("enqueue", object{"task": task, "args": object{"value": value}, "options": options})
}

func (p *program) enqueue(task string, value any, options object) job {
	p.t.Helper()
	return p.tryEnqueue(task, value, options).job()
}

// enqueueMany requires that all jobs are stored, and returns their sequences.
func (p *program) enqueueMany(task string, count int, args, options object) (seqs []uint64) {
	p.t.Helper()
	jobs := slices.Repeat(list{object{"args": args, "options": options}}, count)
	for i, outcome := range decode[[]line](p.t, p.send("enqueue_many", object{"task": task, "jobs": jobs}).ok()) {
		if outcome.Error != nil {
			p.t.Fatalf("%s: job %d of %d: %+v", p.name, i, count, *outcome.Error)
		}
		seqs = append(seqs, outcome.Seq)
	}
	equal(p.t, "outcomes", len(seqs), count)
	return seqs
}

// work starts the program's worker, by default for all tasks.
func (p *program) work(settings ...object) call {
	p.t.Helper()
	defaults := object{"tasks": list{"echo", "double", "join", "remote"}, "concurrency": 10}
	return p.send("work", append([]object{defaults}, settings...)...)
}

// worker starts a program and its worker.
func (q queue) worker(l language, settings ...object) *program {
	q.t.Helper()
	p := q.start(l)
	p.work(settings...)
	return p
}

// A run is one run of the task remote.
type run struct {
	line
	p *program
}

func (p *program) nextRun() run {
	p.t.Helper()
	return run{line: p.receive(p.runs, "a run of the task remote"), p: p}
}

// attempt waits for the next run, which must be this attempt of its job.
func (p *program) attempt(want int) run {
	p.t.Helper()
	r := p.nextRun()
	if r.Attempt != want {
		p.t.Fatalf("%s: job %d runs as attempt %d, want %d", p.name, r.Seq, r.Attempt, want)
	}
	return r
}

func (r run) send(do string, fields ...object) call {
	r.p.t.Helper()
	return r.p.send(do, append(fields, object{"run": r.Run})...)
}

func (r run) finish(result any) {
	r.p.t.Helper()
	r.send("return", object{"value": result}).ok()
}

// runStep requires that a step is executed.
func (r run) runStep(name string, value any) {
	r.p.t.Helper()
	r.send("step", object{"name": name, "value": value}).is(object{"ran": true, "value": value})
}

// savedStep requires that a step returns its saved value without being executed.
func (r run) savedStep(name string, value any) {
	r.p.t.Helper()
	r.send("step", object{"name": name, "value": "repeated"}).is(object{"ran": false, "value": value})
}

func encode(t *testing.T, v any) string {
	t.Helper()
	text, err := json.Marshal(v)
	check(t, err)
	return string(text)
}

func decode[T any](t *testing.T, text []byte) (v T) {
	t.Helper()
	if len(text) > 0 {
		check(t, json.Unmarshal(text, &v))
	}
	return v
}

func sameJSON(t *testing.T, got []byte, want any) bool {
	t.Helper()
	return reflect.DeepEqual(decode[any](t, got), decode[any](t, []byte(encode(t, want))))
}
