package suite

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A plot is the code of one workflow. Every plot starts with a step.
type plot []scene

// A scene is one operation: step, sleep, approval, chat, map or fail. The operator's trees have no chat, but these others:
// bug, a step that fails; rescue, a map whose failure the handler catches and acts on; all, for parallel calls; pool,
// for branches of the kind seq, of which only some run at once; survive, a bug that the handler catches; and saga, a bug that
// it catches, compensates and throws again.
type scene struct {
	do       string
	ms       int // of the step, the sleep, or the chat's idle time
	children []plot
	task     string // of the children in an operator's tree
	parallel plot
	limit    int    // of a pool
	style    string // of a pool
}

// A release is one deploy of all plots. From version 2 on, the steps of new jobs have other names. A bad release expects
// a sleep in place of a saved first step.
type release struct {
	version int
	bad     bool
}

// A player is the handler of many jobs on several workers at once. The argument of a job is its name, which for a child
// starts with its parent's name and a slash.
type player struct {
	queue
	language language
	caller   *program
	playing  sync.WaitGroup

	mu    sync.Mutex
	roles map[string]*role
}

// A role is what one job is to do, and what it has done.
type role struct {
	plot plot
	// usesDefaults is set for a job of defaultsTask.
	usesDefaults bool
	// round counts the handler's successes, each of which an unread message may turn into a restart.
	round     int
	firstStep bool           // is saved in this round
	starts    map[string]int // of steps, by round and scene, or by the message that they answer
	lastStart time.Time
	undone    time.Time // when its failure job started
	confirmed []string  // messages
	cancelled bool
	debounced bool     // a later job replaces it
	replaces  bool     // it is such a later job
	inLetter  []string // the messages in its dead letter
}

func (q queue) newPlayer(l language) *player {
	p := &player{queue: q, language: l, caller: q.launch(l), roles: map[string]*role{}}
	q.t.Cleanup(p.playing.Wait)
	return p
}

// cast adds a role unless it exists.
func (p *player) cast(name string, code plot) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.roles[name] == nil {
		p.roles[name] = &role{plot: code, starts: map[string]int{}}
	}
}

// update changes a role, and returns a copy of it.
func (p *player) update(name string, change func(*role)) role {
	p.mu.Lock()
	defer p.mu.Unlock()
	change(p.roles[name])
	return *p.roles[name]
}

// defaultsTask is like remote, but has neither the option on_unread nor on_replace.
const defaultsTask = "defaults"

// deploy starts a worker, and returns the function that shuts it down.
func (p *player) deploy(code release) (stop func()) {
	options := object{"version": code.version, "on_unread": "restart", "concurrency": 20}
	options["variants"] = list{object{"as": defaultsTask, "workflow": true, "on_failure": true, "version": code.version}}
	worker := p.start(p.language).readyWork(withFailureTask, options).program
	var steps sync.Map // a channel for the step events of each run
	p.playing.Go(func() {
		for {
			select {
			case started := <-worker.runs:
				a := &actor{p, run{started, worker}, code, strings.Trim(string(started.Value), `"`), make(chan line, 1)}
				steps.Store(started.Run, a.steps)
				p.playing.Go(a.play)
			case started := <-worker.tries:
				events, _ := steps.Load(started.Run)
				events.(chan line) <- started //nolint:errcheck // the map holds nothing else
			case <-worker.exited:
				return
			}
		}
	})
	return func() {
		worker.signal(syscall.SIGTERM)
		<-worker.exited
	}
}

// An actor is one run of a role.
type actor struct {
	*player
	run   run
	code  release
	name  string
	steps chan line
}

func (a *actor) play() {
	if a.run.Failure.State != "" {
		a.update(a.name, func(r *role) { r.undone = a.run.read })
		a.try("return", nil)
		return
	}
	r := a.update(a.name, func(*role) {})
	if a.code.bad && r.firstStep {
		a.try("sleep", forAnHour(a.stepName("0")))
		return
	}
	for i, s := range r.plot {
		if !a.perform(s, fmt.Sprint(i), r.round) {
			return
		}
		a.update(a.name, func(r *role) { r.firstStep = true })
	}
	if !r.usesDefaults {
		a.update(a.name, func(r *role) { r.round, r.firstStep = r.round+1, false })
	}
	a.try("return", nil)
}

// perform reports whether the run continues behind a scene.
func (a *actor) perform(s scene, name string, round int) (ok bool) {
	switch s.do {
	case "step":
		ok = a.step(name, fmt.Sprintf("round %d, step %s", round, name), s.ms)
	case "sleep":
		_, ok = a.try("sleep", object{"name": name, "ms": s.ms})
	case "approval":
		_, ok = a.try("wait_for", forAnHour("approval"))
	case "chat":
		ok = a.chat(name, s.ms)
	case "map":
		var items list
		for i, child := range s.children {
			childName := fmt.Sprintf("%s/%d.%s.%d", a.name, round, name, i)
			a.cast(childName, child)
			items = append(items, object{"value": childName})
		}
		_, ok = a.try("map", object{"name": name, "task": "remote", "items": items})
	default:
		a.try("permanent", object{"text": "injected failure"})
	}
	return ok
}

func (a *actor) stepName(name string) string {
	if a.code.version >= 2 && a.run.Version >= 2 {
		return "renamed-" + name
	}
	return name
}

// chat answers messages until it is idle.
func (a *actor) chat(name string, idleMS int) bool {
	for turn := 0; ; turn++ {
		reply, ok := a.try("receive", object{"name": fmt.Sprint(name, "-question-", turn), "topic": "chat", "ms": idleMS})
		var question struct {
			Received bool
			Value    string
		}
		if !ok || json.Unmarshal(reply, &question) != nil || !question.Received {
			return ok
		}
		if !a.step(fmt.Sprint(name, "-answer-", turn), question.Value, 0) {
			return false
		}
	}
}

func (a *actor) step(name, effect string, ms int) bool {
	c, err := a.run.p.trySend("step", object{"run": a.run.Run, "name": a.stepName(name), "remote": true})
	for err == nil {
		select {
		case started := <-a.steps:
			a.update(a.name, func(r *role) { r.starts[effect], r.lastStart = r.starts[effect]+1, started.read })
			<-time.After(time.Duration(ms) * time.Millisecond)
			_, err = a.run.p.trySend("return", object{"run": a.run.Run})
		case reply := <-c.reply:
			return reply.Error == nil
		case <-a.run.p.exited:
			return false
		}
	}
	return false
}

// try sends a command to the run, and reports whether it has succeeded.
func (a *actor) try(do string, fields object) (json.RawMessage, bool) {
	return a.run.p.try(do, fields, object{"run": a.run.Run})
}

// try is send and wait for any goroutine, and for a program that may exit.
func (p *program) try(do string, fields ...object) (json.RawMessage, bool) {
	c, err := p.trySend(do, fields...)
	if err != nil {
		return nil, false
	}
	select {
	case reply := <-c.reply:
		return reply.OK, reply.Error == nil
	case <-p.exited:
		return nil, false
	}
}

// say sends a message to a job, and reports whether that was confirmed.
func (p *player) say(name string, j job, text string) bool {
	_, ok := p.caller.try("send", object{"handle": j.id, "name": "chat", "value": text})
	if ok {
		p.update(name, func(r *role) { r.confirmed = append(r.confirmed, text) })
	}
	return ok
}
