package main

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestJobsAreListedAndChangedByLabel(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--ack-wait 1h")
	const order17 = `Holdfast-Labels:{"order":"17","site":"a=b"}`
	for _, reply := range []string{"+ACK", "+TERM", "+TERM"} {
		j.add("q.a", order17, "Holdfast-Tenant:acme")
		j.reply(j.take(), reply)
	}
	j.await("Q", "2 in Q_DEAD")
	j.add("q.a", order17, "Holdfast-Tenant:other")
	j.add("q.a", `Holdfast-Labels:{"order":"18\u202e%s"}`)
	j.add("q.a")

	j.wantSeqs("--label order=17", 4)
	j.wantSeqs("--label order=17 --label site=a=b --state all", 4, 3, 2, 1)
	j.wantSeqs("--label order=17 --label site=a --state all")
	j.wantSeqs("--label order=17 --tenant acme --search payload", 3, 2, 1)
	j.job(shell.ExitOK, "info Q 2", "Labels order=17, site=a=b")
	if out := j.job(shell.ExitOK, "ls Q", "LABELS", "%s"); strings.Contains(out, "\u202e") {
		t.Errorf("a label has changed the direction of the text:\n%s", out)
	}
	j.job(shell.ExitUsage, "ls Q --label order", "such as order=17")
	j.job(shell.ExitUsage, "ls Q --label order=", "has 0 bytes")
	j.job(shell.ExitUsage, "ls Q --label order=17 --label order=18", "given twice")
	j.job(shell.ExitUsage, "cancel Q --all --all-tenants", "needs --label")

	const needsTenant = "Add --tenant or --all-tenants"
	j.want(shell.ExitFailed, "redrive Q --label order=17", needsTenant)
	j.want(shell.ExitFailed, "redrive Q --label order=17 --reason term", needsTenant)
	j.want(shell.ExitOK, "redrive Q --label order=18", "Moved 0 dead letters")
	j.want(shell.ExitOK, "redrive Q --label order=17 --reason term --all-tenants --limit 1", "Moved 1 dead letter")
	j.want(shell.ExitOK, "redrive Q --label order=17 --tenant acme", "Moved 1 dead letter")
	j.job(shell.ExitOK, "rerun Q 1")
	j.wantSeqs("--label order=17", 4, 7, 8, 9)
	j.job(shell.ExitOK, "ls Q --label order=17 --count-by state --scan 1", "4 ready", "4 jobs in all")
	j.job(shell.ExitOK, "ls Q --label order=17 --tenant acme --count-by state --scan 1", "3 ready", "3 jobs in all")

	j.job(shell.ExitFailed, "cancel Q --label order=17 -f", needsTenant)
	j.job(shell.ExitOK, "cancel Q --label order=17 --tenant acme -f", "Cancelled 3 jobs")
	j.job(shell.ExitOK, "cancel Q --label order=17 --all-tenants -f", "Cancelled 1 job")
	j.wantSeqs("", 5, 6)
	j.job(shell.ExitOK, "cancel Q --all --state ready -f", "Cancelled 2 jobs")
	j.want(shell.ExitOK, "undo Q", "cancel, by tenant and label order ", "cancel, state ready")
}

func TestAQueueIsPurgedByLabel(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--ack-wait 1h")
	for _, order := range []string{"17", "18"} {
		j.job(shell.ExitOK, "add Q a 1 --label order="+order)
		j.reply(j.take(), "+TERM")
	}
	j.await("Q", "2 in Q_DEAD")
	for _, options := range []string{"--label order=17", "--label order=17 --label site=a --tenant acme", "--label order=18"} {
		j.job(shell.ExitOK, "add Q a 1 "+options)
	}
	j.job(shell.ExitUsage, "add Q a 1 --label a=1 --label b=1 --label c=1 --label d=1 --label e=1", "use at most 4")
	j.want(shell.ExitUsage, "purge Q --tenant acme", "needs --label")
	j.want(shell.ExitUsage, "purge Q --history --label order=17", "cannot be purged by label")
	j.want(shell.ExitFailed, "purge Q --label order=17 -f", "Add --tenant or --all-tenants")
	j.want(shell.ExitFailed, "cancel Q --label order=19 -f", "has no job with order=19")
	j.want(shell.ExitOK, "purge Q --label order=17 --tenant acme --everything --permanent -f", "Removed 1 job")
	j.want(shell.ExitOK, "cancel Q --label order=17 -f", "Removed 1 job")
	j.want(shell.ExitOK, "purge Q --dead --label order=17 -f", "Removed 1 dead letter")
	j.wantSeqs("--state ready,dead", 5, 2)
}

func TestLabelsOutlastARestoreExceptThoseThatWereErased(t *testing.T) {
	t.Parallel()
	r := startShop(t)
	endTwo := func(done, dead string) {
		r.enqueue(done, `"seq":`, jsapi.HdrJobLabels, `{"order":"17"}`)
		r.enqueue(dead, `"seq":`, jsapi.HdrJobLabels, `{"order":"17"}`)
		r.end(done, "+ACK")
		r.end(dead, "+TERM")
	}
	endTwo("old", "oldDead")
	r.enqueue("waiting", `"seq":`, jsapi.HdrJobLabels, `{"order":"17"}`)
	r.enqueue("erased", `"seq":`, jsapi.HdrJobLabels, `{"order":"17"}`, jsapi.HdrJobTenant, "acme")
	r.wantCounts(2, 1)
	file := r.backUp()
	r.tenant("erase SHOP acme --force")
	r.want(shell.ExitOK, "purge SHOP --force")
	endTwo("later", "laterDead")
	r.restore(shell.ExitOK, file+" --replace-empty", `Restored queue "SHOP"`)
	r.wantCounts(1, 2)
	r.wantOf("job", shell.ExitOK, "ls SHOP --label order=17 --state all --count-by state", "done 2", "dead 2", "ready 1", "5 jobs in all")
}
