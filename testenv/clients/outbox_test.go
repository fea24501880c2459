package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
	"github.com/holdfast-mq/holdfast/testenv/internal/postgres"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

func reservePort(t *testing.T) int {
	t.Helper()
	ports := freeport.New(t)
	port, err := ports.Reserve()
	check(t, err)
	t.Cleanup(func() { ports.Release(port) })
	return port
}

func startPostgres(t *testing.T) *postgres.Server {
	t.Helper()
	db, err := postgres.New(bounded(t), reservePort(t), "fsync=off", "shared_buffers=16MB")
	check(t, err)
	t.Cleanup(func() { check(t, db.Close()) })
	return db
}

// An outboxTest has the queue Q, and a table whose name needs quotes.
type outboxTest struct {
	cluster
	t    *testing.T
	db   *postgres.Server
	conn *pgx.Conn
	js   jetstream.JetStream
}

const (
	outboxName = `Out"box; --`
	outboxSQL  = `"Out""box; --"`
	insertRow  = "INSERT INTO " + outboxSQL + " (subject, headers, payload) VALUES ($1, $2::text::jsonb, $3)"
)

// releasedSchema is the table of 0.3.0, which must keep working as it is.
const releasedSchema = `CREATE TABLE IF NOT EXISTS ` + outboxSQL + ` (
    n       bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id      uuid NOT NULL DEFAULT gen_random_uuid(),
    subject text NOT NULL,
    headers jsonb, -- such as {"Holdfast-Key": "order-7"}
    payload bytea,
    error   text   -- why the row was rejected; set it to NULL to try again
);`

func (x *outboxTest) useReleasedSchema() { x.exec("DROP TABLE " + outboxSQL + "; " + releasedSchema) }

func startOutboxTest(t *testing.T, nodes int) *outboxTest {
	t.Helper()
	x := &outboxTest{cluster: startCluster(t, nodes), t: t, db: startPostgres(t)}
	x.conn, x.js = x.open(), connect(t, x.url)
	x.holdfast(t, "queue", "add", "Q")
	x.exec(x.holdfast(t, "outbox", "--schema", "--table", outboxName))
	return x
}

func (x *outboxTest) open() *pgx.Conn {
	x.t.Helper()
	conn, err := pgx.Connect(bounded(x.t), x.db.URL())
	check(x.t, err)
	x.t.Cleanup(func() { _ = conn.Close(x.t.Context()) })
	return conn
}

func (x *outboxTest) exec(sql string, args ...any) {
	x.t.Helper()
	_, err := x.conn.Exec(bounded(x.t), sql, args...)
	check(x.t, err)
}

func (x *outboxTest) insert(subject, headers, payload string) {
	x.t.Helper()
	x.exec(insertRow, subject, headers, []byte(payload))
}

func (x *outboxTest) relay(flags ...string) *process.Child { return x.relayFrom(x.db.URL(), flags...) }

func (x *outboxTest) relayFrom(url string, flags ...string) *process.Child {
	relay := x.start(x.t, nil, append([]string{"outbox", "--postgres", url, "--table", outboxName}, flags...)...)
	x.t.Cleanup(func() {
		if log := relay.Tail(wholeLog); strings.Contains(log, postgres.Password) {
			x.t.Errorf("the log has the password:\n%s", log)
		}
	})
	return relay
}

// awaitRows waits until this many rows have no error.
func (x *outboxTest) awaitRows(want int) {
	x.t.Helper()
	ctx := bounded(x.t)
	check(x.t, process.Until(ctx, func() error {
		var n int
		err := x.conn.QueryRow(ctx, "SELECT count(*) FROM "+outboxSQL+" WHERE error IS NULL").Scan(&n)
		if err == nil && n != want {
			err = fmt.Errorf("%d rows wait, want %d", n, want)
		}
		return err
	}))
}

// stored returns the payloads of a queue, by sequence.
func (x *outboxTest) stored(queue string) (payloads []string) {
	x.t.Helper()
	out := x.holdfast(x.t, "queue", "peek", queue, "--json", "--limit", "1000000")
	var jobs []struct{ Data []byte }
	check(x.t, json.Unmarshal([]byte(out), &jobs))
	for _, job := range jobs {
		payloads = append(payloads, string(job.Data))
	}
	return payloads
}

func (x *outboxTest) wantStored(queue, want string) {
	x.t.Helper()
	if got := strings.Join(x.stored(queue), " "); got != want {
		x.t.Fatalf("%s holds %.500q, want %q", queue, got, want)
	}
}

func TestOutboxRows(t *testing.T) {
	t.Parallel()
	x := startOutboxTest(t, 1)
	x.useReleasedSchema()
	for _, tc := range [][3]string{
		{x.db.URL(), "missing", "holdfast outbox --schema"},
		{strings.Replace(x.db.URL(), postgres.Password, "hunter2", 1), outboxName, "authentication failed"},
	} {
		out, err := x.command(t, filepath.Join(x.bin, "holdfast"), "outbox", "--postgres", tc[0], "--table", tc[1]).CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte(tc[2])) || bytes.Contains(out, []byte("hunter2")) {
			t.Errorf("got %v, %s; want %q", err, out, tc[2])
		}
	}

	// The first row commits last.
	slow, err := x.open().Begin(bounded(t))
	check(t, err)
	_, err = slow.Exec(bounded(t), insertRow, "q.a", nil, []byte("slow"))
	check(t, err)

	// Invalid rows get an error, and do not hold their key.
	invalid := map[string][3]string{
		"is not the subject":   {"$JS.API.STREAM.DELETE.Q", "{}"},
		`"q.a b"`:              {"q.a b", "{}"},
		`"q.*"`:                {"q.*", "{}"},
		"subject is longer":    {"q." + strings.Repeat("a", 5000), "{}"},
		"not a JSON object":    {"q.a", "[1]"},
		"line break":           {"q.a", `{"A": "b\r\nHoldfast-Priority: 9"}`},
		"name of a header":     {"q.a", `{"A: b": "c"}`},
		"null or nested":       {"q.a", `{"Holdfast-Key": null}`},
		"from the column id":   {"q.a", `{"Nats-Msg-Id": "1"}`},
		"Nats-Trace-Only":      {"q.a", `{"Nats-Trace-Only": true, "Nats-Trace-Dest": "trace"}`},
		"as an atomic batch":   {"q.a", `{"Nats-Batch-Id": "b", "Nats-Batch-Sequence": 1}`},
		"Holdfast-Delay":       {"q.a", `{"Holdfast-Delay": "soon", "Holdfast-Key": "k"}`},
		"exceeds the server's": {"q.a", "{}", strings.Repeat("x", 9<<20)},
		"maximum payload":      {"q.a", "{}", strings.Repeat("x", 8<<20)},
	}
	for _, row := range invalid {
		x.insert(row[0], row[1], row[2])
	}
	// More than a page of rows have no queue yet, and a queue has no history.
	x.holdfast(t, "queue", "add", "OLD", "--no-history")
	x.insert("old.a", "null", "old")
	x.exec("INSERT INTO " + outboxSQL + ` (subject, headers) SELECT 'later.a', '{"Holdfast-Batch": "all"}' FROM generate_series(1, 600)`)
	// A full subject holds back its key and the waiter of its batch, on any subject.
	x.holdfast(t, "queue", "add", "FULL")
	full, err := x.js.Stream(bounded(t), "FULL")
	check(t, err)
	cfg := full.CachedInfo().Config
	cfg.MaxMsgsPerSubject, cfg.DiscardNewPerSubject = 1, true
	_, err = x.js.UpdateStream(bounded(t), cfg)
	check(t, err)
	x.insert("full.a", `{"Holdfast-Key": "k", "Holdfast-Batch": "b"}`, "first")
	x.insert("full.a", `{"Holdfast-Key": "k", "Holdfast-Batch": "b"}`, "second")
	x.insert("full.b", `{"holdfast-key": "k"}`, "third")
	x.insert("full.c", `{"Holdfast-After": "b"}`, "callback")
	x.insert("q.a", `{"Holdfast-Key": "k", "Holdfast-Priority": 7, "Holdfast-Id": "mine"}`, "good")

	relay := x.relay()
	x.awaitRows(1 + 600 + 3)
	x.wantStored("Q", "good")
	x.wantStored("FULL", "first")
	checkOrder(t, x.holdfast(t, "job", "info", "Q", "mine", "--json"), `"key": "k"`, `"priority": 7`)
	for _, warning := range []string{`no job queue takes "later.a"`, "OLD keeps no history", "cannot publish to FULL"} {
		awaitLog(t, relay, warning)
	}
	for text, row := range invalid {
		var n int
		check(t, x.conn.QueryRow(bounded(t), "SELECT count(*) FROM "+outboxSQL+" WHERE subject = $1 AND strpos(error, $2) > 0",
			row[0], text).Scan(&n))
		if n != 1 {
			t.Errorf("%d rows have an error with %q, want 1", n, text)
		}
	}

	check(t, slow.Commit(bounded(t)))
	// A waiter that is the first to find the new queue does not overtake the members that found none.
	x.holdfast(t, "queue", "add", "LATER")
	x.insert("later.b", `{"Holdfast-After": "all"}`, "last")
	x.holdfast(t, "queue", "edit", "OLD", "--history")
	x.holdfast(t, "job", "cancel", "FULL", "1")
	x.exec("UPDATE " + outboxSQL + " SET headers = NULL, payload = 'fixed', error = NULL WHERE headers = '[1]'")
	x.awaitRows(0)
	x.wantStored("Q", "good slow fixed")
	x.wantStored("FULL", "second third callback")
	x.wantStored("OLD", "old")
	x.wantStored("LATER", strings.Repeat(" ", 600)+"last")

	standby := x.relay()
	awaitLog(t, standby, "Standing by")
	check(t, relay.Signal(syscall.SIGTERM))
	if <-relay.Done(); relay.ExitCode() != 0 {
		t.Errorf("exit code %d after SIGTERM", relay.ExitCode())
	}
	awaitLog(t, standby, "Relaying")
}

// A tenth of the transactions roll back, two relays are killed in turn, and the database crashes once.
func TestOutboxStoresEachCommittedRowOnce(t *testing.T) {
	t.Parallel()
	const writers, keysPerWriter = 4, 8
	transactions, kills := 2000, 2
	if os.Getenv("SOAK") == "1" {
		transactions, kills = 100_000, 10
	}
	x := startOutboxTest(t, 3)
	relays := []*process.Child{x.relay(), x.relay()}
	var committed atomic.Int64
	write := func(conn *pgx.Conn, i int) error {
		tx, err := conn.Begin(t.Context())
		if err != nil {
			return err
		}
		headers := fmt.Sprintf(`{"Holdfast-Key": %d}`, i%(writers*keysPerWriter))
		if _, err := tx.Exec(t.Context(), insertRow, "q.a", headers, fmt.Appendf(nil, "%0128d", i)); err != nil {
			return err
		}
		if i%10 == 0 {
			return tx.Rollback(t.Context())
		}
		committed.Add(1)
		return tx.Commit(t.Context())
	}
	queue, err := x.js.Stream(bounded(t), "Q")
	check(t, err)
	for round, size := 0, transactions/kills; round < kills; round++ {
		before := uint64(committed.Load())
		var writing sync.WaitGroup
		for w := range writers {
			conn := x.open()
			writing.Go(func() {
				defer conn.Close(t.Context())
				for i := round*size + w; i < (round+1)*size; i += writers {
					if err := write(conn, i); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		check(t, process.Until(bounded(t), func() error {
			info, err := queue.Info(bounded(t))
			if err == nil && info.State.Msgs <= before {
				err = fmt.Errorf("no row of round %d was relayed", round)
			}
			return err
		}))
		active := 0
		if log := relays[1].Tail(wholeLog); strings.LastIndex(log, "Relaying") > strings.LastIndex(log, "Standing by") {
			active = 1
		}
		check(t, relays[active].Kill())
		relays[active] = x.relay()
		if writing.Wait(); round == 0 {
			awaitLog(t, relays[active], outboxSQL)
			x.db.Stop()
			awaitLog(t, relays[active], "cannot connect to PostgreSQL")
			check(t, x.db.Start(bounded(t)))
			x.conn = x.open()
		}
	}
	x.awaitRows(0)

	payloads, last := x.stored("Q"), map[int]int{}
	if len(payloads) != transactions*9/10 {
		t.Errorf("%d jobs are stored, want %d", len(payloads), transactions*9/10)
	}
	for _, payload := range payloads {
		i, err := strconv.Atoi(payload)
		key := i % (writers * keysPerWriter)
		if err != nil || i%10 == 0 || i <= last[key] {
			t.Fatalf("job %d was rolled back, or is repeated or out of order after %d: %v", i, last[key], err)
		}
		last[key] = i
	}
}
