package outbox

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
	"unique"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// The table of 0.3.0 lacks the last two columns.
const schema = `CREATE TABLE IF NOT EXISTS %s (
    n            bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id           uuid NOT NULL DEFAULT gen_random_uuid(),
    subject      text NOT NULL,
    headers      jsonb, -- such as {"Holdfast-Key": "order-7"}
    payload      bytea, -- a binary payload
    error        text,  -- why the row was rejected; set it to NULL to try again
    payload_text text,  -- instead of payload, for text and JSON
    created_at   timestamptz DEFAULT statement_timestamp()
);
`

// maxIdentifier is the length at which PostgreSQL truncates a name.
const maxIdentifier = 63

// quoteTable returns NAME or SCHEMA.NAME as SQL.
func quoteTable(name string) (string, error) {
	parts := strings.Split(name, ".")
	for _, part := range parts {
		if len(parts) > 2 || part == "" || len(part) > maxIdentifier || strings.Contains(part, "\x00") {
			return "", fmt.Errorf("--table: give NAME or SCHEMA.NAME, each of 1 to %d bytes", maxIdentifier)
		}
	}
	return pgx.Identifier(parts).Sanitize(), nil
}

// A table is the outbox, on one connection.
type table struct {
	*session

	name   string // quoted
	layout layout
	// inspected is when the layout was read.
	inspected time.Time
}

// An entry is a row without its contents. size is that of the payload.
type entry struct {
	n, size int64
	subject subject
	// tenant is set once the row has been read and left in the table.
	tenant unique.Handle[string]
}

// A subject is interned, because many entries share it.
type subject = unique.Handle[string]

// A row is a job as the application wrote it. Fields that are too large to publish are not read.
type row struct {
	N           int64
	ID, Subject string
	Headers     []byte
	Payload     []byte
	TooLarge    bool
	TwoPayloads bool
}

func openTable(ctx context.Context, config *pgx.ConnConfig, name string) (*table, error) {
	s, err := openSession(ctx, config)
	if err != nil {
		return nil, err
	}
	t := &table{session: s, name: name}
	if err := t.refreshLayout(ctx); err != nil {
		t.close(ctx)
		return nil, err
	}
	return t, nil
}

// tryStatements runs each statement on no rows, so that a missing column or privilege shows before any publish.
func (t *table) tryStatements(ctx context.Context) error {
	_, err := t.readRows(ctx, nil, 0)
	if err == nil {
		err = t.rejectRows(ctx, nil, nil)
	}
	if err == nil {
		_, err = t.deleteRows(ctx, nil)
	}
	return err
}

// listEntries returns the first rows after a number that have no error, and the snapshot in which it saw them.
func (t *table) listEntries(ctx context.Context, after int64, limit int) ([]entry, snapshot, error) {
	list, err := queryOne[struct {
		Numbers, Sizes []int64
		Subjects       []string
		Xmax           uint32
		Running        []uint32
		Took           time.Duration
	}](ctx, t, `SELECT array_agg(n ORDER BY n), array_agg(size ORDER BY n), array_agg(subject ORDER BY n),
			pg_snapshot_xmax(pg_current_snapshot())::xid, ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())::xid),
			clock_timestamp() - statement_timestamp()
		FROM (SELECT n::bigint, `+t.layout.sizeSQL()+` AS size, coalesce(left(subject, $3), '') AS subject
			FROM `+t.name+` AS outbox WHERE n > $1::bigint AND error IS NULL ORDER BY outbox.n LIMIT $2) AS listed`,
		after, limit, maxSubject+1)
	entries := make([]entry, len(list.Numbers))
	for i, n := range list.Numbers {
		entries[i] = entry{n: n, size: list.Sizes[i], subject: unique.Make(list.Subjects[i])}
	}
	return entries, snapshot{xmax: list.Xmax, running: list.Running, took: list.Took}, err
}

// listWriters returns the IDs of the running transactions that have drawn a value of n. The ID of one that has not written
// yet is 0. A transaction's own ID is older than those of its subtransactions.
func (t *table) listWriters(ctx context.Context) ([]uint32, error) {
	list, err := queryOne[struct{ IDs []uint32 }](ctx, t, `SELECT ARRAY(
		SELECT coalesce((array_agg(transactionid ORDER BY age(transactionid) DESC)
			FILTER (WHERE locktype = 'transactionid' AND mode = 'ExclusiveLock'))[1], '0')
		FROM pg_locks WHERE granted GROUP BY virtualtransaction
		HAVING bool_or(relation = $1 AND mode = 'RowExclusiveLock'
			AND database = (SELECT oid FROM pg_database WHERE datname = current_database())))`, t.layout.Sequence)
	return list.IDs, err
}

// readRows returns those of the given rows that still wait.
func (t *table) readRows(ctx context.Context, numbers []int64, maxPayload int64) ([]row, error) {
	payload, text := t.layout.payloadSQL()
	return queryAll[row](ctx, t, `SELECT n, coalesce(id::text, ''), coalesce(left(subject, $4), ''),
			CASE WHEN fits THEN headers::text END, CASE WHEN fits THEN coalesce(bytes, convert_to(text, 'UTF8')) END,
			NOT fits, bytes IS NOT NULL AND text IS NOT NULL
		FROM (SELECT n, id, subject, headers, `+payload+` AS bytes, `+text+` AS text,
				`+t.layout.sizeSQL()+` <= $2 AND coalesce(octet_length(headers::text), 0) <= $3 AS fits
			FROM `+t.name+` WHERE n = ANY($1) AND error IS NULL) AS page`,
		numbers, maxPayload, 2*jsapi.MaxHeaderLen, maxSubject+1)
}

// unlockedRowsSQL selects the rows $1, except those that another transaction has locked. Waiting for it would stop all
// queues.
func (t *table) unlockedRowsSQL() string {
	return "ANY(ARRAY(SELECT n FROM " + t.name + " WHERE n = ANY($1::bigint[]) FOR UPDATE SKIP LOCKED))"
}

// deleteRows deletes rows, and returns those that it could not delete.
func (t *table) deleteRows(ctx context.Context, numbers []int64) (kept []int64, err error) {
	deleted, err := t.exec(ctx, "DELETE FROM "+t.name+" WHERE n = "+t.unlockedRowsSQL(), numbers)
	if err != nil || deleted == int64(len(numbers)) {
		return nil, err
	}
	list, err := queryOne[struct{ Kept []int64 }](ctx, t,
		"SELECT ARRAY(SELECT n::bigint FROM "+t.name+" WHERE n = ANY($1) AND error IS NULL)", numbers)
	return list.Kept, err
}

// rejectRows sets the error of each row that is not locked.
func (t *table) rejectRows(ctx context.Context, numbers []int64, reasons []string) error {
	_, err := t.exec(ctx, "UPDATE "+t.name+
		" SET error = ($2::text[])[array_position($1::bigint[], n::bigint)] WHERE n = "+t.unlockedRowsSQL(),
		numbers, reasons)
	return err
}

func (t *table) exec(ctx context.Context, sql string, args ...any) (affected int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	tag, err := t.conn.Exec(ctx, sql, args...)
	return tag.RowsAffected(), t.explainError(err)
}

func queryAll[T any](ctx context.Context, t *table, sql string, args ...any) ([]T, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	rows, err := t.conn.Query(ctx, sql, args...)
	if err != nil {
		return nil, t.explainError(err)
	}
	all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[T])
	return all, t.explainError(err)
}

// queryOne is for statements that always return one row.
func queryOne[T any](ctx context.Context, t *table, sql string, args ...any) (one T, err error) {
	all, err := queryAll[T](ctx, t, sql, args...)
	if len(all) > 0 {
		one = all[0]
	}
	return one, err
}

// explainError adds a remedy to the error of a statement.
func (t *table) explainError(err error) error {
	if err == nil {
		return nil
	}
	failure, ok := errors.AsType[*pgconn.PgError](err)
	switch {
	case hasCode(err, "42501"):
		return setupError{fmt.Errorf("PostgreSQL: %s; grant SELECT, UPDATE and DELETE on %s", failure.Message, t.name)}
	case hasCode(err, "25006"):
		return fmt.Errorf("PostgreSQL: %s; connect to the primary server, with write access", failure.Message)
	case ok && (strings.HasPrefix(failure.Code, "42") || failure.Code == "3F000"):
		return setupError{fmt.Errorf(
			`PostgreSQL: %s; check --table, and create the table as "holdfast outbox --schema" prints`, failure.Message)}
	}
	return fmt.Errorf("PostgreSQL: %w", err)
}
