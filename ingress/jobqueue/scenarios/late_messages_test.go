package scenarios_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/journal"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

const (
	doneWithBye  = "+DONE {}\nbye"
	chatWaiting  = `{"kind":"receive","name":"next","state":"waiting","ms":1000,"topics":["chat"]}`
	chatTimeout  = `{"kind":"receive","name":"next","state":"timeout"}`
	chatReceived = `{"kind":"receive","name":"next","state":"done","topic":"chat"}` + "\tone"
	chatForget   = `{"kind":"forget","name":"next"}`
	chatWait     = `{"name":"next","topics":["chat"]}`
	takeFirst    = `,"take":[{"topic":"chat","seq":1}]`
	savedStep    = `{"kind":"step","name":"charge","state":"done"}`
)

func letterAnswer(count int, deadJob uint64) string {
	return fmt.Sprintf(`+UNREAD {"outcome":"done","topics":{"chat":%d},"dead_job":%d}`, count, deadJob)
}

// beginChat returns the delivery of a new job, which has these unread messages.
func (n *node) beginChat(headers []string, messages ...string) sent {
	n.T.Helper()
	seq := n.PublishJob("s.trip", headers...).Seq
	job := n.wantWorkflows(seq)[0]
	for _, text := range messages {
		n.Reply(n.sendMessage(seq, "chat", "", text))
	}
	return job
}

func TestALateMessageWithdrawsTheLastTimeout(t *testing.T) {
	t.Parallel()
	disturbed(t, func(_ *testing.T, n *node, disturb func()) {
		first := n.beginChat([]string{jsapi.HdrJobMaxAttempts, "1"}, "one")
		end := appending(0, "", savedStep, chatWaiting, chatTimeout) + doneWithBye
		n.confirm(first, end, unreadAnswer("restarted", 1))
		n.confirm(first, end, jsapi.ReplyErrLeaseLost)
		disturb()

		job := n.wantWorkflows(1)[0]
		n.wantJournal(job, savedStep, chatWaiting, chatTimeout, chatForget)
		n.wantEvents(job, appending(4, "", chatWaiting)+awaiting(chatWait), "next message one")
		n.wantAnswer(job, appending(5, takeFirst, chatReceived), "+SAVED")
		n.confirm(first, doneWithBye, jsapi.ReplyErrLeaseLost) // the message is taken, but not answered yet
		n.confirm(job, "+DONE {}\nanswered", "")
		n.confirm(job, "+DONE {}\nanswered", "")
		n.wantRecords("1 done answered")
		n.wantJobRows(1)
	})
}

func TestOtherUnreadMessagesBecomeADeadLetter(t *testing.T) {
	t.Parallel()
	anyWaiting := `{"kind":"any","name":"next","state":"waiting","topics":["chat"],"signals":["go"]}`
	filler := slices.Repeat([]string{savedStep}, journal.MaxEntries-4)
	for name, entries := range map[string][]string{
		"a later step":        {chatWaiting, chatTimeout, savedStep},
		"no timeout":          {chatWaiting, chatReceived},
		"an open wait":        {chatWaiting},
		"a run that ignores":  {chatWaiting, chatTimeout, chatForget},
		"a late signal":       {anyWaiting, strings.Replace(chatTimeout, "receive", "any", 1)},
		"a full journal":      append(filler, chatWaiting, chatTimeout),
		"another topic's end": {chatWaiting, `{"kind":"receive","name":"b","state":"waiting","topics":["b"]}`, `{"kind":"receive","name":"b","state":"timeout"}`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
				job := n.beginChat(nil, "late")
				n.jobCall("SIGNAL", m{"seq": 1, "name": "go"})
				n.confirm(job, appending(0, "", entries...)+doneWithBye, letterAnswer(1, 2))
				n.wantWorkflows()
				n.wantRecords("1 done bye", "2 dead")
			})
		})
	}
}

func TestATimeoutIsWithdrawnWhileTheJournalHasSpace(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		entries := append(slices.Repeat([]string{savedStep}, journal.MaxEntries-5), chatWaiting, chatTimeout)
		n.confirm(n.beginChat(nil, "one"), appending(0, "", entries...)+doneWithBye, unreadAnswer("restarted", 1))
		n.confirm(n.wantWorkflows(1)[0], appending(len(entries)+1, takeFirst, chatWaiting, chatReceived)+doneWithBye, "")
	})
}

// wantLetterMessages checks the messages that the letter of a job keeps.
func (n *node) wantLetterMessages(seq uint64, want ...string) {
	n.T.Helper()
	var got []string
	for _, message := range n.jobCall("INFO", m{"seq": seq, "journal_from": 0}).UnreadMessages {
		got = append(got, string(message.Value))
	}
	if !slices.Equal(got, want) {
		n.T.Errorf("the letter has the messages %.20q, want %.20q", got, want)
	}
}

func TestNoRedriveTurnsUnreadMessagesIntoAJob(t *testing.T) {
	t.Parallel()
	disturbed(t, func(t *testing.T, n *node, disturb func()) {
		n.declareUndo(nil)
		large := strings.Repeat("x", 40<<10) // too large for a record
		job := n.beginChat([]string{
			jsapi.HdrJobID, "order", jsapi.HdrJobUnique, "u", jsapi.HdrJobKey, "k", jsapi.HdrJobTenant, "acme", hdrBatch, "b",
		}, "one", large)
		n.Reply(n.sendMessage(1, "never", "", "ignored"))
		n.confirm(job, appending(0, "", chatWaiting)+"+RESTART {}\ny", "") // the next round waits for nothing
		job = n.wantWorkflows(1)[0]
		n.confirm(job, doneWithBye, `+UNREAD {"outcome":"done","topics":{"chat":2,"never":1},"dead_job":2}`)
		n.confirm(job, doneWithBye, "")
		disturb()

		dead := n.wantRecords("1 done bye", "2 dead")[1]
		text := dead.Errors[0].Text
		if !strings.Contains(text, `job 1 with the ID "order" is done`) || !strings.Contains(text, "cannot be redriven") {
			t.Errorf("the error is %q", text)
		}
		if done := n.jobCall("INFO", m{"id": "order", "tenant": "acme"}); done.Seq != 1 {
			t.Errorf("the ID belongs to job %d", done.Seq)
		}
		for _, option := range []string{"relatives", "force", "restart", "replay", "retry_failed"} {
			n.wantRedrive(m{option: true}, 0, jsapi.RedriveSkips{Done: 1})
		}
		n.wantWorkflows() // nor does a failure job undo the finished work
		n.wantLetterMessages(2, "one", large)
		n.Call("STREAM.PURGE.H", "")
		n.wantLetterMessages(2, "one", large)
	})
}

func TestMessagesOfATopicThatWasNeverAwaitedStayInTheRecord(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		other := strings.Replace(chatWaiting, "chat", "other", 1)
		n.confirm(n.beginChat(nil, "one"), appending(0, "", other, chatTimeout)+doneWithBye, unreadAnswer("done", 1))
		n.wantRecords("1 done bye")
	})
}

func TestARestartRemembersTheLatestTopics(t *testing.T) {
	t.Parallel()
	for later, want := range map[int]string{63: letterAnswer(1, 2), 64: unreadAnswer("done", 1)} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			entries := []string{chatWaiting}
			for i := range later {
				entries = append(entries, strings.Replace(chatWaiting, "chat", fmt.Sprint("t", i), 1))
			}
			n.confirm(n.beginChat(nil, "one"), appending(0, "", entries...)+"+RESTART {}\n", "")
			n.confirm(n.wantWorkflows(1)[0], "+RESTART {}\n", "")
			n.confirm(n.wantWorkflows(1)[0], doneWithBye, want)
		})
	}
}

func TestALateDoneLeavesTheMessagesToTheNextRunOrTheLetter(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
		first := n.beginChat([]string{jsapi.HdrJobMaxAttempts, "2"}, "one")
		n.wantAnswer(first, appending(0, "", chatWaiting, chatTimeout), "+SAVED")
		pass(time.Minute)
		n.confirm(first, doneWithBye, jsapi.ReplyErrLeaseLost)
		second := n.wantWorkflows(1)[0]
		pass(time.Minute)
		n.confirm(second, doneWithBye, jsapi.ReplyErrLeaseLost)
		n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
		n.confirm(n.wantWorkflows(2)[0], doneWithBye, unreadAnswer("restarted", 1))
	})
}

func TestAMessageThatTheHandlerHasNotSeenIsUnreadAgain(t *testing.T) {
	t.Parallel()
	unseen := `{"kind":"forget","name":"next","topic":"chat"}` + "\tone"
	for _, messages := range [][]string{{"one"}, {"one", "two"}} {
		withHistory(t, Config{}, nil, func(_ *testing.T, n *node) {
			job := n.beginChat(nil, messages...)
			n.wantAnswer(job, appending(0, takeFirst, chatWaiting, chatReceived), "+SAVED")
			for range 2 { // the repeat changes nothing
				n.wantAnswer(job, appending(2, "", unseen), "+SAVED")
			}
			n.wantAnswer(job, appending(3, "", unseen), "+SAVED") // no further message was ever taken
			n.confirm(job, doneWithBye, letterAnswer(len(messages), 2))
			n.wantLetterMessages(2, messages...)
		})
	}
}
