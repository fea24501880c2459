package main

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// takeFiring returns the ack subject of the next job, and the time of its firing.
func (r restoreTest) takeFiring() (ack string, at time.Time) {
	r.t.Helper()
	job, err := r.shop.js.Conn().RequestWithContext(r.shop.ctx, "$JS.API.CONSUMER.MSG.NEXT.SHOP.workers", []byte(`{"batch":1}`))
	r.shop.must(err)
	return job.Reply, value(time.Parse(time.RFC3339, job.Header.Get(jsapi.HdrJobScheduledAt)))(r.t)
}

// finishFirings runs jobs until two have fired after the call, and leaves the next one running.
func (r restoreTest) finishFirings() (ack string, at time.Time) {
	r.t.Helper()
	for began, finished := time.Now(), 0; ; {
		ack, at = r.takeFiring()
		if finished == 2 {
			return ack, at
		}
		r.shop.send(ack, "+ACK", "")
		if at.After(began) {
			finished++
		}
	}
}

func TestARestoredScheduleContinuesAfterItsLastFinishedFiring(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		pattern, reply string
		into           bool
		wantAfter      time.Duration
	}{
		"done":             {"@every 1s", "+ACK", false, time.Second},
		"a large result":   {"* * * * * *", "+ACK " + strings.Repeat("x", 20<<10), false, time.Second},
		"dead":             {"* * * * * *", "+TERM", false, time.Second},
		"purged":           {"@every 1s", "-NAK", false, 0},
		"a temporary node": {"@every 1s", "+ACK", true, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := startShop(t)
			schedule := fmt.Sprintf(`{"name":"bill","pattern":%q,"subject":"shop.bill","data":"e30="}`, c.pattern)
			r.shop.call("SCHEDULE", schedule, `"changed":true`)
			file := r.backUp()
			ack, last := r.finishFirings()
			r.shop.call("SCHEDULE", `{"name":"bill","action":"delete"}`, `"changed":true`)
			r.shop.send(ack, c.reply, "")
			r.want(shell.ExitOK, "purge SHOP --force")

			target, flags := r, " --replace-empty"
			if c.into {
				target = startRestoreTest(t, "")
				flags = " --into " + value(url.Parse(target.admin))(t).Port()
			}
			r.restore(shell.ExitOK, file+flags, "The finished firings of these schedules: 1")
			target.want(shell.ExitOK, "resume SHOP")
			if _, got := target.takeFiring(); !got.Equal(last.Add(c.wantAfter)) {
				t.Errorf("got the firing of %v, want %v after %v", got, c.wantAfter, last)
			}
		})
	}
}

func TestARestoreRepeatsNoOneTimeSchedule(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	for name, wait := range map[string]time.Duration{"soon": 3 * time.Second, "later": time.Hour} {
		at := time.Now().Add(wait).Format(time.RFC3339Nano)
		r.shop.call("SCHEDULE", fmt.Sprintf(`{"name":%q,"pattern":"@at %s","subject":"shop.bill"}`, name, at), `"changed":true`)
	}
	file := r.backUp()
	ack, _ := r.takeFiring()
	r.shop.send(ack, "+ACK", "")
	r.want(shell.ExitOK, "purge SHOP --force")

	r.restore(shell.ExitOK, file+" --replace-empty")
	r.wantCounts(1, 0)
	r.shop.call("SCHEDULE", `{"name":"later","action":"delete"}`, `"changed":true`)

	r.restore(shell.ExitOK, file+" --replace-empty --no-skip-ended")
	r.want(shell.ExitOK, "resume SHOP")
	r.takeFiring()
}

func TestARestoreFindsAFiringBehindManyRecords(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	r.shop.call("SCHEDULE", `{"name":"bill","pattern":"@every 1s","subject":"shop.bill"}`, `"changed":true`)
	file := r.backUp()
	ack, last := r.finishFirings()
	r.shop.call("SCHEDULE", `{"name":"bill","action":"delete"}`, `"changed":true`)
	r.shop.send(ack, "+ACK", "")
	for range 10 { // the client limits its pending publishes
		for range 500 {
			_, err := r.shop.js.PublishAsync("shop.bill", nil)
			r.shop.must(err)
		}
		<-r.shop.js.PublishAsyncComplete()
	}
	r.want(shell.ExitOK, "cancel SHOP --filter shop.bill --force", "5000")
	r.shop.call("SEARCH", `{"firings":true}`, "needs a search of a history stream")

	r.restore(shell.ExitOK, file+" --replace-empty")
	r.want(shell.ExitOK, "resume SHOP")
	if _, got := r.takeFiring(); !got.Equal(last.Add(time.Second)) {
		t.Errorf("got the firing of %v, want the one after %v", got, last)
	}
}

func TestARestoreMakesUpTheFiringBeforeAScheduleWasCreatedAgain(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	missed := time.Now().Add(10 * time.Second).Truncate(time.Second)
	put := func(pattern string) {
		r.shop.call("SCHEDULE", fmt.Sprintf(`{"name":"bill","pattern":%q,"subject":"shop.bill"}`, pattern), `"changed":true`)
	}
	put(fmt.Sprintf("%d * * * * *", missed.Second()))
	file := r.backUp()
	r.want(shell.ExitOK, "purge SHOP --force")
	put("@at " + missed.Add(time.Second).Format(time.RFC3339))
	ack, _ := r.takeFiring()
	r.shop.send(ack, "+ACK", "")

	r.restore(shell.ExitOK, file+" --replace-empty")
	r.want(shell.ExitOK, "resume SHOP")
	if _, got := r.takeFiring(); !got.Equal(missed) {
		t.Errorf("got the firing of %v, want %v", got, missed)
	}
}
