package outbox

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/url"
	"os"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
)

const connectTimeout = 10 * time.Second

// A setupError needs a change of the command line or of the database.
type setupError struct{ error }

// parseURL reads a URL or a list of keywords and values. Its errors quote no part of it.
func parseURL(url string) (*pgx.ConnConfig, error) {
	malformed := errors.New("--postgres is not valid; write it as " +
		"postgres://USER:PASSWORD@HOST:PORT/DATABASE?sslmode=MODE, " +
		"and percent-encode characters such as @ / % in the password")
	config, err := parseWithSmallFiles(url)
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return nil, fmt.Errorf("--postgres names a certificate, key or service file that cannot be read: %w", file.Err)
	}
	if err != nil || strings.Contains(config.Host, "@") {
		return nil, malformed
	}
	for name := range config.RuntimeParams {
		if strings.ContainsAny(name, ":/@") { // a URL with another scheme is read as a keyword
			return nil, malformed
		}
	}
	config.ConnectTimeout = cmp.Or(config.ConnectTimeout, connectTimeout)
	config.RuntimeParams["application_name"] = cmp.Or(config.RuntimeParams["application_name"], "holdfast outbox")
	config.RuntimeParams["client_encoding"] = "UTF8"
	if config.DefaultQueryExecMode == pgx.QueryExecModeCacheStatement { // a pooler does not keep named statements
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}
	return config, nil
}

// fileSetting matches a setting that names a file, in a URL or a list of keywords.
var fileSetting = regexp.MustCompile(`\b(?:sslrootcert|sslcert|sslkey|passfile|servicefile)\s*=\s*(?:'([^']*)'|([^&\s]+))`)

// parseWithSmallFiles checks the files of a connection first, because pgx reads a file of any size.
func parseWithSmallFiles(settings string) (*pgx.ConnConfig, error) {
	var err error
	for _, name := range []string{"PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY", "PGPASSFILE", "PGSERVICEFILE"} {
		err = cmp.Or(err, smallfile.Check(os.Getenv(name)))
	}
	for _, match := range fileSetting.FindAllStringSubmatch(settings, -1) {
		decoded, _ := url.QueryUnescape(match[2]) // a list of keywords is not encoded
		err = cmp.Or(err, smallfile.Check(cmp.Or(match[1], decoded, match[2])))
	}
	if err != nil {
		return nil, err
	}
	return pgx.ParseConfig(settings)
}

// connectDatabase opens a connection. Its errors quote no part of the URL.
func connectDatabase(ctx context.Context, config *pgx.ConnConfig) (*pgx.Conn, error) {
	conn, err := pgx.ConnectConfig(ctx, config)
	if err == nil {
		return conn, nil
	}
	failure := func(cause string) error { return errors.New("cannot connect to PostgreSQL: " + cause) }
	if rejection, ok := errors.AsType[*pgconn.PgError](err); ok {
		if cause := describeLoginError(rejection.Code); cause != "" {
			return nil, setupError{failure(cause)}
		}
		return nil, failure(cmp.Or(map[string]string{
			"57P03": "the server is starting or stopping",
			"53300": "the server has too many connections",
			"08P01": "a connection pooler such as PgBouncer rejected the login; check the user, password, database and " +
				"parameters in --postgres, and the pooler's log",
		}[rejection.Code], "the server replied with SQLSTATE "+rejection.Code+"; see its log"))
	}
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return nil, setupError{failure("its certificate is not trusted, or is for another host; check sslrootcert")}
	}
	if _, ok := errors.AsType[*net.DNSError](err); ok {
		return nil, failure("the host name in --postgres was not found")
	}
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return nil, failure(errno.Error() + "; check that it is running, and the host and port in --postgres")
	}
	if pgconn.Timeout(err) || errors.Is(err, context.DeadlineExceeded) {
		return nil, failure("no reply in time; check the host and port in --postgres")
	}
	return nil, failure("the handshake failed; check the port, sslmode and target_session_attrs in --postgres")
}

// describeLoginError describes the SQLSTATEs of a login that trying again does not change.
func describeLoginError(code string) string {
	return map[string]string{
		"28P01": "authentication failed; check the user and password",
		"28000": "the user is unknown, or pg_hba.conf does not admit it from this host with this sslmode",
		"3D000": "the database does not exist",
		"42501": "the user lacks the privilege CONNECT",
		"42704": "--postgres has a parameter that the server does not know",
	}[code]
}
