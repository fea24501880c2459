package stats

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

type memRows map[string][]byte

func (r memRows) Get(key []byte) ([]byte, bool) { value, ok := r[string(key)]; return value, ok }
func (r memRows) Put(key, value []byte)         { r[string(key)] = value }

func (r memRows) each(from, to []byte, f func([]byte)) {
	for key, value := range r {
		if string(from) <= key && key < string(to) {
			f(value)
		}
	}
}

func (r memRows) report(req jsapi.JobStatsRequest, slot uint32) *jsapi.JobStatsResponse {
	report, _ := NewReport(req, startOf(slot).UnixNano())
	report.Capture(r, &Slot{Number: slot}, jsapi.JobCounts{})
	return report.Build(r.each)
}

const someSlot = 6_000_000

func newTable(settings jsapi.JobQueue) *Table {
	t := new(Table)
	t.SetNamer(NewNamer([]string{"q.>"}, &settings))
	return t
}

func runJob(t *Table, subject string, run time.Duration) {
	t.CountEvent(subject, Enqueued, 0)
	t.CountEvent(subject, Started, run/2)
	t.CountEvent(subject, Done, run)
}

func TestNames(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		subjects      string
		settings      jsapi.JobQueue
		subject, want string
	}{
		{"q.>", jsapi.JobQueue{}, "q.mail.send", "mail.send"},
		{"a.b.*.x a.b.c", jsapi.JobQueue{}, "a.b.c", "c"},
		{"a.> ab.>", jsapi.JobQueue{}, "a.x", "a.x"},
		{"*.jobs", jsapi.JobQueue{}, "a.jobs", "a.jobs"},
		{"q.send", jsapi.JobQueue{}, "q.send", "send"},
		{"q", jsapi.JobQueue{}, "q", "q"},
		{"q.>", jsapi.JobQueue{TenantToken: 2}, "q.acme.send", "send"},
		{"q.>", jsapi.JobQueue{TenantToken: 3}, "q.mail.acme.send", "mail.send"},
		{"q.>", jsapi.JobQueue{TenantToken: 3}, "q.send.acme", "send"},
		{"q.>", jsapi.JobQueue{TenantToken: 2}, "q.acme", "*"},
		{"q.>", jsapi.JobQueue{TenantToken: 2}, "old.acme.send", "old.send"},
		{"q.>", jsapi.JobQueue{KeyFromSubject: true}, "q.ship.17", "ship.*"},
		{"q.>", jsapi.JobQueue{KeyFromSubject: true}, "q.17", "*"},
		{"q.>", jsapi.JobQueue{}, "q.a\xffb", "a\uFFFDb"},
		{"q.>", jsapi.JobQueue{}, "q." + strings.Repeat("x", maxName+1), strings.Repeat("x", maxName)},
	} {
		if n := NewNamer(strings.Fields(c.subjects), &c.settings); n.Name(c.subject) != c.want {
			t.Errorf("%+v: got %q", c, n.Name(c.subject))
		}
	}
}

func TestPercentilesAreWithinABucket(t *testing.T) {
	t.Parallel()
	for _, top := range []time.Duration{10 * time.Millisecond, 3 * time.Second, 200 * time.Hour} {
		var odd, all Histogram
		for i := 1000; i > 0; i -= 2 {
			all.observe(top * time.Duration(i) / 1000)
			odd.observe(top * time.Duration(i-1) / 1000)
		}
		all.merge(&odd)
		p := all.percentiles()
		for share, got := range map[float64]time.Duration{0.5: p.P50, 0.95: p.P95, 0.99: p.P99} {
			if want := share * float64(top); p.Count != 1000 || math.Abs(float64(got)/want-1) > 0.15 {
				t.Errorf("up to %v: %+v", top, p)
			}
		}
		for bound, below := range all.Cumulative() {
			if want := min(1000, bound/top.Seconds()*1000); math.Abs(float64(below)-want) > 1 {
				t.Errorf("up to %v: %d below %v s, want %v", top, below, bound, want)
			}
		}
	}
	if bucketOf(maxDuration) >= bucketCount {
		t.Errorf("the last bucket is %d", bucketOf(maxDuration))
	}
}

func TestManySubjectsAreBoundedAndABusyTaskGetsItsName(t *testing.T) {
	t.Parallel()
	table, rows := newTable(jsapi.JobQueue{}), memRows{}
	const subjects, perSave = 100_000, 2000
	for i := range subjects {
		runJob(table, fmt.Sprint("q.once", i), time.Second)
		if i >= perSave && i%20 == 0 {
			runJob(table, "q.busy", time.Second)
		}
		if (i+1)%perSave == 0 {
			Save(rows, table.Take(someSlot))
		}
	}
	const busy = (subjects - perSave) / 20
	got := rows.report(jsapi.JobStatsRequest{}, someSlot)
	i := slices.IndexFunc(got.Tasks, func(s jsapi.JobTaskStats) bool { return s.Task == "busy" })
	if len(got.Tasks) != MaxTasks+2 || got.Total.Done != subjects+busy || i < 0 || got.Tasks[i].Done != busy-perSave/20 {
		t.Errorf("%d tasks, %d jobs, the busy task at %d", len(got.Tasks), got.Total.Done, i)
	}
	if n := len(table.Totals().Tasks); n != MaxTasks+1 {
		t.Errorf("the table has %d tasks", n)
	}

	for _, slot := range []uint32{someSlot + idleSlots - 1, someSlot + idleSlots} {
		runJob(table, "q.rare", time.Second)
		table.Take(slot)
		if named := table.Totals().Tasks["rare"] != nil; named != (slot == someSlot+idleSlots) {
			t.Errorf("a rare task has a name after %d slots: %t", slot-someSlot, named)
		}
	}
}

func TestInvalidNamesShareOneEntry(t *testing.T) {
	t.Parallel()
	table := newTable(jsapi.JobQueue{})
	runJob(table, "q.\xfe", time.Second)
	runJob(table, "q.\xff", time.Second)
	if all := table.Totals().Tasks; len(all) != 1 || all["\uFFFD"].Done != 2 {
		t.Errorf("%v", all)
	}
}

// fillDays saves a job of each task in each slot of two days. Every slot has names of its own.
func fillDays(tasks int) (rows memRows, last uint32) {
	rows, last = memRows{}, someSlot+2*ringSlots
	for slot := uint32(someSlot); slot <= last; slot++ {
		table := newTable(jsapi.JobQueue{})
		for i := range tasks {
			runJob(table, fmt.Sprint("q.", slot, ".", i), time.Second)
		}
		Save(rows, table.Take(slot))
	}
	return rows, last
}

func TestRowsAndRepliesAreBounded(t *testing.T) {
	t.Parallel()
	rows, last := fillDays(2)
	got := rows.report(jsapi.JobStatsRequest{Since: "24h", Series: true}, last)
	if len(rows) != int(ringSlots)+1 || len(got.Tasks) != maxReportTasks+1 || len(got.Series) != int(ringSlots) ||
		got.Total.Done != 2*uint64(ringSlots) {
		t.Errorf("%d rows, %d tasks, %d points, %d jobs", len(rows), len(got.Tasks), len(got.Series), got.Total.Done)
	}
	hour := ReadSummary(rows, &Slot{Number: last}).LastHour()
	if hour.Done != rows.report(jsapi.JobStatsRequest{}, last).Total.Done {
		t.Errorf("the summary differs from the report: %+v", hour)
	}
	if got := rows.report(jsapi.JobStatsRequest{Since: "24h"}, last+ringSlots); got.Total.Done != 0 {
		t.Errorf("%d jobs of an earlier day", got.Total.Done)
	}
}

func TestATruncatedRowIsReplaced(t *testing.T) {
	t.Parallel()
	table, rows := newTable(jsapi.JobQueue{}), memRows{}
	runJob(table, "q.a", time.Second)
	part := table.Take(someSlot)
	Save(rows, part)
	for key, value := range rows {
		rows[key] = value[:len(value)-1]
	}
	Save(rows, part)
	got, hour := rows.report(jsapi.JobStatsRequest{}, someSlot), ReadSummary(rows, &Slot{Number: someSlot}).LastHour()
	if got.Total.Done != 1 || hour.Done != 1 {
		t.Errorf("%+v, %+v", got.Total, hour)
	}
}

//nolint:paralleltest // AllocsPerRun counts the allocations of all goroutines
func TestCountingAllocatesNothing(t *testing.T) {
	table := newTable(jsapi.JobQueue{TenantToken: 2})
	if n := testing.AllocsPerRun(100, func() { runJob(table, "q.acme.send", time.Second) }); n != 0 {
		t.Errorf("%v allocations per job", n)
	}
}

// BenchmarkJob counts the three events of a job, in a queue with 20 tasks.
func BenchmarkJob(b *testing.B) {
	for _, settings := range []jsapi.JobQueue{{}, {TenantToken: 2}} {
		b.Run(fmt.Sprint("tenant_token=", settings.TenantToken), func(b *testing.B) {
			table, subjects := newTable(settings), make([]string, 20)
			for i := range subjects {
				subjects[i] = fmt.Sprint("q.acme.send", i)
			}
			b.ReportAllocs()
			for i := 0; b.Loop(); i++ {
				runJob(table, subjects[i%len(subjects)], time.Duration(1+i%1000)*time.Millisecond)
			}
		})
	}
}

// BenchmarkReport reads a day of full slots. The engine does not wait for that.
func BenchmarkReport(b *testing.B) {
	rows, last := fillDays(MaxTasks)
	for b.Loop() {
		rows.report(jsapi.JobStatsRequest{Since: "24h", Series: true}, last)
	}
}
