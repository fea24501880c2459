package outbox

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

const (
	queryTimeout = 30 * time.Second
	// lockClass is the first key of the advisory lock, "Hold" in ASCII. The second is the table's OID. Every release must
	// use these keys, so that old and new relays exclude each other.
	lockClass = 0x486f6c64
)

// The timeouts make the server end the session of a relay that has vanished or hangs, which frees its lock. Releases
// before PostgreSQL 14 have only the TCP settings. The planner must use the primary key even if the statistics say that
// the table is empty, because a sequential scan reads every deleted row.
const (
	plannerSettings     = `('enable_seqscan', 'off'), ('enable_bitmapscan', 'off'), ('jit', 'off'), `
	transactionSettings = plannerSettings + `('idle_in_transaction_session_timeout', '10s')`
	sessionSettings     = plannerSettings + `('idle_session_timeout', '10s'), ('tcp_user_timeout', '10s'),
		('tcp_keepalives_idle', '4'), ('tcp_keepalives_interval', '2'), ('tcp_keepalives_count', '3'),
		('default_transaction_isolation', 'read committed')`
	applySettings = `SELECT set_config(name, value, %t) FROM (VALUES %s) AS wanted (name, value)
		WHERE current_setting(name, true) IS NOT NULL`
)

// A session is a connection to PostgreSQL, and the advisory lock on it.
type session struct {
	conn *pgx.Conn
	// pooled means that a pooler may give the server's session to another client after each transaction. The lock and the
	// settings then belong to a transaction.
	pooled bool
	locked bool
}

func openSession(ctx context.Context, config *pgx.ConnConfig) (*session, error) {
	conn, err := connectDatabase(ctx, config)
	if err != nil {
		return nil, err
	}
	s := &session{conn: conn}
	// A pooler invents the process ID that it reports at login.
	direct, err := s.runScript(ctx, fmt.Sprintf("SELECT pg_backend_pid() = %d", conn.PgConn().PID()))
	s.pooled = !direct
	if direct {
		_, err = s.runScript(ctx, fmt.Sprintf(applySettings, false, sessionSettings))
	} else if err == nil {
		_, err = s.runScript(ctx, "BEGIN")
		if err == nil {
			_, err = s.runScript(ctx, "COMMIT")
		} else if hasCode(err, "08P01") {
			err = setupError{fmt.Errorf("the connection pooler allows no transaction (%w); set its pool_mode to "+
				"transaction or session, or connect directly", err)}
		}
	}
	if err != nil {
		s.close(ctx)
		return nil, err
	}
	return s, nil
}

func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
	defer cancel()
	_ = s.conn.Close(ctx) // closes the socket in any case
}

// tryLock reports whether this session has the lock of a table. Behind a pooler, it commits the changes so far and takes the
// lock again in the same request.
func (s *session) tryLock(ctx context.Context, oid uint32) (locked bool, err error) {
	keys := fmt.Sprintf("(%d, %d::oid::int)", lockClass, oid)
	if !s.pooled {
		if !s.locked {
			s.locked, err = s.runScript(ctx, "SELECT pg_try_advisory_lock"+keys)
		}
		return s.locked, err
	}
	sql := "BEGIN ISOLATION LEVEL READ COMMITTED; SELECT pg_try_advisory_xact_lock" + keys + "; " +
		fmt.Sprintf(applySettings, true, transactionSettings)
	if s.locked {
		sql = "COMMIT; " + sql
	}
	s.locked, err = s.runScript(ctx, sql)
	if err == nil && !s.locked {
		_, err = s.runScript(ctx, "COMMIT")
	}
	return s.locked, err
}

// releaseToPooler commits the changes so far, and returns the server's session and the lock to the pooler, if there is one.
func (s *session) releaseToPooler(ctx context.Context) error {
	if !s.pooled || !s.locked {
		return nil
	}
	s.locked = false
	_, err := s.runScript(ctx, "COMMIT")
	return err
}

// runScript runs statements in one request, and reports whether the first value that they return is true.
func (s *session) runScript(ctx context.Context, sql string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	results, err := s.conn.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return false, fmt.Errorf("PostgreSQL: %w", err)
	}
	for _, result := range results {
		if len(result.Rows) > 0 {
			return string(result.Rows[0][0]) == "t", nil
		}
	}
	return false, nil
}

func hasCode(err error, sqlState string) bool {
	failure, ok := errors.AsType[*pgconn.PgError](err)
	return ok && failure.Code == sqlState
}
