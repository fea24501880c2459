package natsclient

import (
	"errors"
	"fmt"
	"os"
	"regexp"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/internal/compat"
)

// The variables that commands have read since release 0.5.0.
const (
	domainVariable   = "NATS_JS_DOMAIN"
	inboxVariable    = "NATS_INBOX_PREFIX"
	tlsFirstVariable = "NATS_TLS_FIRST"
)

// IgnoresVariable reports whether HOLDFAST_COMPAT makes commands ignore a variable.
func IgnoresVariable(name string) bool {
	return (name == domainVariable || name == inboxVariable || name == tlsFirstVariable) &&
		compat.Restores(compat.NATSVariables)
}

// blameVariable names the variable that may have caused an error, because it may be meant for another program.
func (f *Flags) blameVariable(err error, connected bool) error {
	var name string
	switch {
	case !connected && f.TLSFirst && !errors.Is(err, nats.ErrNoServers):
		name = tlsFirstVariable
	case (IsUnanswered(err) || errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrPermissionViolation)) &&
		f.Domain != "" && f.Domain == os.Getenv(domainVariable):
		name = domainVariable
	case (errors.Is(err, nats.ErrPermissionViolation) || errors.Is(err, nats.ErrBadSubject)) &&
		f.InboxPrefix == os.Getenv(inboxVariable):
		name = inboxVariable
	}
	if os.Getenv(name) == "" || IgnoresVariable(name) {
		return err
	}
	return fmt.Errorf("%w (%s is set; HOLDFAST_COMPAT=nats-variables ignores it)", err, name)
}

// loginFailure matches the errors of NATS that reject credentials.
var loginFailure = regexp.MustCompile(`(?i)authorization violation|authentication (expired|revoked)`)

// retryHint names the setting that ends the retries of rejected credentials.
func retryHint(failures string) string {
	if !loginFailure.MatchString(failures) || compat.Restores(compat.Outages) {
		return ""
	}
	return " (HOLDFAST_COMPAT=outages exits instead)"
}
