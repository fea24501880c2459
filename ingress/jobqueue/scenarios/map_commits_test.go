package scenarios_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	mapStarting = `{"kind":"map","name":"m","state":"starting","batch":"b","count":1}`
	mapWaiting  = `{"kind":"map","name":"m","state":"waiting","batch":"b","count":1,"auto_done":true}`
	mapResults  = `{"kind":"results","name":"m","batch":"b"}` + "\t" + `["NDI="]`
	mapDone     = `{"kind":"map","name":"m","state":"done","batch":"b","count":1}`
	waitForMap  = `{"name":"m","batch":"b"}`
)

// inOneCommit runs an action while a worker's pull waits. It checks that the action takes one commit, and returns the job
// that this commit leases, which must not be sent before it.
func (n *node) inOneCommit(what string, action func()) sent {
	n.T.Helper()
	inbox := n.Pull("W", `{"batch":1,"holdfast_workflows":true}`)
	before := n.Group.Applied()
	n.Term.Hold()
	action()
	if early := n.Deliveries(inbox); len(early) > 0 {
		n.T.Fatalf("%s: a job was sent before its lease was committed", what)
	}
	n.Term.Release()
	jobs := n.Deliveries(inbox)
	if commits := n.Group.Applied() - before; commits != 1 || len(jobs) != 1 {
		n.T.Fatalf("%s took %d commits and delivered %d jobs, want one of each", what, commits, len(jobs))
	}
	return jobs[0]
}

// startMap runs a workflow up to the lease of its one child, in three commits.
func (n *node) startMap() (parent, first sent) {
	n.T.Helper()
	parent = n.inOneCommit("the enqueue", func() { n.Send("s.parent", "", "") })
	n.wantAnswer(parent, appending(0, "", mapStarting), "+SAVED")
	first = n.inOneCommit("the start of the child", func() { n.Send("s.child", header(child(parent, "b", 0)...), "") })
	return parent, first
}

func TestOneCommitEndsAMapAndResumesItsParent(t *testing.T) {
	t.Parallel()
	await := appending(1, "", mapWaiting) + awaiting(waitForMap)
	for _, childFirst := range []bool{false, true} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			parent, first := n.startMap()
			if childFirst {
				n.confirm(first, "+ACK 42", "")
				parent = n.inOneCommit("the wait for an ended child", func() { n.Send(parent.Reply, "", await) })
			} else {
				n.confirm(parent, await, "")
				parent = n.inOneCommit("the ack of the child", func() { n.Send(first.Reply, "", "+ACK 42") })
			}
			n.wantJournal(parent, mapStarting, mapWaiting, mapResults, mapDone)
			n.wantResults("b", 0, "0 2 done 42")
			n.confirm(parent, "+DONE {}\n42", "")
			n.wantBatchesForgotten()
		})
	}
}

func TestTheWorkerSavesAnyOtherOutcomeOfAMap(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ entry, waits, reply string }{
		"not asked for":   {strings.Replace(mapWaiting, `,"auto_done":true`, "", 1), waitForMap, "+ACK 42"},
		"another batch":   {strings.Replace(mapWaiting, `"b"`, `"c"`, 1), waitForMap, "+ACK 42"},
		"a missing child": {strings.Replace(mapWaiting, `"count":1`, `"count":2`, 1), waitForMap, "+ACK 42"},
		"a second wait":   {mapWaiting, waitForMap + `,{"name":"s","signals":["s"]}`, "+ACK 42"},
		"a deadline":      {mapWaiting, `{"name":"m","batch":"b","timeout":60000}`, "+ACK 42"},
		"a failed child":  {mapWaiting, waitForMap, "+TERM"},
		"a large result":  {mapWaiting, waitForMap, "+ACK " + strings.Repeat("x", 30<<10)},
	} {
		t.Run(name, func(t *testing.T) {
			await := appending(1, "", c.entry) + awaiting(c.waits)
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				parent, first := n.startMap()
				n.confirm(parent, await, "")
				n.confirm(first, c.reply, "")
				parent = n.wantWorkflows(1)[0]
				n.wantJournal(parent, mapStarting, c.entry)
				n.wantEvents(parent, awaiting(c.waits), "m batch")
				if got := n.inspectJournal(1); !slices.Equal(got, []string{mapStarting, c.entry}) {
					n.T.Fatalf("the journal is %.80q", got)
				}
			})
		})
	}
}

func TestAMapThatTheServerEndsRestartsTheAttempts(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		parent, first := n.startMap()
		n.confirm(parent, `-NAK {"delay":0}`, "")
		parent = n.wantWorkflows(1)[0]
		n.confirm(parent, appending(1, "", mapWaiting)+awaiting(waitForMap), "")
		n.confirm(first, "+ACK 42", "")
		if token, _ := jsapi.ParseAckReply(n.wantWorkflows(1)[0].Reply); token.Delivered != 1 {
			t.Fatalf("the parent resumed in attempt %d, want 1", token.Delivered)
		}
	})
}
