package clients

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/holdfast-mq/holdfast/testenv/netcut"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

// releasedLock has the keys of the advisory lock that a relay of 0.3.0 takes.
const releasedLock = "(1215261796, '" + outboxSQL + "'::regclass::oid::int)"

func (x *outboxTest) number(sql string) (n int64) {
	x.t.Helper()
	check(x.t, x.conn.QueryRow(bounded(x.t), sql).Scan(&n))
	return n
}

// until waits for a condition in SQL.
func (x *outboxTest) until(condition string) {
	x.t.Helper()
	check(x.t, process.Until(bounded(x.t), func() error {
		if x.number("SELECT ("+condition+")::int") == 0 {
			return fmt.Errorf("not true: %s", condition)
		}
		return nil
	}))
}

// wantStartError runs a relay that must exit with an error.
func (x *outboxTest) wantStartError(url, want string) {
	x.t.Helper()
	cmd := x.command(x.t, filepath.Join(x.bin, "holdfast"), "outbox", "--postgres", url, "--table", outboxName)
	if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		x.t.Fatalf("got %v, %s; want %q", err, out, want)
	}
}

// A relayMonitor is the address of a relay's --listen.
type relayMonitor struct {
	t       *testing.T
	address string
}

func newRelayMonitor(t *testing.T) relayMonitor {
	t.Helper()
	return relayMonitor{t, fmt.Sprint("127.0.0.1:", reservePort(t))}
}

// await waits for a reply with a status that matches each pattern in some line, and returns its body.
func (m relayMonitor) await(path string, status int, patterns ...string) (body string) {
	m.t.Helper()
	ctx := bounded(m.t)
	check(m.t, process.Until(ctx, func() error {
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+m.address+path, http.NoBody)
		check(m.t, err)
		reply, err := http.DefaultClient.Do(request)
		if err != nil {
			return err
		}
		defer reply.Body.Close()
		text, err := io.ReadAll(reply.Body)
		body = string(text)
		if reply.StatusCode != status ||
			slices.ContainsFunc(patterns, func(p string) bool { return !regexp.MustCompile("(?m)" + p).Match(text) }) {
			return fmt.Errorf("want %d and %q, got %d:\n%s", status, patterns, reply.StatusCode, body)
		}
		return err
	}))
	return body
}

func TestOutboxTextPayloads(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	var want []string
	insertTexts := func(column string, texts ...string) {
		t.Helper()
		for _, text := range texts { // a parameter without a type, as node-postgres sends it
			result := x.conn.PgConn().ExecParams(bounded(t),
				"INSERT INTO "+outboxSQL+" (subject, "+column+") VALUES ('q.a', $1)", [][]byte{[]byte(text)}, nil, nil, nil)
			check(t, result.Read().Err)
		}
		want = append(want, texts...)
		x.awaitRows(0)
	}
	texts := []string{`{"say": "\"hi\"\n", "path":"C:\\dir"}`, `\x41`, `\101`, "größe 😀", ""}
	x.relay()
	x.insert("q.a", "null", "\xff\x00")
	want = append(want, "\xff\x00")
	x.exec("INSERT INTO " + outboxSQL + " (subject, payload, payload_text) VALUES ('q.a', 'one', 'two')")
	insertTexts("payload_text", texts...)
	x.until("SELECT count(*) = 1 FROM " + outboxSQL + " WHERE error LIKE 'both payload and payload_text%'")

	// The running relay follows a table that is replaced, gets the column, or changes its type.
	x.useReleasedSchema()
	insertTexts("payload", "old")
	x.exec("ALTER TABLE " + outboxSQL + " ADD COLUMN payload_text text")
	insertTexts("payload_text", texts...)
	x.exec("ALTER TABLE " + outboxSQL + " ALTER COLUMN payload TYPE json USING NULL")
	insertTexts("payload", texts[0])
	// Rows whose numbers were used before are not overtaken.
	x.exec("TRUNCATE " + outboxSQL + " RESTART IDENTITY; INSERT INTO " + outboxSQL +
		` (subject, headers, payload_text) SELECT 'q.a', '{"Holdfast-Key": "k"}', i FROM generate_series(0, 9) i`)
	x.awaitRows(0)
	want = append(want, strings.Split("0123456789", "")...)
	if got := x.stored("Q"); !slices.Equal(got, want) {
		t.Errorf("stored %q, want %q", got, want)
	}
}

func TestOutboxStandbyTakesOver(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.useReleasedSchema()
	network, proxy := netcut.New(), fmt.Sprint("127.0.0.1:", reservePort(t))
	t.Cleanup(func() { check(t, network.Close()) })
	check(t, network.Proxy(bounded(t), "node", proxy, x.Nodes[0].Client))

	// A relay of 0.3.0 and a new one exclude each other.
	x.exec("SELECT pg_advisory_lock" + releasedLock)
	first, second := newRelayMonitor(t), newRelayMonitor(t)
	known := filepath.Join(t.TempDir(), "known") // the proxy admits only processes that it knows
	relay := startChild(t, []string{"PATH=" + os.Getenv("PATH")}, "/bin/sh", "-c",
		`until [ -e "$0" ]; do sleep 0.05; done; exec "$@"`, known, filepath.Join(x.bin, "holdfast"), "outbox",
		"--postgres", x.db.URL(), "--table", outboxName, "--listen", first.address, "--server", "nats://"+proxy)
	network.Process("relay", relay.PID())
	check(t, os.WriteFile(known, nil, 0o600))
	awaitLog(t, relay, "Standing by")
	x.exec("SELECT pg_advisory_unlock" + releasedLock)
	awaitLog(t, relay, "Relaying")
	x.until("NOT pg_try_advisory_lock" + releasedLock)

	standby := x.relay("--listen", second.address)
	x.insert("q.a", "null", "before")
	x.insert("nowhere", "null", "")
	x.insert("not a subject", "null", "")
	counts := []string{`_waiting_rows 1$`, `_rejected_rows 1$`, `_oldest_row_age_seconds [1-9]\d*\.\d+$`, `_healthy 1$`}
	metrics := first.await("/metrics", http.StatusOK, append(counts, `_active 1$`, `_relayed_total 1$`)...)
	second.await("/metrics", http.StatusOK, append(counts, `_active 0$`)...)
	second.await("/healthz", http.StatusOK)
	manual, err := os.ReadFile("../../docs/operations/monitoring.md")
	check(t, err)
	names := func(text string) []string {
		return slices.Compact(slices.Sorted(slices.Values(regexp.MustCompile(`holdfast_outbox_\w+`).FindAllString(text, -1))))
	}
	if !slices.Equal(names(string(manual)), names(metrics)) {
		t.Errorf("the manual names %q, and the relay exports %q", names(string(manual)), names(metrics))
	}

	check(t, network.SetBoth("relay", "node", netcut.State{Mode: netcut.Cut}))
	x.insert("q.a", "null", "after")
	x.awaitRows(1)
	first.await("/healthz", http.StatusServiceUnavailable, "has not replied")
	network.Heal()
	first.await("/healthz", http.StatusOK)

	// The same for a relay that hangs.
	check(t, standby.Signal(syscall.SIGSTOP))
	x.insert("q.a", "null", "last")
	x.awaitRows(1)
	x.wantStored("Q", "before after last")

	x.exec("ALTER TABLE " + outboxSQL + " ADD COLUMN created_at timestamptz DEFAULT now() - interval '5000 s'")
	first.await("/metrics", http.StatusOK, `_oldest_row_age_seconds 5\d\d\d\b`)
}

func TestOutboxRowsThatAreHiddenOrKept(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.exec("CREATE ROLE relay LOGIN PASSWORD 'relay'; GRANT SELECT, UPDATE, DELETE ON " + outboxSQL + " TO relay; " +
		"ALTER ROLE relay SET synchronous_commit = off; ALTER TABLE " + outboxSQL + " ENABLE ROW LEVEL SECURITY")
	_, server, _ := strings.Cut(x.db.URL(), "@")
	url := "postgres://relay:relay@" + server
	x.insert("q.a", "null", "first")
	x.wantStartError(url, "row-level security")
	for i, policy := range []string{
		"FOR SELECT USING (true)", "USING (subject = current_setting('app.subject', true))", "TO postgres USING (true)",
		"USING (current_setting('app.admin')::bool)",
	} {
		x.exec(fmt.Sprintf("CREATE POLICY p%d ON %s %s", i, outboxSQL, policy))
		x.wantStartError(url, "row-level security")
	}
	x.wantStored("Q", "")

	x.exec("DROP POLICY p3 ON " + outboxSQL + "; CREATE POLICY p ON " + outboxSQL + " USING (current_user = 'relay')")
	monitor := newRelayMonitor(t)
	relay := x.relayFrom(url, "--listen", monitor.address)
	x.awaitRows(0)
	awaitLog(t, relay, "synchronous_commit is off")
	x.exec("CREATE POLICY later ON " + outboxSQL + " AS RESTRICTIVE USING (subject = '')")
	awaitLog(t, relay, "row-level security")
	monitor.await("/healthz", http.StatusServiceUnavailable, "row-level security")

	// A row that cannot be deleted is sent once, and stops no other.
	x.insert("q.a", "null", "locked")
	tx, err := x.open().Begin(bounded(t))
	check(t, err)
	_, err = tx.Exec(bounded(t), "SELECT FROM "+outboxSQL+" FOR UPDATE")
	check(t, err)
	x.exec("ALTER ROLE relay BYPASSRLS")
	awaitLog(t, relay, "relayed but not deleted")
	x.insert("q.a", "null", "free")
	x.awaitRows(1)
	check(t, tx.Rollback(bounded(t)))
	x.awaitRows(0)
	x.wantStored("Q", "first locked free")
	monitor.await("/metrics", http.StatusOK, `_relayed_total 3$`)
}

func TestOutboxBehindPgBouncer(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	pooler, err := x.db.StartPooler(bounded(t), reservePort(t))
	check(t, err)
	t.Cleanup(pooler.Close)
	x.wantStartError(pooler.URL("statement"), "pool_mode")

	// The application and both relays share one session.
	app, err := pgx.Connect(bounded(t), pooler.URL("transaction")+"&default_query_exec_mode=exec")
	check(t, err)
	defer app.Close(t.Context())
	wantClean := func() {
		t.Helper()
		var leaks []string
		check(t, app.QueryRow(bounded(t), `SELECT ARRAY(
			SELECT name FROM pg_settings WHERE source = 'session' AND name <> 'application_name' UNION ALL
			SELECT statement FROM pg_prepared_statements UNION ALL
			SELECT locktype FROM pg_locks WHERE locktype = 'advisory')`).Scan(&leaks))
		if len(leaks) > 0 {
			t.Fatalf("the application's session has %q", leaks)
		}
	}
	x.exec("SELECT pg_advisory_lock" + releasedLock)
	relays := []*process.Child{x.relayFrom(pooler.URL("transaction")), x.relayFrom(pooler.URL("transaction"))}
	awaitLog(t, relays[0], "Standing by")
	awaitLog(t, relays[1], "Standing by")
	x.exec("SELECT pg_advisory_unlock" + releasedLock)
	var want []string
	for i := range 60 {
		want = append(want, strconv.Itoa(i))
		_, err := app.Exec(bounded(t), insertRow, "q.a", `{"Holdfast-Key": "k"}`, []byte(want[i]))
		check(t, err)
		if i%20 == 19 {
			x.awaitRows(0)
			wantClean()
		}
		if i == 39 {
			check(t, relays[0].Kill())
		}
	}
	x.wantStored("Q", strings.Join(want, " "))
	if log := relays[1].Tail(wholeLog); strings.Contains(log, "Warning") {
		t.Errorf("the relay printed:\n%s", log)
	}
}

// The cost is counted in rows that PostgreSQL reads, which does not depend on the speed of the machine.
func TestOutboxDoesNotReadWaitingOrDeletedRowsAgain(t *testing.T) {
	t.Parallel()
	const waiting, unknown, deleted, healthy = 30_000, 2000, 50_000, 20
	x := startOutboxTest(t, 1)
	x.useReleasedSchema()
	x.holdfast(t, "queue", "add", "FULL", "--max-msgs", "1")
	insertMany := func(subject string, count int) {
		x.exec(fmt.Sprintf("INSERT INTO %s (subject) SELECT %s FROM generate_series(1, %d) i", outboxSQL, subject, count))
	}
	// A long transaction keeps the deleted rows, and its own rows commit long after the relay has passed their numbers.
	long, err := x.open().BeginTx(bounded(t), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	check(t, err)
	_, err = long.Exec(bounded(t), "SAVEPOINT s")
	check(t, err)
	_, err = long.Exec(bounded(t), insertRow, "q.a", `{"Holdfast-Key": "k"}`, []byte("long"))
	check(t, err)
	insertMany("'q.a'", deleted)
	x.exec("DELETE FROM " + outboxSQL)
	insertMany("'full.' || i", waiting+1)
	insertMany("'unknown' || i", unknown)
	relay := x.relay()
	awaitLog(t, relay, "cannot publish to FULL")
	awaitLog(t, relay, "no job queue takes")

	relayOne := func() {
		x.insert("q.a", "null", "")
		x.until("NOT EXISTS (SELECT FROM " + outboxSQL + fmt.Sprintf(" WHERE n > %d AND subject = 'q.a')", deleted+waiting+unknown+2))
	}
	const rowsRead = "(SELECT sum(idx_tup_read)::bigint FROM pg_stat_user_indexes) + (SELECT sum(seq_tup_read)::bigint FROM pg_stat_user_tables)"
	x.exec("SET enable_seqscan = off")
	relayOne()
	before := x.number("SELECT " + rowsRead)
	for range healthy {
		relayOne()
	}
	if each := (x.number("SELECT "+rowsRead) - before) / healthy; each > waiting {
		t.Errorf("PostgreSQL read %d rows for each row that was relayed", each)
	}

	check(t, long.Commit(bounded(t)))
	x.insert("q.a", `{"Holdfast-Key": "k"}`, "next")
	// A waiting row may be given another subject, and a queue another subject.
	x.until("NOT EXISTS (SELECT FROM " + outboxSQL + " WHERE subject = 'q.a')")
	x.exec("UPDATE " + outboxSQL + " SET subject = 'q.a', payload = 'moved' WHERE subject = 'unknown1'")
	x.awaitRows(waiting + unknown - 1)
	x.exec("DELETE FROM " + outboxSQL + " WHERE subject LIKE 'full.%'")
	x.holdfast(t, "queue", "edit", "Q", "--subjects", "q.>,unknown2")
	x.awaitRows(unknown - 2)
	x.wantStored("Q", strings.Repeat(" ", healthy+1)+"long next moved ")
}
