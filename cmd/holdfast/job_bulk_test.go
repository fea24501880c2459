package main

import (
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

func TestJobsAreSearchedAndChangedByFilter(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--retry-base 1h --ack-wait 1h")
	for _, job := range [][2]string{
		{"4711", "+ACK"},
		{"4711", "+TERM gone"},
		{"4711", "-NAK timeout"},
		{"17", "-NAK timeout"},
		{"18", "-NAK full"},
		{"19", "+ACK"},
		{"20", "+WPI"},
	} {
		j.job(shell.ExitOK, "add Q send "+job[0])
		j.reply(j.take(), job[1])
	}
	j.await("Q", "1 in Q_DEAD")
	j.wantSeqs("--search 4711", 3, 2, 1)
	j.wantSeqs("--search 4711 --state done", 1)
	j.job(shell.ExitOK, "ls Q --search TIMEOUT --count-by state", "2 jobs in all")

	j.job(shell.ExitUsage, "run Q", "or --all")
	j.job(shell.ExitUsage, "run Q --all", "needs a --state")
	j.job(shell.ExitUsage, "cancel Q 3 --all", "takes no job")
	j.job(shell.ExitUsage, "cancel Q 3 --dry-run", "need --all")
	j.job(shell.ExitUsage, "cancel Q --all --search=", "is empty")
	j.job(shell.ExitUsage, "cancel Q --all --state=", "--state")
	j.job(shell.ExitFailed, "cancel Q --all", "would cancel 4 jobs of Q with any descendants; nothing was changed")
	j.job(shell.ExitOK, "run Q --all --state retrying --dry-run", "would run 3 jobs")
	j.job(shell.ExitOK, "cancel Q --all --tenant other -f", "No jobs match")
	j.job(shell.ExitFailed, "run Q --all --state running -f", "skipped 1 job", "job 7 is running")
	j.job(shell.ExitOK, "run Q --all --state retrying --search timeout -f", "Rescheduled 2 jobs")
	j.job(shell.ExitOK, "cancel Q --all --state ready --subject q.send -f --json", `"changed": 2`)
	j.wantSeqs("", 5, 7)
}

func TestABulkChangeTakesEarlierErrorsAndArgumentsOnlyByChoice(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "--retry-base 1h --ack-wait 1h")
	for _, job := range [][2]string{{"a", "-NAK E503"}, {"b", "-NAK E503"}, {"c", "-NAK E503"}} {
		j.job(shell.ExitOK, "add Q send "+job[0])
		j.reply(j.take(), job[1])
	}
	j.job(shell.ExitOK, "run Q 2")
	j.reply(j.take(), "-NAK other")
	j.job(shell.ExitOK, "run Q 3")
	j.take() // its retry is running
	j.job(shell.ExitOK, "add Q send E503")

	j.job(shell.ExitUsage, "cancel Q --all --in arguments", "needs --search")
	j.job(shell.ExitUsage, "cancel Q --all --search E503 -f",
		"2 jobs have the text in their current error, 1 in an earlier error and 1 in their arguments; nothing was changed")
	j.job(shell.ExitOK, "cancel Q --all --state retrying --search E503 --in current_error -f", "Cancelled 1 job", "moment: 3.")
	j.job(shell.ExitOK, "cancel Q --all --search E503 --in current_error,arguments -f", "Cancelled 2 jobs")
	j.job(shell.ExitUsage, "cancel Q --all --search E503 -f", "1 in an earlier error")
	j.wantSeqs("", 2)
}
