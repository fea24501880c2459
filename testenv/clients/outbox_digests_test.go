package clients

import (
	"strings"
	"testing"
)

func TestOutboxGivesEachRowsMessageToItsDigestOnce(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	const insert = "INSERT INTO " + outboxSQL + ` (id, subject, headers, payload)
		SELECT md5(n::text)::uuid, 'q.digest', jsonb_build_object('Holdfast-Unique', 'ada', 'Holdfast-Message', 'alerts ' || n), 'x'
		FROM generate_series(1, $1::int) n`
	x.relay()
	x.exec(insert, 10)
	x.awaitRows(0)
	x.exec(insert, 1002) // the first ten are repeats, and the last two find the mailbox full
	x.awaitRows(2)
	x.wantStored("Q", "x")
	if info := x.holdfast(t, "job", "info", "Q", "1", "--json"); !strings.Contains(info, `"alerts": 1000`) {
		t.Errorf("the digest is %.1000s", info)
	}
	x.exec("INSERT INTO " + outboxSQL + ` (id, subject, headers, payload) VALUES (md5('bob')::uuid, 'q.digest',
		'{"Holdfast-Unique": "bob", "Holdfast-Message": "alerts 1"}', 'y')`)
	x.awaitRows(2) // the full mailbox does not delay another digest of its task
	x.wantStored("Q", "x y")
	x.holdfast(t, "job", "cancel", "Q", "1")
	x.awaitRows(0)
	if info := x.holdfast(t, "job", "info", "Q", "3", "--json"); !strings.Contains(info, `"alerts": 2`) {
		t.Errorf("the next digest is %.1000s", info)
	}
}
