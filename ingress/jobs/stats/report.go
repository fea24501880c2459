package stats

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	// maxReportTasks bounds the names in a reply. The quietest tasks beyond it count as jsapi.JobOtherTasks.
	maxReportTasks = 2 * MaxTasks
	// A task is slower only if both periods have minCompared attempts, and the difference is at least minSlowdown.
	minCompared = 10
	minSlowdown = 10 * time.Millisecond
)

// Report builds the reply to JOB.STATS. Capture runs on the goroutine that owns the queue. Build may then run on
// another.
type Report struct {
	req            jsapi.JobStatsRequest
	now            int64
	first, current uint32 // slots of the window

	// Set by Capture.
	planned   [2][]byte // the rows of the current and the previous slot
	unsaved   *Slot
	depth     jsapi.JobCounts
	rejection *jsapi.JobRejection

	window, earlier Tallies // the requested period, and the rest of the 24 hours before it
	points          []point // one for each slot of the window
}

type point struct {
	Tally

	rejected uint64
	depth    *jsapi.JobCounts // at the start of the slot; nil if the slot has no data
}

// NewReport returns an empty report, or why the request is invalid.
func NewReport(req jsapi.JobStatsRequest, now int64) (*Report, *jsapi.Error) {
	since, err := jsapi.ParseDuration(cmp.Or(req.Since, "1h"))
	if err != nil || since <= 0 || since > maxWindow {
		return nil, jsapi.WithText(jsapi.CodeBadRequest, fmt.Sprintf(
			`invalid "since" %.64q: statistics are kept for 24 hours, so use a duration up to 24h, such as 15m`, req.Since))
	}
	r := &Report{
		req: req, now: now, first: SlotAt(now - int64(since)), current: SlotAt(now), window: Tallies{}, earlier: Tallies{},
	}
	return r, nil
}

// Capture takes the state that can change while the older rows are read. depth counts the jobs that are stored now.
func (r *Report) Capture(rows Rows, unsaved *Slot, depth jsapi.JobCounts) {
	for i := range r.planned {
		r.planned[i], _ = rows.Get(slotKey(r.current - uint32(i)))
	}
	r.unsaved, r.depth = unsaved, depth
	r.rejection = ReadSummary(rows, unsaved).LastRejection
}

// Build returns the reply. It is called after Capture. each must call f with the stored rows in a range of keys.
func (r *Report) Build(each func(from, to []byte, f func(value []byte))) *jsapi.JobStatsResponse {
	r.points = make([]point, r.current-r.first+1)
	each([]byte{rowkind.StatsSlot}, []byte{rowkind.StatsSlot + 1}, func(value []byte) {
		if s := decodeSlot(value); s != nil && s.Number <= r.current-uint32(len(r.planned)) { // Capture has the newer ones
			r.addSlot(s)
		}
	})
	for i, value := range r.planned {
		if s := decodeSlot(value); s != nil && s.Number == r.current-uint32(i) {
			r.addSlot(s)
		}
	}
	r.addSlot(r.unsaved)

	out := &jsapi.JobStatsResponse{
		Response: jsapi.NewResponse(jsapi.VerbJobStats), From: startOf(r.first), To: time.Unix(0, r.now).UTC(),
		Step: SlotLength, Total: describeTask("", new(r.window.sum()), new(r.earlier.sum())), Tasks: r.describeTasks(),
	}
	for i := range r.points {
		out.Rejected += r.points[i].rejected
	}
	if out.Rejected > 0 {
		out.LastRejection = r.rejection
	}
	if r.req.Series {
		out.Series = r.buildSeries()
	}
	return out
}

// addSlot adds a slot to the window and its point, or to the earlier period. It ignores a slot outside of the last 24 hours.
func (r *Report) addSlot(s *Slot) {
	if s.Number > r.current || s.Number+ringSlots <= r.current {
		return
	}
	sums, p := r.earlier, new(point)
	if s.Number >= r.first {
		sums, p = r.window, &r.points[s.Number-r.first]
	}
	p.rejected += s.rejected
	p.depth = cmp.Or(p.depth, new(s.Depth))
	for name, t := range s.tasks {
		if r.req.Task == "" || name == r.req.Task {
			sums.forTask(name).add(t)
			p.add(t)
		}
	}
}

func (r *Report) describeTasks() []jsapi.JobTaskStats {
	if len(r.window) > maxReportTasks {
		r.mergeQuietTasks()
	}
	all := make([]jsapi.JobTaskStats, 0, len(r.window))
	for _, name := range slices.Sorted(maps.Keys(r.window)) {
		all = append(all, describeTask(name, r.window[name], r.earlier.forTask(name)))
	}
	return all
}

// mergeQuietTasks counts all but the maxReportTasks busiest tasks of the window as jsapi.JobOtherTasks.
func (r *Report) mergeQuietTasks() {
	events := make(map[string]uint64, len(r.window))
	for name, t := range r.window {
		events[name] = t.eventCount()
	}
	delete(events, jsapi.JobOtherTasks)
	busiest := slices.SortedFunc(maps.Keys(events), func(a, b string) int {
		return cmp.Or(cmp.Compare(events[b], events[a]), cmp.Compare(a, b))
	})
	for _, name := range busiest[maxReportTasks:] {
		r.window.forTask(jsapi.JobOtherTasks).add(r.window[name])
		delete(r.window, name)
	}
}

func describeTask(name string, window, earlier *Tally) jsapi.JobTaskStats {
	t := jsapi.JobTaskStats{Task: name, JobActivity: window.toActivity(), EarlierRun: earlier.Run.percentiles()}
	t.Slower = min(t.Run.Count, t.EarlierRun.Count) >= minCompared &&
		t.Run.P95 >= max(2*t.EarlierRun.P95, t.EarlierRun.P95+minSlowdown)
	return t
}

// buildSeries returns a point for each slot of the window. A point shows the depth at the end of its slot, which is the
// depth at the start of the next slot with data, so the loop runs backwards from the current depth.
func (r *Report) buildSeries() []jsapi.JobStatsPoint {
	all, depth := make([]jsapi.JobStatsPoint, len(r.points)), r.depth
	for i := range slices.Backward(all) {
		p := &r.points[i]
		all[i] = jsapi.JobStatsPoint{
			Time: startOf(r.first + uint32(i)), JobActivity: p.toActivity(), Rejected: p.rejected, Depth: depth,
		}
		if p.depth != nil {
			depth = *p.depth
		}
	}
	return all
}
