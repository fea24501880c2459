package suite

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// TestOracle is the part of the workflow oracle in which the server decides; see ../oracle/README.md.
func TestOracle(t *testing.T) {
	t.Parallel()
	selected, programs := oneLibrary(), 60
	if given, err := strconv.Atoi(os.Getenv("PROGRAMS")); err == nil {
		selected, programs = languages, given
	}
	for _, l := range selected {
		t.Run(l.name, func(t *testing.T) {
			for _, violation := range playGenerated(newQueue(t).newPlayer(l), programs) {
				t.Error(violation)
			}
		})
	}
}

func generatePlot(random *rand.Rand, depth int) plot {
	code := plot{{do: "step"}}
	for range 1 + random.IntN(4) {
		switch n := random.IntN(20); {
		case n < 7:
			code = append(code, scene{do: "step", ms: random.IntN(60)})
		case n < 11:
			code = append(code, scene{do: "sleep", ms: 1 + random.IntN(700)})
		case n < 15 && depth == 0:
			code = append(code, scene{do: "chat", ms: 1 + random.IntN(300)})
		case n < 19 && depth < 2:
			children := []plot{generatePlot(random, depth+1), generatePlot(random, depth+1)}
			code = append(code, scene{do: "map", children: children[random.IntN(2):]})
		case n == 19:
			return append(code, scene{do: "fail"})
		}
	}
	return code
}

// playGenerated runs generated plots through good, bad and rolled-back deploys, and returns the violations.
func playGenerated(p *player, programs int) []string {
	old, current := release{version: 1}, release{version: 2}
	deploys := [][]release{{old}, {{version: 1, bad: true}}, {old}, {old, current}, {old}, {current}}
	first, _ := strconv.Atoi(cmp.Or(os.Getenv("FIRST"), "1"))
	jobs := map[string]job{}
	for wave, releases := range deploys {
		var stops []func()
		for _, code := range releases {
			stops = append(stops, p.deploy(code))
		}
		var events sync.WaitGroup
		for seed := first + wave; seed < first+programs; seed += len(deploys) {
			name := fmt.Sprint("program ", seed)
			jobs[name] = p.startGenerated(name, rand.New(rand.NewPCG(uint64(seed), 0)), &events)
			<-time.After(10 * time.Millisecond) // so that the events meet jobs that run, and not a backlog
		}
		events.Wait()
		if wave < len(deploys)-1 {
			for _, stop := range stops {
				stop()
			}
		}
	}
	return p.judge(jobs)
}

// startGenerated enqueues a plot, and sends it messages and perhaps a cancel or a replacement at random times.
func (p *player) startGenerated(name string, random *rand.Rand, events *sync.WaitGroup) job {
	options, end := object{}, random.IntN(10)
	if end == 0 {
		options["ttl_ms"] = 1000
	}
	p.cast(name, generatePlot(random, 0))
	task := pick(random, "remote", defaultsTask, defaultsTask)
	replaced := task == defaultsTask && end > 6
	debounce := object{"debounce": object{"name": name, "delay_ms": 1}}
	if replaced {
		options = debounce
	}
	p.update(name, func(r *role) { r.cancelled, r.debounced, r.usesDefaults = end < 3, replaced, task == defaultsTask })
	j := p.caller.enqueue(task, name, options)
	later := func(event func()) {
		delay := time.Duration(random.IntN(800)) * time.Millisecond
		events.Go(func() {
			<-time.After(delay)
			event()
		})
	}
	for i := range random.IntN(4) {
		later(func() { p.say(name, j, fmt.Sprint("message ", i)) })
	}
	if replaced {
		successor := name + " again"
		p.cast(successor, plot{{do: "step"}})
		p.update(successor, func(r *role) { r.usesDefaults, r.replaces = true, true })
		later(func() {
			p.caller.try("enqueue", object{"task": task, "args": object{"value": successor}, "options": debounce})
		})
	}
	switch end {
	case 1:
		later(func() { p.caller.try("cancel", object{"handle": j.id}) })
	case 2: // as the console does. It fails if the job has ended.
		later(func() {
			_, _ = p.nc.Request("$JS.API.JOB.CANCEL."+p.name, fmt.Appendf(nil, `{"seq":%d}`, j.Seq), patience)
		})
	}
	return j
}

// judge waits until all jobs have ended, and returns the violations.
func (p *player) judge(jobs map[string]job) (violations []string) {
	within(p.t, time.Now(), 2*patience, func() error { return expect(p.state("").Messages, 0) })
	p.readUnreadLetters()
	p.mu.Lock()
	defer p.mu.Unlock()
	states := map[string]int{}
	for name, r := range p.roles {
		var found []string
		if j, isRoot := jobs[name]; isRoot {
			info := p.info(j.Seq)
			states[info.State]++
			found = r.checkEnd(&info)
		}
		if r.replaces && len(r.starts) == 0 {
			found = append(found, "the replacement never ran")
		}
		for effect, count := range r.starts {
			if count > 1 {
				found = append(found, fmt.Sprintf("%s ran %d times", effect, count))
			}
		}
		for i := range name {
			if ancestor := p.roles[name[:i]]; name[i] == '/' && !ancestor.undone.IsZero() && r.lastStart.After(ancestor.undone) {
				found = append(found, "a step started after the failure job of "+name[:i])
			}
		}
		for _, violation := range found {
			violations = append(violations, name+": "+violation)
		}
	}
	p.t.Logf("%d jobs with their children; the parents are %v", len(p.roles), states)
	slices.Sort(violations)
	return violations
}

// readUnreadLetters notes the messages of each job that have become a dead letter.
func (p *player) readUnreadLetters() {
	for from, more := uint64(0), true; more; more = from != 0 {
		request := encode(p.t, object{"view": "ended", "state": "dead", "from": from})
		page := decode[jsapi.JobListResponse](p.t, p.request("$JS.API.JOB.LIST."+p.name, request))
		for i := range page.Jobs {
			letter := &page.Jobs[i]
			if !strings.Contains(letter.Errors[0].Text, "is done, but has not received") {
				continue
			}
			record := decode[jsapi.JobInfo](p.t, p.request("$JS.API.JOB.INFO."+p.name, fmt.Sprintf(`{"seq":%d}`, letter.Seq)))
			p.update(decode[struct{ Value string }](p.t, record.Data).Value, func(r *role) {
				for _, message := range record.UnreadMessages {
					r.inLetter = append(r.inLetter, decode[string](p.t, message.Value))
				}
			})
		}
		from = page.Next
	}
}

// checkMessages requires that a job which is done has answered each confirmed message, or has left it in a dead letter. By
// default, a chat at the end of a plot answers them all, and a plot without a chat leaves them in its record.
func (r *role) checkMessages(chats bool) (violations []string) {
	mayLeaveLetter := r.usesDefaults && chats && r.plot[len(r.plot)-1].do != "chat"
	for _, message := range r.confirmed {
		switch answered, inLetter := r.starts[message] > 0, slices.Contains(r.inLetter, message); {
		case inLetter && (answered || !mayLeaveLetter):
			violations = append(violations, message+" is a dead letter without need")
		case !inLetter && !answered && (chats || !r.usesDefaults):
			violations = append(violations, message+" was confirmed, and not answered")
		}
	}
	return violations
}

func (r *role) checkEnd(info *jobInfo) (violations []string) {
	var lastError string
	if len(info.Errors) > 0 {
		lastError = info.Errors[len(info.Errors)-1].Text
	}
	chats := slices.ContainsFunc(r.plot, func(s scene) bool { return s.do == "chat" })
	switch {
	case info.State == "done":
		violations = r.checkMessages(chats)
		for i, s := range r.plot {
			if s.do == "step" && r.starts[fmt.Sprint("round 0, step ", i)] == 0 {
				violations = append(violations, fmt.Sprintf("step %d never ran", i))
			}
		}
	case r.debounced && info.Reason == "replaced":
		if len(r.starts) > 0 {
			violations = append(violations, "a replacement has dropped it after a step")
		}
	case info.State == "dead" && !chats && !r.usesDefaults && strings.Contains(lastError, "unread messages"):
		if !r.undone.IsZero() {
			violations = append(violations, "its handler has returned, but it has a failure job")
		}
	case r.undone.IsZero():
		violations = append(violations, "it is "+info.State+" without a failure job")
	case info.State == "cancelled" && r.cancelled, strings.Contains(lastError, "injected failure"):
	default:
		violations = append(violations, fmt.Sprintf("it is %s: %.200s", info.State, lastError))
	}
	return violations
}

func TestOrdersAndChatsPassThroughDeploys(t *testing.T) {
	if !soak {
		t.Skip("it takes minutes; set SOAK=1")
	}
	for _, l := range libraries() {
		t.Run(l.name, func(t *testing.T) {
			c := startCluster(t, 3)
			s := &shop{player: newQueueOn(t, c).newPlayer(l), jobs: map[string]job{}, chats: make([]string, 20)}
			good := release{version: 1}
			stop := s.deploy(good)
			s.order(100)
			s.talk("first")
			for _, j := range s.orders {
				s.await(j.Seq, "delayed")
			}
			stop()

			stop = s.deploy(release{version: 1, bad: true})
			for _, j := range s.approve(50) {
				eventually(t, func() error { return expect(s.info(j.Seq).HeldBy, "unreadable") })
			}
			s.talk("during the bad deploy")
			stop()

			stop = s.deploy(good)
			s.talk("after the rollback")
			s.deploy(release{version: 2})
			s.order(50)
			check(t, leaderOf(t, c).Kill())
			s.order(50)
			s.talk("with both versions")
			s.approve(100)
			stop()
			s.approve(50)
			s.talk("last")

			for _, violation := range s.judge(s.jobs) {
				t.Error(violation)
			}
			equal(t, "dead letters", s.state("_DEAD").Messages, 0)
		})
	}
}

// A shop has orders, which are charged, approved and shipped, and chats that end when they are idle.
type shop struct {
	*player
	jobs   map[string]job
	orders []job    // that await their approval
	chats  []string // the name of each user's latest job
}

func (s *shop) start(code plot) string {
	name := fmt.Sprint("job ", len(s.jobs))
	s.cast(name, code)
	s.jobs[name] = s.caller.enqueue("remote", name, nil)
	return name
}

func (s *shop) order(count int) {
	for range count {
		s.orders = append(s.orders, s.jobs[s.start(plot{{do: "step"}, {do: "approval"}, {do: "step"}})])
	}
}

func (s *shop) approve(count int) (approved []job) {
	approved, s.orders = s.orders[:count], s.orders[count:]
	for _, j := range approved {
		j.send("signal", object{"name": "approval", "value": true}).ok()
	}
	return approved
}

// talk sends each user's chat a message, and starts a new job if that one has ended.
func (s *shop) talk(text string) {
	for user, name := range s.chats {
		for name == "" || !s.say(name, s.jobs[name], text) {
			name = s.start(plot{{do: "step"}, {do: "chat", ms: 300}})
		}
		s.chats[user] = name
	}
}
