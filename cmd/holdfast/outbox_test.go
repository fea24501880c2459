package main

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// The tests with a real database are in testenv/clients.

func TestOutboxQuotesItsTable(t *testing.T) {
	t.Parallel()
	wantRun(t, shell.ExitOK, []string{"outbox", "--schema"}, `CREATE TABLE IF NOT EXISTS "holdfast_outbox" (`)
	wantRun(t, shell.ExitOK, []string{"outbox", "--schema", "--table", `App.x"; --`}, `EXISTS "App"."x""; --" (`)
	for _, name := range []string{"a.b.c", ".a", strings.Repeat("a", 64)} {
		wantRun(t, shell.ExitUsage, []string{"outbox", "--schema", "--table", name}, "--table: give NAME or SCHEMA.NAME")
	}
	wantRun(t, shell.ExitUsage, []string{"outbox"}, "name the database with --postgres")
	wantRun(t, shell.ExitOK, []string{"outbox", "--help"}, "Usage: holdfast outbox [flags]")
}

// echoingDatabase rejects every login with an error that repeats the client's parameters, as PostgreSQL may.
func echoingDatabase(q queueTest) (port int) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	q.must(err)
	q.t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			backend := pgproto3.NewBackend(conn, conn)
			startup, _ := backend.ReceiveStartupMessage()
			backend.Send(&pgproto3.ErrorResponse{Severity: "FATAL", Code: "28P01", Message: fmt.Sprint(startup)})
			_ = backend.Flush()
			conn.Close()
		}
	}()
	return listener.Addr().(*net.TCPAddr).Port //nolint:errcheck // it listens on TCP
}

func TestOutboxNeverPrintsAPassword(t *testing.T) {
	t.Parallel()
	q := startQueueTest(t, "")
	port := echoingDatabase(q)
	host, keywords := fmt.Sprint("127.0.0.1:", port), fmt.Sprint("host=127.0.0.1 sslmode=disable port=", port)
	const rejected, malformed = "authentication failed", "--postgres is not valid"
	for _, tc := range []struct {
		want string
		args []string
	}{
		{rejected, []string{"postgres://app:hunter2@" + host + "/shop?sslmode=disable"}},
		{rejected, []string{"postgres://" + host + "/shop?sslmode=disable&password=hunter2"}},
		{rejected, []string{"postgres://" + host + "/shop?sslmode=disable&password=a&hunter2=b"}},
		{rejected, []string{"postgres://" + host + "/hunter2@db/shop?sslmode=disable"}},
		{rejected, []string{keywords + " password='hunter2 hunter2'"}},
		{rejected, []string{keywords + " user= password=hunter2"}},
		{malformed, []string{"postgres://app:hunter2%zz@" + host + "/shop"}},
		{malformed, []string{"postgres://app:a@hunter2@" + host + "/shop"}},
		{malformed, []string{"postgres://app:hunter2/a@" + host + "/shop"}},
		{malformed, []string{"postgresql+psycopg://app:hunter2@" + host + "/shop?a=b " + keywords}},
		{malformed, []string{keywords + " password = a hunter2"}},
		{"takes no arguments", []string{keywords, "password=hunter2"}},
	} {
		code, stdout, stderr := try(t, append([]string{"outbox", "--server", q.url, "--postgres"}, tc.args...)...)
		if code == shell.ExitOK || !strings.Contains(stderr, tc.want) || strings.Contains(stdout+stderr, "hunter2") {
			t.Errorf("%q: exit code %d, want %q without the password:\n%s%s", tc.args, code, tc.want, stdout, stderr)
		}
	}
}
