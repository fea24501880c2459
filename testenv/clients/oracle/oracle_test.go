package oracle

import (
	"cmp"
	"errors"
	"os"
	"strconv"
	"testing"
)

// checkProgram runs a program without a fault, and then with the faults at each write. It returns the number of cases.
func checkProgram(t *testing.T, d *driver, handler dialect, seed int) int {
	g := newGenerator(handler, seed)
	c := g.newCase()
	c.Emit = seed%3 == 0
	runWith := func(faults []fault) trace {
		c.Faults = faults
		got := d.runCase(c)
		if err := checkTrace(c, handler, got); err != nil {
			t.Fatalf("FIRST=%d: %v\n%s\n%s", seed, err, encode(t, c), got)
		}
		return got
	}
	plans := g.newFaults(runWith(nil).listWrites())
	for _, faults := range plans {
		runWith(faults)
	}
	return 1 + len(plans)
}

func numberFromEnv(t *testing.T, name, fallback string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), fallback))
	if err != nil || n < 1 {
		t.Fatalf("%s=%s is not a positive number", name, os.Getenv(name))
	}
	return n
}

func TestWorkflowsBehaveAsIfTheyRanOnce(t *testing.T) {
	first, programs := numberFromEnv(t, "FIRST", "1"), numberFromEnv(t, "PROGRAMS", "15")
	for _, l := range selectLanguages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			d, cases := l.startDriver(t), 0
			for seed := first; seed < first+programs; seed++ {
				cases += checkProgram(t, d, l.dialect, seed)
			}
			t.Logf("%d programs passed in %d cases", programs, cases)
		})
	}
}

// requireChange requires that the oracle finds a committed observation that changes. Any other violation could be the driver's.
// To save time it tries one fault per program, the crash that causes the longest replay.
func requireChange(t *testing.T, d *driver, handler dialect) {
	for seed := 1; seed <= 1000; seed++ {
		c := newGenerator(handler, seed).newCase()
		c.Faults = []fault{{Write: d.runCase(c).count("write"), When: "before", Kind: "crash"}}
		if err := checkTrace(c, handler, d.runCase(c)); errors.Is(err, errChanged) {
			t.Logf("program %d: %v", seed, err)
			return
		}
	}
	t.Fatal("the oracle found no changed observation")
}

// Each patch removes one rule from a copy of a library.
var (
	forgetFailures = map[string]patch{
		"go":     {"workflow_journal.go", "j.addEntry(&e, at)", "if e.State == stepFailed { e.Kind = kindForget }; j.addEntry(&e, at)"},
		"js":     {"src/workflow/history.ts", "this.add(JSON.parse(head)", `if (!head.includes('"failed"')) this.add(JSON.parse(head)`},
		"python": {"src/holdfast_mq/_workflow/_journal.py", "dict(json.loads(head))", `json.loads(head) | ({"kind": "forget"} if b'"failed"' in head else {})`},
	}
	forgetOrder = map[string]patch{
		"js":     {"src/workflow/engine.ts", "order < saved.order", "true"},
		"python": {"src/holdfast_mq/_workflow/_rules.py", "(saved.order, saved.name)", "(0, saved.name)"},
	}
)

func TestOracleRejectsLibrariesWithoutARule(t *testing.T) {
	t.Parallel()
	for _, l := range selectLanguages(t) {
		patches := map[string]patch{"saved-failures": forgetFailures[l.library]}
		if l.eventLoop {
			patches["order-of-outcomes"] = forgetOrder[l.library]
		}
		for rule, p := range patches {
			t.Run(l.name+"/"+rule, func(t *testing.T) {
				t.Parallel()
				requireChange(t, l.startDriver(t, p), l.dialect)
			})
		}
	}
}
