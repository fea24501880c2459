package main

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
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
