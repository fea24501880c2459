package jobclient

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// pagedJournal answers JOB.INFO with three entries at a time, which were saved a second apart.
type pagedJournal struct {
	entries           []string
	omitted, requests int
}

func (p *pagedJournal) Send(_ context.Context, _ string, body []byte) ([]byte, error) {
	var request jsapi.JobInfoRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return nil, err
	}
	p.requests++
	job, from := p.info(), max(*request.JournalFrom, p.omitted)
	for i := from; i < min(from+3, len(p.entries)); i++ {
		job.Journal.Lines += fmt.Sprintf("%d\t%s\n", 1000*i, strings.Replace(p.entries[i], "} ", "}\t", 1))
		job.Journal.Next = (i + 1) % len(p.entries)
	}
	return json.Marshal(job)
}

func (p *pagedJournal) info() *jsapi.JobInfo {
	return &jsapi.JobInfo{
		Seq: 7, Journal: &jsapi.JobJournal{Entries: len(p.entries), Omitted: p.omitted},
		Checkpoint: []byte(`{"steps":[{"name":"old","kind":"step"}]}`),
	}
}

func TestTimelineHasOneEventPerCall(t *testing.T) {
	t.Parallel()
	journal := &pagedJournal{entries: []string{
		`{"kind":"any","name":"next","state":"waiting"}`,
		`{"kind":"step","name":"a","state":"retrying","tries":1} {"type":"Error","message":"busy","fields":{}}`,
		`{"kind":"quarantined","name":"next","topic":"chat","error":"bad"} "eWVz"`,
		`{"kind":"step","name":"a","state":"done","tries":2,"took":5} 9007199254740993`,
		`{"kind":"any","name":"next","state":"done","signal":"stop"} #900`,
		`{"kind":"map","name":"m","state":"waiting","count":3}`,
		`{"kind":"map","name":"m","state":"part"} [{"seq":8}]`,
		`{"kind":"map","name":"m","state":"done","count":3,"failed":2} [{"seq":9,"state":"cancelled"}]`,
		`{"kind":"step","name":"b","state":"failed"} {"type":"Declined","message":"no","fields":{"code":51}}`,
		`{"kind":"redrive"}`,
		`{"kind":"step","name":"b","state":"done"}`,
		`{"kind":"future","name":"b"} 1`,
		`plain text`,
	}}
	page, err := Client{Transport: journal}.ReadTimeline(t.Context(), "Q", journal.info(), 0, TimelinePage)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range page.Events {
		got = append(got, fmt.Sprintf("%d %s|%s|%dms|%s%s|%s", e.Entry, e.Name, e.Status, e.Took, string(e.Value), e.Data, e.Error))
	}
	if diff := cmp.Diff([]string{
		"3 next|a message on chat could not be decoded|0ms|yes|bad",
		"4 a|done at try 2|5ms|9007199254740993|Error: busy",
		"5 next|received the signal stop; its 900 bytes are omitted|4000ms||",
		"8 m|fan-out of 3, of which 2 failed|2000ms||job 9 is cancelled",
		`9 b|failed for good at try 1|0ms|{"code":51}|Declined: no`,
		"10 |the job was redriven|0ms||",
		"11 b|done|0ms||",
		"12 b|saved|0ms|1|",
		"13 |saved|0ms|plain text|",
	}, got); diff != "" {
		t.Error(diff)
	}
}

func TestSpansSeparateTriesWaitsAndLateWorkers(t *testing.T) {
	t.Parallel()
	journal := &pagedJournal{entries: []string{
		`{"kind":"restart"}`,
		`{"kind":"sleep","name":"nap","state":"waiting","ms":1500}`,
		`{"kind":"step","name":"a","state":"retrying","tries":1,"took":300,"ms":100}`,
		`{"kind":"signal","name":"go","state":"waiting"}`,
		`{"kind":"step","name":"a","state":"done","tries":2,"took":900}`,
		`{"kind":"sleep","name":"nap","state":"done"}`,
	}}
	page, err := Client{Transport: journal}.ReadTimeline(t.Context(), "Q", journal.info(), 2, TimelinePage)
	if err != nil {
		t.Fatal(err)
	}
	got := make(map[string][]Span)
	for _, e := range page.Events {
		got[e.Name] = e.Spans
	}
	if diff := cmp.Diff(map[string][]Span{
		"a":   {{"retrying", 1700, 2000}, {"backoff", 2000, 3100}, {"done", 3100, 4000}},
		"go":  {{"waiting", 3000, 0}},
		"nap": {{"waiting", 1000, 2500}, {"overdue", 2500, 5000}, {"done", 5000, 5000}},
	}, got); diff != "" {
		t.Error(diff)
	}
}

func journalOfSteps(n int) *pagedJournal {
	journal := new(pagedJournal)
	for i := range n {
		journal.entries = append(journal.entries, fmt.Sprintf(`{"kind":"step","name":"s%d","state":"done"}`, i+1))
	}
	return journal
}

func TestTimelineReadsOnlyItsPage(t *testing.T) {
	t.Parallel()
	journal := journalOfSteps(10_000)
	journal.omitted = 20
	for first, want := range map[int]string{0: "9996-10000 s9996", 1: "21-25 s21", 70: "70-74 s70", 9999: "9999-10000 s9999"} {
		journal.requests = 0
		page, err := Client{Transport: journal}.ReadTimeline(t.Context(), "Q", journal.info(), first, 5)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%d-%d %s", page.First, page.Last, page.Events[0].Name); got != want || journal.requests > 2 {
			t.Errorf("from %d: %s in %d requests, want %s", first, got, journal.requests, want)
		}
	}
}

func TestCheckStepsSearchesTheWholeJournalAndTheCheckpoint(t *testing.T) {
	t.Parallel()
	c := Client{Transport: journalOfSteps(100)}
	if err := c.CheckSteps(t.Context(), "Q", 7, "old", "s1", "s100"); err != nil {
		t.Error(err)
	}
	err := c.CheckSteps(t.Context(), "Q", 7, "s1", "s0")
	if !errors.Is(err, ErrNoStep) || !strings.Contains(err.Error(), `"s0"; its newest steps are ["s91" `) {
		t.Errorf("got %v", err)
	}
}
