package suite

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// A crew is the two programs of a language: one runs the jobs of all trees, and the other makes the operators' calls.
type crew struct {
	runner, caller *program
	trees          sync.Map // by name, which is the first part of each job's name
	steps          sync.Map // the function of the next step of each run
	branches       atomic.Int64
}

func newCrew(q queue, l language) *crew {
	var playing sync.WaitGroup
	q.t.Cleanup(playing.Wait)
	c := &crew{runner: q.launch(l), caller: q.launch(l)}
	playing.Go(func() {
		for {
			select {
			case started := <-c.runner.runs:
				name := strings.Trim(string(started.Value), `"`)
				treeName, _, _ := strings.Cut(name, "/")
				owner, _ := c.trees.Load(treeName)
				playing.Go(treeRun{owner.(*tree), started, name}.play) //nolint:errcheck // the map holds nothing else
			case started := <-c.runner.tries:
				step, _ := c.steps.Load(started.Run)
				playing.Go(step.(func())) //nolint:errcheck // the map holds nothing else
			case <-c.runner.exited:
				return
			}
		}
	})
	return c
}

// serve starts a worker for a queue, and waits until it has declared its tasks.
func (c *crew) serve(q queue) queue {
	_, err := c.runner.trySend("work", object{
		"queue": q.name, "tasks": list{"echo"}, "variants": taskVariants(), "concurrency": 30,
	})
	check(q.t, err)
	q.state("")
	_, ok := c.caller.try("enqueue", object{"queue": q.name, "task": "echo", "args": object{}, "options": object{}})
	equal(q.t, "the first job is stored", ok, true)
	q.await(1, "done")
	return q
}

// A tree is the jobs of one generated program. A job's argument is its name: the name of its parent's map, a dot, and its
// position. The name of a call is its job's name, a slash, and its place in the plot.
type tree struct {
	*crew
	queue
	prefix      string
	firstSeq    uint64
	deleted     []uint64                  // the dead letters that the operator has deleted
	deletedJobs []uint64                  // the jobs that it has deleted as messages
	purged      map[uint64]*jsapi.JobInfo // see recall
	replaceable bool                      // the root has a unique name, and so has each only child
	approving   bool                      // waits for an approval get it
	held        chan chan struct{}        // a job has reached the awaited moment, and continues when the inner channel is closed

	mu         sync.Mutex
	plots      map[string]plot
	uniques    map[string]string // by the name of the job
	fixed      bool
	countdown  int // the moments until the awaited one
	busy       int // the steps that are running
	executions map[string][]*execution
	forgotten  []string        // the jobs and calls whose steps may run once more
	rescued    map[string]bool // the maps whose failure a handler has seen and caught
}

// An execution is one call of a step's function that has succeeded.
type execution struct {
	seq   uint64
	saved bool // the handler has got its value
}

func (c *crew) newTree(q queue, name string) *tree {
	t := &tree{
		crew: c, queue: q, prefix: name, firstSeq: q.state("").LastSeq + 1, held: make(chan chan struct{}, 1),
		plots: map[string]plot{}, uniques: map[string]string{}, purged: map[uint64]*jsapi.JobInfo{},
		executions: map[string][]*execution{}, rescued: map[string]bool{},
	}
	c.trees.Store(name, t)
	return t
}

func (t *tree) locked(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
}

func (t *tree) fix() { t.locked(func() { t.fixed = true }) }

func (t *tree) isFixed() (fixed bool) {
	t.locked(func() { fixed = t.fixed })
	return fixed
}

// cast returns the arguments of a job. Its unique name may be empty.
func (t *tree) cast(name string, code plot, unique string) object {
	t.locked(func() { t.plots[name], t.uniques[name] = code, unique })
	return object{"value": name}
}

// calls returns the durable calls of a plot by their places.
func (p plot) calls() map[string]scene {
	calls := map[string]scene{}
	for i, s := range p {
		s.addCalls(fmt.Sprint(i), calls)
	}
	return calls
}

func (s scene) addCalls(place string, calls map[string]scene) {
	for i, part := range s.parallel {
		part.addCalls(s.placeOf(place, i), calls)
	}
	if s.parallel == nil && s.do != "fail" {
		calls[place] = s
	}
}

// placeOf returns the place of a part of the scene. Branches have letters, and the calls of a branch have numbers.
func (s scene) placeOf(place string, part int) string {
	if s.do == "seq" {
		return fmt.Sprint(place, part)
	}
	return branchPlace(place, part)
}

func branchPlace(place string, branch int) string { return fmt.Sprintf("%s%c", place, 'a'+branch) }

// stopAfter sets the moment that awaitMoment waits for, or with 0 none. A moment is the start of a run or of a step.
func (t *tree) stopAfter(moments int) { t.locked(func() { t.countdown = moments }) }

func (t *tree) passMoment() {
	var resumed chan struct{}
	t.locked(func() {
		t.countdown--
		if t.countdown == 0 {
			resumed = make(chan struct{})
			t.held <- resumed
		}
	})
	if resumed != nil {
		select {
		case <-resumed:
		case <-t.runner.exited:
		}
	}
}

// awaitMoment returns the function that lets the held job continue, or nil if the tree has come to rest first.
func (t *tree) awaitMoment() (resume func(), err error) {
	const poll = 15 * time.Millisecond
	var previous string
	for deadline := time.Now().Add(patience / 2); len(t.held) == 0; <-time.After(poll) {
		state, resting := t.look()
		if resting && state == previous {
			break
		}
		previous = state
		if time.Now().After(deadline) {
			err = fmt.Errorf("its stored jobs are %s", state)
			break
		}
	}
	t.stopAfter(0)
	if len(t.held) == 0 {
		return nil, err
	}
	resumed := <-t.held
	return sync.OnceFunc(func() { close(resumed) }), err
}

// look describes the stored jobs, and reports whether they all wait for an approval, directly or through a child.
func (t *tree) look() (state string, resting bool) {
	t.locked(func() { resting = t.busy == 0 })
	stored := decode[struct{ Jobs []*jsapi.JobInfo }](t.t, t.request("$JS.API.JOB.LIST."+t.name, `{"limit":200}`)).Jobs
	for _, j := range stored {
		waits := j.Waits
		state += fmt.Sprint(j.Seq, " ", j.State, " ", j.HeldBy, waits, j.Journal, "; ")
		resting = resting && len(waits) > 0 && (j.State == jsapi.JobDelayed || j.State == jsapi.JobWaiting)
		resting = resting && !t.awaitsWake(j)
		for _, wait := range waits {
			isChild := func(other *jsapi.JobInfo) bool { return slices.Contains(other.Batches, wait.Batch) }
			switch {
			case len(wait.Signals) == 0:
				resting = resting && (slices.ContainsFunc(stored, isChild) || t.hasPendingMember(wait.Batch))
			case t.approving:
				resting = false
				t.ask("SIGNAL", object{"seq": j.Seq, "name": wait.Signals[0], "value": []byte("true")})
			}
		}
	}
	return state, resting
}

// hasPendingMember also sees a job that stands in for a duplicate, whose own info does not name the batch.
func (t *tree) hasPendingMember(batch string) bool {
	reply, err := t.nc.Request("$JS.API.JOB.INFO."+t.name, []byte(encode(t.t, object{"batch": batch})), patience)
	check(t.t, err)
	return decode[struct{ Pending uint64 }](t.t, reply.Data).Pending > 0
}

// awaitsWake reports whether a suspended job has a parallel branch that is neither waiting nor done. A handler with threads or
// goroutines may be suspended just before one of them fails or makes its call. Its library must then make the job ready again.
func (t *tree) awaitsWake(j *jsapi.JobInfo) bool {
	if len(j.Waits) != 1 {
		return false
	}
	sibling := siblingBranch(j.Waits[0].Name)
	if sibling == "" {
		return false
	}
	var state string
	for _, head := range t.journalHeads(j.Seq) {
		if head.Name == sibling {
			state = head.State
		}
	}
	return state != "done"
}

// siblingBranch returns the place of the call that runs in parallel with another, or "" if there is none.
func siblingBranch(name string) string {
	if place, isMapOfPool := strings.CutSuffix(name, "a0"); isMapOfPool {
		return place + "b1"
	}
	switch place := strings.TrimRight(name, "ab"); name {
	case place:
		return ""
	case branchPlace(place, 0):
		return branchPlace(place, 1)
	default:
		return branchPlace(place, 0)
	}
}

// A journalHead is an entry of a journal, without its value.
type journalHead struct {
	Kind, Name, State string
	Names             []string
}

func (t *tree) journalHeads(seq uint64) (heads []journalHead) {
	if journal := t.ask("INFO", object{"seq": seq, "journal_from": 0}).Journal; journal != nil {
		for line := range strings.Lines(journal.Lines) {
			heads = append(heads, decode[journalHead](t.t, []byte(strings.Split(line, "\t")[1])))
		}
	}
	return heads
}

// ask sends a request about a job. The reply has the sequence 0 if the server has rejected it.
func (t *tree) ask(verb string, request object) *jsapi.JobInfo {
	reply, err := t.nc.Request("$JS.API.JOB."+verb+"."+t.name, []byte(encode(t.t, request)), patience)
	check(t.t, err)
	return decode[*jsapi.JobInfo](t.t, reply.Data)
}

// clear leaves the queue empty for the next tree.
func (t *tree) clear() {
	t.request("$JS.API.STREAM.PURGE."+t.name, "")
	t.request("$JS.API.STREAM.PURGE."+t.name+"_DEAD", "")
}

// A treeRun is one run of a job of a tree.
type treeRun struct {
	tree *tree
	line line
	job  string
}

func (r treeRun) play() {
	t := r.tree
	if r.line.Failure.State != "" {
		r.send(object{"do": "return"})
		return
	}
	t.passMoment()
	var code plot
	t.locked(func() { code = t.plots[r.job] })
	for i, s := range code {
		if !r.perform(s, fmt.Sprint(i)) {
			return
		}
	}
	r.send(object{"do": "return", "value": r.job})
}

// perform reports whether the run continues behind a scene.
func (r treeRun) perform(s scene, place string) bool {
	t := r.tree
	if s.do == "fail" {
		if t.isFixed() {
			return true
		}
		r.send(object{"do": "permanent", "text": "injected failure"})
		return false
	}
	var executions []*execution
	reply := r.send(r.command(s, place, r.line.Run, &executions))
	if s.do == "rescue" && reply != nil && reply.Kind == "step_failed" {
		t.locked(func() { t.rescued[r.job+"/"+place] = true })
		return r.perform(scene{do: "step"}, place+"-undo")
	}
	if s.do == "survive" && reply != nil && reply.Kind == "step_failed" {
		return r.perform(scene{do: "step"}, place+fallbackSuffix)
	}
	t.locked(func() {
		for _, e := range executions {
			e.saved = reply == nil
		}
	})
	return reply == nil
}

// command returns the command for a scene. The executions of its steps are added to a list.
func (r treeRun) command(s scene, place string, run int, executions *[]*execution) object {
	t := r.tree
	switch s.do {
	case "sleep":
		return object{"do": "sleep", "name": place, "ms": s.ms}
	case "approval":
		return object{"do": "wait_for", "name": place, "ms": time.Hour.Milliseconds()}
	case "map", "rescue":
		return r.mapCommand(s, place)
	case "all", "pool", "seq":
		var calls list
		for i, part := range s.parallel {
			calls = append(calls, r.command(part, s.placeOf(place, i), t.newBranch(), executions))
		}
		return object{"do": s.do, "calls": calls, "limit": s.limit, "style": s.style}
	case "saga":
		return object{"do": "saga", "calls": list{
			r.command(scene{do: "bug"}, place, t.newBranch(), executions),
			r.command(scene{do: "step"}, place+refundSuffix, t.newBranch(), executions),
		}}
	case "survive":
		command := r.command(scene{do: "bug"}, place, run, executions)
		command["recover"] = true
		return command
	}
	t.steps.Store(run, func() { r.runStep(s, r.job+"/"+place, run, executions) })
	return object{"do": "step", "name": place, "remote": true, "run": run}
}

// These end the names of the steps with which a handler reacts to the failure of a step.
const (
	refundSuffix   = "-refund"
	fallbackSuffix = "-fallback"
)

// newBranch returns a number that no run has.
func (c *crew) newBranch() int { return 1<<30 + int(c.branches.Add(1)) }

func (r treeRun) mapCommand(s scene, place string) object {
	t := r.tree
	command := object{"do": "map", "name": place, "task": s.task, "recover": s.do == "rescue"}
	var unique string
	if t.replaceable && len(s.children) == 1 && t.runner.name != "js" { // whose map takes no options
		unique = r.job + "/" + place
		command["options"] = object{"unique": unique}
	}
	var items list
	for i, child := range s.children {
		items = append(items, t.cast(fmt.Sprintf("%s/%s.%d", r.job, place, i), child, unique))
	}
	command["items"] = items
	return command
}

func (r treeRun) runStep(s scene, name string, run int, executions *[]*execution) {
	t := r.tree
	t.locked(func() { t.busy++ })
	defer t.locked(func() { t.busy-- })
	t.passMoment()
	if s.do == "bug" && t.isFixed() {
		s = scene{do: "step"}
	}
	<-time.After(time.Duration(s.ms) * time.Millisecond)
	if s.do == "bug" {
		t.runner.try("permanent", object{"run": run, "text": "injected failure"})
		return
	}
	t.locked(func() {
		e := &execution{seq: r.line.Seq}
		t.executions[name], *executions = append(t.executions[name], e), append(*executions, e)
		// After a reaction, the failure counts as the step's saved outcome, so another try is a violation.
		if failed := strings.TrimSuffix(strings.TrimSuffix(name, refundSuffix), fallbackSuffix); t.executions[failed] == nil {
			t.executions[failed] = []*execution{{seq: r.line.Seq, saved: true}}
		}
	})
	t.runner.try("return", object{"run": run, "value": name})
}

// send returns the error of a command, or nil. After a suspension it may not return until the worker has exited.
func (r treeRun) send(command object) *failure {
	_, err := r.tree.runner.outcome(command, object{"run": r.line.Run})
	return err
}

// outcome is like try, and returns the error. One of the fields is "do".
func (p *program) outcome(fields ...object) (json.RawMessage, *failure) {
	if c, err := p.trySend("", fields...); err == nil {
		select {
		case reply := <-c.reply:
			return reply.OK, reply.Error
		case <-p.exited:
		}
	}
	return nil, &failure{Kind: "other", Message: "the program has exited"}
}

// A member is one job of a tree, through all its redrives, as the server has reported it at one time.
type member struct {
	*jsapi.JobInfo                  // the latest
	lives          []*jsapi.JobInfo // one for each sequence, oldest first
	name, task     string
	unique         string
	code           plot
	parent         *member
	children       family

	step   string // the saved call that the operator would make it forget
	answer answer // to the operator's action on it
}

type family []*member

// snapshot returns the tree's jobs by name, without the failure jobs.
func (t *tree) snapshot() (jobs family) {
	bySeq := map[uint64]*member{}
	for seq, last := t.firstSeq, t.state("").LastSeq; seq <= last; seq++ {
		info := t.recall(seq)
		if info.Seq != seq || info.FailureOf != 0 {
			continue
		}
		if slices.Contains(t.deleted, info.DeadSeq) {
			info.DeadSeq = 0
		}
		if slices.Contains(t.deletedJobs, seq) && info.State == jsapi.JobDone {
			info.State = jsapi.JobCancelled // the ack of its run has changed its record, but not its batches
		}
		m := &member{name: decode[struct{ Value string }](t.t, info.Data).Value, parent: bySeq[info.Parent]}
		t.locked(func() { m.code, m.unique = t.plots[m.name], t.uniques[m.name] })
		_, m.task, _ = strings.Cut(info.Subject, ".")
		if len(info.RedrivenFrom) > 0 && bySeq[info.RedrivenFrom[0]] != nil {
			m = bySeq[info.RedrivenFrom[0]]
		} else {
			jobs = append(jobs, m)
		}
		m.JobInfo, m.lives, bySeq[seq] = info, append(m.lives, info), m
	}
	slices.SortStableFunc(jobs, func(a, b *member) int { return strings.Compare(a.name, b.name) })
	for _, m := range jobs {
		if m.parent != nil {
			m.parent.children = append(m.parent.children, m)
		}
	}
	return jobs
}

func (f family) filter(wanted func(*member) bool) family {
	return slices.DeleteFunc(slices.Clone(f), func(m *member) bool { return !wanted(m) })
}

// find returns the member of this snapshot that is a member of an earlier one.
func (f family) find(earlier *member) *member {
	return f[slices.IndexFunc(f, func(m *member) bool { return m.id() == earlier.id() })]
}

func (m *member) id() uint64            { return m.lives[0].Seq }
func (m *member) isLive() bool          { return !m.State.Final() }
func (m *member) isCancelled() bool     { return m.State == jsapi.JobCancelled }
func (m *member) hasLetter() bool       { return m.State == jsapi.JobDead && m.DeadSeq != 0 }
func (m *member) isUnfinished() bool    { return m.isLive() || m.hasLetter() }
func (m *member) cancelsChildren() bool { return strings.HasPrefix(m.task, cancelsTask) }

// hasReturned is also true of a cancelled job whose handler has returned before it learned of the cancel.
func (m *member) hasReturned() bool { return m.State == jsapi.JobDone || m.Finished }

// hasEndedItsChildren reports whether a job is done, and has thereby cancelled its unfinished descendants.
func (m *member) hasEndedItsChildren() bool { return m.State == jsapi.JobDone && m.cancelsChildren() }

func (m *member) isTopmostLetter() bool {
	return m.hasLetter() && !slices.ContainsFunc(m.ancestors(), (*member).hasLetter)
}

// mapName returns the name of the call that has started a child.
func (m *member) mapName() string { return m.name[:strings.LastIndex(m.name, ".")] }

func (m *member) ancestors() family {
	if m.parent == nil {
		return nil
	}
	return append(m.parent.ancestors(), m.parent)
}

func (m *member) withDescendants() family {
	jobs := family{m}
	for _, child := range m.children {
		jobs = append(jobs, child.withDescendants()...)
	}
	return jobs
}

func (m *member) String() string {
	var states []string
	for _, life := range m.lives {
		state := fmt.Sprint("#", life.Seq, " ", life.State)
		for _, failed := range life.Errors {
			if !strings.Contains(failed.Text, "injected failure") {
				state += fmt.Sprintf(" %.200q", failed.Text)
			}
		}
		states = append(states, state)
	}
	return fmt.Sprintf("%s (%s)", m.name, strings.Join(states, ", "))
}
