package oracle

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"testing"
)

// checkPrograms runs programs without a fault, and then with the faults at each write. It yields each case's violation, or nil.
func checkPrograms(d *driver, handler dialect, first, count int) iter.Seq[error] {
	return func(yield func(error) bool) {
		for seed := first; seed < first+count; seed++ {
			g := newGenerator(handler, seed)
			c := g.newCase()
			for plans := [][]fault{nil}; len(plans) > 0; plans = plans[1:] {
				c.Faults = plans[0]
				t := d.runCase(c)
				if c.Faults == nil && t.State != "hung" {
					plans = append(plans, g.newFaults(t.count("write"))...)
				}
				err := checkTrace(c, handler, t)
				if err != nil {
					err = fmt.Errorf("FIRST=%d: %w\n%s\n%s", seed, err, encode(d.t, c), t)
				}
				if !yield(err) {
					return
				}
			}
		}
	}
}

func numberFromEnv(t *testing.T, name, fallback string) int {
	n, err := strconv.Atoi(cmp.Or(os.Getenv(name), fallback))
	if err != nil || n < 1 {
		t.Fatalf("%s=%s is not a positive number", name, os.Getenv(name))
	}
	return n
}

func TestWorkflowsBehaveAsIfTheyRanOnce(t *testing.T) {
	t.Parallel()
	first, programs := numberFromEnv(t, "FIRST", "1"), numberFromEnv(t, "PROGRAMS", "50")
	for _, l := range selectLanguages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			cases := 0
			for err := range checkPrograms(l.startDriver(t), l.dialect, first, programs) {
				check(t, err)
				cases++
			}
			t.Logf("%d programs passed in %d cases", programs, cases)
		})
	}
}

// requireChange requires that the oracle finds a committed observation that changes. Any other violation could be the driver's.
func requireChange(t *testing.T, d *driver, handler dialect) {
	for err := range checkPrograms(d, handler, 1, 300) {
		if errors.Is(err, errChanged) {
			t.Log(strings.SplitN(err.Error(), "\n", 2)[0])
			return
		}
	}
	t.Fatal("the oracle found no changed observation")
}

// Steps in a task keep the rules of 0.4.0, which save neither a failure nor the order of outcomes.
func TestOracleRejectsStepsInTasks(t *testing.T) {
	t.Parallel()
	for _, l := range selectLanguages(t) {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			l.task = true
			requireChange(t, l.startDriver(t), l.dialect)
		})
	}
}
