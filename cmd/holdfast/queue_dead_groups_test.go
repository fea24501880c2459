package main

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/shell"
)

func TestDeadLettersWithSimilarErrorsAreOneGroup(t *testing.T) {
	t.Parallel()
	j := newJobTest(startQueueTest(t, ""), "")
	for _, text := range []string{"mailbox user17 unknown", "mailbox user17 unknown today", "mailbox user2034 unknown"} {
		j.add("q.send")
		j.reply(j.take(), "+TERM 550 "+text)
	}
	j.await("Q", "3 in Q_DEAD")
	var counts struct {
		Groups  []struct{ ID string }
		Reasons []struct{ Error string }
	}
	j.must(json.Unmarshal([]byte(j.want(shell.ExitOK, "dead Q --count --json")), &counts))
	if len(counts.Groups) != 2 || len(counts.Reasons) != 3 {
		t.Fatalf("%+v", counts)
	}
	id := counts.Groups[0].ID
	j.want(shell.ExitOK, "dead Q", fmt.Sprint("2 term 550 mailbox * unknown ", id, " 1 term 550 mailbox user17 unknown today"))
	j.want(shell.ExitOK, "dead Q --count --json --group "+id, `"total": 2`)
	j.want(shell.ExitUsage, "redrive Q --group=", "not the ID of a group")
	j.want(shell.ExitUsage, "redrive Q --seq 1 --group "+id, "cannot be combined")
	j.want(shell.ExitOK, "redrive Q --group "+id, "Moved 2 dead letters", "Dead letter 1 is now", "Dead letter 3 is now")
}

// The IDs are those that release 0.4.0 printed for "failed with code *" and for the error with a stack.
func TestGroupIDsOfAnEarlierReleaseStillSelectTheirLetters(t *testing.T) {
	t.Parallel()
	const anyCode, withStack = "8fa3fef482ed", "79ca1fe97ad1"
	j := newJobTest(startQueueTest(t, ""), "")
	for _, text := range []string{
		"failed with code 404", "failed with code 17", "failed with code 503", "boom\ngoroutine 1 [running]:\nmain.main()", "boom",
	} {
		j.add("q.send")
		j.reply(j.take(), "+TERM "+text)
	}
	j.await("Q", "5 in Q_DEAD")
	j.want(shell.ExitOK, "redrive Q --group "+withStack, "Moved 1 dead letter", "Dead letter 4 is now")
	// While today's list has the ID, it selects only what that list counts.
	j.want(shell.ExitOK, "dead Q --count --json", anyCode+`", "reason": "term", "error": "failed with code 17"`)
	j.want(shell.ExitOK, "redrive Q --group "+anyCode, "Moved 1 dead letter", "Dead letter 2 is now")
	j.want(shell.ExitOK, "dead Q --count --json --group "+anyCode, `"total": 2`)
}
