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
	"sync/atomic"
	"testing"
)

// TestOracleWithOperator is the part of the workflow oracle in which an operator interferes; see ../oracle/README.md.
func TestOracleWithOperator(t *testing.T) {
	t.Parallel()
	const sample = 12
	first, _ := strconv.Atoi(cmp.Or(os.Getenv("FIRST"), "1"))
	programs, err := strconv.Atoi(os.Getenv("PROGRAMS"))
	for i, l := range languages {
		if err != nil { // the small sample has other programs in each language
			first, programs = 1+i*sample, sample
		}
		t.Run(l.name, func(t *testing.T) {
			for _, report := range operateGenerated(t, l, first, programs) {
				t.Error(report)
			}
		})
	}
}

// A lane is a queue that has one tree at a time, so that a bulk action reaches no other program.
type lane int

func (l lane) String() string { return fmt.Sprint("lane ", int(l)) }

// operateGenerated runs generated programs, and returns a report for each that has failed, shortest first.
func operateGenerated(t *testing.T, l language, first, programs int) (reports []string) {
	t.Helper()
	const maxLanes, programsPerLane = 12, 2
	lanes := make([]lane, min(1+(programs-1)/programsPerLane, maxLanes))
	for i := range lanes {
		lanes[i] = lane(i)
	}
	c := newCrew(newQueue(t), l)
	var (
		taken  atomic.Int64
		mu     sync.Mutex
		counts = map[string]int{}
	)
	together(t, lanes, func(t *testing.T, _ lane) {
		own := c.serve(newQueue(t))
		for n := int(taken.Add(1)); n <= programs; n = int(taken.Add(1)) {
			o := c.newOperator(own, first+n-1)
			o.operate()
			mu.Lock()
			for _, fact := range o.facts {
				counts[fact]++
			}
			if len(o.violations) > 0 {
				reports = append(reports, o.report())
			}
			mu.Unlock()
		}
	})
	var lines []string
	for fact, count := range counts {
		lines = append(lines, fmt.Sprintf("%s: %d", fact, count))
	}
	slices.Sort(lines)
	t.Logf("%d of %d programs have failed\n%s", len(reports), programs, strings.Join(lines, "\n"))
	slices.SortFunc(reports, func(a, b string) int { return len(a) - len(b) })
	return reports
}

// The tasks of a tree. All but plainTask are workflows, and the words of their names are their options.
const (
	plainTask     = "plain"
	keepsTask     = "keeps"
	cancelsTask   = "cancels"
	undoneWord    = "-undone"    // it has a failure task
	finishingWord = "-finishing" // it finishes if it is replaced
	droppedWord   = "-dropped"   // it is cancelled if it is replaced
)

// taskVariants returns the declarations of these tasks for the command work.
func taskVariants() list {
	variants := list{object{"as": plainTask}}
	for task, children := range map[string]any{keepsTask: "keep", cancelsTask: nil} {
		variants = append(variants,
			object{"as": task + finishingWord, "workflow": true, "children": children, "on_replace": "finish"},
			object{"as": task + droppedWord, "workflow": true, "children": children, "on_replace": "cancel"},
			object{"as": task, "workflow": true, "children": children},
			object{"as": task + undoneWord, "workflow": true, "children": children, "on_failure": true})
	}
	return variants
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func generateTask(random *rand.Rand) string {
	options := pick(random, undoneWord, finishingWord, finishingWord, droppedWord, droppedWord, "", "", "", "")
	return pick(random, keepsTask, cancelsTask, cancelsTask) + options
}

func generateBuggyTree(random *rand.Rand) plot {
	for {
		if code := generateTree(random, 0); match("", code.String(), "bug|fail|saga") == nil {
			return code
		}
	}
}

// generateTree returns the code of a job and its descendants. A root always has children.
func generateTree(random *rand.Rand, depth int) plot {
	code := plot{{do: "step"}}
	for i := range 1 + random.IntN(2) {
		n := random.IntN(10)
		hasChildren := depth == 0 && i == 0
		switch {
		case hasChildren && n >= 8, depth == 1 && n == 9:
			code = append(code, generateMapBesideSteps(random, depth))
		case hasChildren && n < 4, depth == 1 && n == 0:
			code = append(code, scene{do: "all", parallel: plot{generateMap(random, depth, "map"), generateBranch(random)}})
		case hasChildren, depth == 1 && n < 3:
			code = append(code, generateMap(random, depth, pick(random, "map", "map", "map", "rescue")))
		case n == 3:
			code = append(code, scene{do: "all", parallel: plot{generateBranch(random), generateBranch(random)}})
		case n == 4, n == 5:
			code = append(code, generatePool(random))
		case n == 6:
			code = append(code, scene{do: pick(random, "saga", "survive")})
		default:
			code = append(code, generateCall(random))
		}
	}
	return code
}

// generatePool returns branches of one or two steps, some of which begin only after another has failed.
func generatePool(random *rand.Rand) scene {
	pool := scene{do: "pool", limit: 1 + random.IntN(3), style: pick(random, "settle", "settle", "first", "group")}
	for range 2 + random.IntN(3) {
		branch := scene{do: "seq"}
		for range 1 + random.IntN(2) {
			branch.parallel = append(branch.parallel, scene{do: pick(random, "bug", "step", "step"), ms: random.IntN(30)})
		}
		pool.parallel = append(pool.parallel, branch)
	}
	return pool
}

// generateMapBesideSteps returns a map, and a branch whose second call may begin after the map has failed.
func generateMapBesideSteps(random *rand.Rand, depth int) scene {
	first := scene{do: pick(random, "step", "sleep", "sleep"), ms: pick(random, 150, 600)}
	return scene{do: "pool", limit: 2, style: "settle", parallel: plot{
		{do: "seq", parallel: plot{generateMap(random, depth, "map")}},
		{do: "seq", parallel: plot{first, {do: "step"}}},
	}}
}

func generateCall(random *rand.Rand) scene {
	do := pick(random, "step", "step", "step", "sleep", "approval", "approval", "approval", "bug", "bug", "fail")
	return scene{do: do, ms: 1 + random.IntN(40)}
}

// generateBranch returns a parallel call. A slow one lets the children beside it make progress.
func generateBranch(random *rand.Rand) scene {
	return scene{do: pick(random, "bug", "bug", "bug", "step", "approval"), ms: pick(random, 10, 60, 150, 300)}
}

func generateMap(random *rand.Rand, depth int, do string) scene {
	s := scene{do: do, task: generateTask(random)}
	if random.IntN(5) == 0 {
		s.task = plainTask
	}
	for range 1 + random.IntN(3-depth) {
		if s.task == plainTask {
			s.children = append(s.children, pick(random, plot{}, plot{{do: "fail"}}))
		} else {
			s.children = append(s.children, generateTree(random, depth+1))
		}
	}
	return s
}

func (p plot) String() string {
	var scenes []string
	for _, s := range p {
		switch s.do {
		case "all", "seq":
			scenes = append(scenes, s.do+s.parallel.String())
		case "pool":
			scenes = append(scenes, fmt.Sprint("pool of ", s.limit, " ", s.style, s.parallel))
		case "map", "rescue":
			scenes = append(scenes, fmt.Sprint(s.do, " ", s.task, s.children))
		default:
			scenes = append(scenes, s.do)
		}
	}
	return "(" + strings.Join(scenes, ", ") + ")"
}

// An operator interferes with one tree, repairs it, and records the violations that it sees.
type operator struct {
	*tree
	seed   int
	random *rand.Rand
	task   string // of the root
	code   plot

	// These are keyed by a job's first sequence.
	reached    map[uint64]bool // by a cancel, which may have had no effect
	cancelled  map[uint64]bool // by the operator, and not by the end of an ancestor
	skipped    map[uint64]bool
	mustFinish map[uint64]bool // it had saved enough for that before a replacement
	restarted  map[uint64]bool // as a remedy
	abandoned  map[uint64]bool // by such a restart of an ancestor
	// overridden is set after --force, --restart, or --forget of a map, which suspend the rules about relatives.
	overridden bool
	roots      int

	diary, facts, violations []string
}

func (c *crew) newOperator(q queue, seed int) *operator {
	random := rand.New(rand.NewPCG(uint64(seed), 1))
	return &operator{
		tree: c.newTree(q, strconv.Itoa(seed)), seed: seed, random: random,
		task: generateTask(random), code: generateBuggyTree(random),
		reached: map[uint64]bool{}, cancelled: map[uint64]bool{}, skipped: map[uint64]bool{},
		mustFinish: map[uint64]bool{}, restarted: map[uint64]bool{}, abandoned: map[uint64]bool{},
	}
}

// An intervention is an action that follows so many moments, or happens when the tree is at rest.
type intervention struct {
	verb    string
	moments int
	races   bool       // with the job that has reached the moment; otherwise that job is held meanwhile
	random  *rand.Rand // chooses the way and the job
}

func (o *operator) plan() (plan []intervention) {
	const never = 1000
	for range o.random.IntN(4) {
		plan = append(plan, intervention{
			verb: pick(o.random, "cancel", "cancel", "cancel", "redrive", "redrive", "redrive", "skip", "skip", "forget",
				"replace", "replace", "override", "undo", "undo", "undo"),
			moments: pick(o.random, never, 1+o.random.IntN(4), 1+o.random.IntN(12)),
			races:   o.random.IntN(2) == 0,
			random:  o.fork(),
		})
	}
	return plan
}

// fork returns a generator whose use, which depends on timing, changes no other choice.
func (o *operator) fork() *rand.Rand { return rand.New(rand.NewPCG(o.random.Uint64(), 0)) }

func (o *operator) operate() {
	defer o.clear()
	plan, unique := o.plan(), ""
	o.replaceable = slices.ContainsFunc(plan, func(i intervention) bool { return i.verb == "replace" })
	if o.replaceable {
		unique = o.prefix
	}
	start := sync.OnceFunc(func() {
		if reply := o.enqueueRoot(o.task, o.code, unique); reply.failed {
			o.t.Fatal(reply.text)
		}
	})
	for _, next := range plan {
		o.stopAfter(next.moments)
		start()
		o.intervene(next)
	}
	start()
	o.repair()
	o.checkHistory(o.snapshot())
}

func (o *operator) intervene(next intervention) {
	if resume := o.awaitMoment(); resume != nil {
		if next.races {
			resume()
		}
		_, target := o.act(next)
		resume()
		if target != nil {
			return
		}
		o.settle()
	}
	if w, target := o.act(next); target != nil {
		o.settle()
		o.checkEffect(next.verb, w, target)
	}
}

// awaitMoment is tree.awaitMoment, and reports a tree that hangs.
func (o *operator) awaitMoment() (resume func()) {
	resume, err := o.tree.awaitMoment()
	if err != nil {
		o.violate("the tree hangs", "%v", err)
	}
	return resume
}

func (o *operator) settle() {
	o.stopAfter(0)
	o.awaitMoment()
}

// act applies a verb in one of its ways to one of the jobs. The job is nil if the verb applies to none.
func (o *operator) act(next intervention) (way, *member) {
	jobs, ways := o.snapshot(), waysTo(next.verb)
	next.random.Shuffle(len(ways), func(i, j int) { ways[i], ways[j] = ways[j], ways[i] })
	for _, w := range ways {
		if targets := jobs.filter(w.applies); len(targets) > 0 {
			target := pick(next.random, targets...)
			target.step = o.savedCall(target, next.random)
			if next.verb == "replace" {
				o.markReplaced(target, jobs)
			}
			o.use(next.verb, w, target)
			o.markCancelled(w, target)
			return w, target
		}
	}
	return way{}, nil
}

func (o *operator) use(verb string, w way, target *member) answer {
	reply := w.use(o, target)
	o.facts = append(o.facts, verb+" by "+w.name)
	o.note("%s by %s: %v: %.400s", verb, w.name, target, strings.Join(strings.Fields(reply.text), " "))
	target.answer = reply
	return reply
}

// repair fixes the bug and redrives once. The approvals arrive before or after that. It then follows the remedies.
func (o *operator) repair() {
	approvesFirst, scope, random := o.random.IntN(2) == 0, pick(o.random, "all", "topmost", "each"), o.fork()
	w := pick(o.random, singleRedrives()...)
	if scope == "all" {
		w = pick(random, bulkRedrives()...)
	}
	o.approving = approvesFirst
	o.settle()
	o.fix()
	before := o.snapshot()
	o.note("the bug is fixed, and %s dead jobs are redriven: %v", scope, before)
	targets := before.filter((*member).hasLetter)
	if scope == "topmost" {
		targets = targets.filter((*member).isTopmostLetter)
	}
	random.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	for i, target := range targets {
		if scope == "all" && i > 0 {
			target.answer = targets[0].answer
		} else {
			o.use("repair", w, target)
		}
	}
	o.approving = true
	o.settle()
	o.checkRepair(o.followRemedies(w, targets, before))
}

func (o *operator) note(format string, args ...any) {
	o.diary = append(o.diary, fmt.Sprintf(format, args...))
}

func (o *operator) violate(kind, format string, args ...any) {
	o.violations = append(o.violations, kind+": "+fmt.Sprintf(format, args...))
	if fact := "violation: " + kind; !slices.Contains(o.facts, fact) {
		o.facts = append(o.facts, fact)
	}
}

func (o *operator) report() string {
	return fmt.Sprintf("program %d: %s%v\n%s\n  %s", o.seed, o.task, o.code,
		strings.Join(o.violations, "\n"), strings.Join(o.diary, "\n  "))
}
