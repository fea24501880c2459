package scenarios_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func stepInState(name, state string) string {
	return fmt.Sprintf(`{"kind":"step","name":%q,"state":%q}`, name, state)
}

func noteAbout(kind, name string) string { return fmt.Sprintf(`{"kind":%q,"names":[%q]}`, kind, name) }

// tripEntries are those of a workflow that has survived the failure of "coupon", and has continued after that of "hotel".
func tripEntries(more ...string) []string {
	return append([]string{
		stepInState("coupon", "failed"), noteAbout("acted", "coupon"), stepInState("flight", "done"),
		stepInState("hotel", "failed"), noteAbout("acted", "hotel"), stepInState("refund", "done"),
	}, more...)
}

func TestARedriveRetriesOnlyTheFailureThatAJobDiedOf(t *testing.T) {
	t.Parallel()
	const replays = `died of the failure of step "hotel", and would die of it again, because another call ` +
		`began after it. Saved after the failure: step "refund". To`
	retries := []string{`{"kind":"retry","name":"hotel"}`, `{"kind":"forget","name":"hotel"}`}
	for name, c := range map[string]struct {
		more, warnings, notes []string
		cause                 string
	}{
		"saved cause":  {[]string{noteAbout("escaped", "hotel")}, []string{replays}, retries, `step "coupon" failed`},
		"older Go":     {nil, []string{replays}, retries, `step "hotel" failed: step "coupon" failed`},
		"older Python": {nil, []string{replays}, retries, `the step 'hotel' failed`},
		"another step": {[]string{stepInState("mail", "failed")}, nil, nil, `step "mail" failed`},
		"no cause":     {nil, []string{`keeps the saved failure of step "coupon", step "hotel"`}, nil, "no trip"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				entries := tripEntries(c.more...)
				for seq := range uint64(2) {
					n.PublishJob("s.a")
					n.confirm(n.wantWorkflows(seq + 1)[0], appending(0, "", entries...)+"+TERM "+c.cause, "")
				}
				info := must[m](n, "JOB.INFO.S", m{"seq": 1, "journal_from": len(entries)})
				if got := info["redrive_warnings"]; (got == nil) != (c.warnings == nil) ||
					!strings.Contains(fmt.Sprint(got), strings.Join(c.warnings, "")) {
					t.Fatalf("the info warns of %q", got)
				}
				entries = append(entries, redriveNote)
				if c.warnings == nil {
					c.warnings = []string{`step "coupon", step "hotel", which it did not die of`}
				}
				if c.notes != nil {
					n.wantTree(m{"seq": 1}, "0 0 1", c.warnings...)
					n.wantTree(m{"seq": 1, "force": true}, "0 0 1", c.warnings...)
					c.warnings = []string{`step "coupon", which it did not die of`}
				}
				n.wantTree(m{"seq": 1, "replay": c.notes != nil}, "1 0 0", c.warnings...)
				n.wantJournalLines(3, entries...)
				n.wantTree(m{"retry_failed": true}, "1 0 0", c.warnings...)
				n.wantJournalLines(4, append(entries, c.notes...)...)
			})
		})
	}
}

func TestRetryingAMapRunsOnlyItsDeadChildren(t *testing.T) {
	t.Parallel()
	for _, req := range []m{{"retry_failed": true}, {"retry_failed": true, "seq": 3}} {
		t.Run(fmt.Sprint(req), func(t *testing.T) {
			t.Parallel()
			disturbed(t, func(t *testing.T, n *node, disturb func()) {
				const cause = `+TERM step "trips" failed`
				n.PublishJob("s.order")
				order := n.wantWorkflows(1)[0]
				n.PublishJob("s.a", child(order, "trips", 0)...)
				n.PublishJob("s.a", child(order, "trips", 1)...)
				trips := n.wantWorkflows(2, 3)
				n.confirm(trips[0], "+ACK first", "")
				n.confirm(trips[1], appending(0, "", tripEntries(noteAbout("escaped", "hotel"))...)+"+TERM", "")
				acted := `,"acted":[{"batch":"trips","failed":1}]`
				n.confirm(order, appending(0, acted, mapEntry("trips", "failed"), noteAbout("acted", "trips"))+cause, "")
				disturb()
				n.wantTree(m{}, "0 0 2", `job 1 died of the failure of map "trips"`, `job 3 died of the failure of step "hotel"`)
				n.wantTree(m{"replay": true}, "1 0 1")
				n.confirm(n.wantWorkflows(4)[0], cause, "")
				n.wantTree(req, "2 0 0", `step "coupon", which it did not die of`)
				disturb()

				// The map is an ordinary one again, so a plain redrive repairs its next failure.
				for _, job := range n.wantWorkflows(5, 6) {
					n.confirm(job, "+TERM", "")
				}
				n.wantTree(m{"seq": 5, "relatives": true}, "2 0 0", `keeps the saved failure of step "coupon", which`)
				n.confirm(n.wantWorkflows(7, 8)[0], "+ACK second", "")
				n.wantResults("trips", 0, "0 2 done first", "1 7 done second")
			})
		})
	}
}

func TestARetryIsRejectedWithARestart(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.WantError(n.Send(redriveS, "", `{"retry_failed":true,"restart":true}`), jsapi.CodeBadRequest, "runs all steps")
		n.WantError(n.Send(redriveS, "", `{"retry_failed":true,"replay":true}`), jsapi.CodeBadRequest, "keeps the saved")
	})
}

func TestARedriveChangesNothingIfAChildWouldDieAgain(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		n.PublishJob("s.order")
		order := n.wantWorkflows(1)[0]
		n.PublishJob("s.a", child(order, "trips", 0)...)
		n.PublishJob("s.other")
		jobs := n.wantWorkflows(2, 3)
		n.confirm(jobs[0], appending(0, "", tripEntries(noteAbout("escaped", "hotel"))...)+"+TERM", "")
		n.confirm(jobs[1], "+TERM", "")
		n.confirm(order, appending(0, "", mapEntry("trips", "waiting"))+"+TERM", "")
		n.wantTree(m{}, "1 0 2", `job 2 died of the failure of step "hotel"`)
	})
}
