package natsclient

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Check rejects flags that contradict each other. prefix is how their names begin, such as "--" or "--from-".
func (f *Flags) Check(prefix string) error {
	switch {
	case f.Password != "" && f.User == "":
		return fmt.Errorf("%spassword needs %[1]suser", prefix)
	case f.Creds != "" && f.NKey != "":
		return fmt.Errorf("%screds and %[1]snkey exclude each other", prefix)
	case (f.TLSCert == "") != (f.TLSKey == ""):
		return fmt.Errorf("%stlscert and %[1]stlskey must be given together", prefix)
	case nats.CustomInboxPrefix(f.InboxPrefix)(&nats.Options{}) != nil:
		return fmt.Errorf("%sinbox-prefix: %q is not a subject without wildcards", prefix, f.InboxPrefix)
	}
	return CheckName(prefix+"js-domain", f.Domain)
}

// Dial is what Connect needs besides the flags.
type Dial struct {
	URL, Name string
	Timeout   time.Duration
	// Prefix is as for Check. IfDown is the remedy if no server is reachable.
	Prefix, IfDown string
	// OnError is told of errors that the server reports on its own, such as a permissions violation.
	OnError func(error)
	// Options are applied last.
	Options []nats.Option
}

// Connect opens a connection. Its errors hold no password, and wrap nats.ErrNoServers if nothing listens.
func (f *Flags) Connect(d *Dial) (*nats.Conn, error) {
	options := []nats.Option{
		nats.Name(d.Name), nats.Timeout(d.Timeout), nats.UserInfo(f.User, f.Password), nats.Token(f.Token),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { d.OnError(err) }),
	}
	if f.InboxPrefix != "" {
		options = append(options, nats.CustomInboxPrefix(f.InboxPrefix))
	}
	if f.Creds != "" {
		options = append(options, nats.UserCredentials(f.Creds))
	}
	if f.NKey != "" {
		option, err := nats.NkeyOptionFromSeed(f.NKey)
		if err != nil {
			return nil, fmt.Errorf("%snkey: %w", d.Prefix, err)
		}
		options = append(options, option)
	}
	if f.TLSCA != "" {
		options = append(options, nats.RootCAs(f.TLSCA))
	}
	if f.TLSCert != "" {
		options = append(options, nats.ClientCert(f.TLSCert, f.TLSKey))
	}
	if f.TLSFirst {
		options = append(options, nats.TLSHandshakeFirst())
	}
	nc, err := nats.Connect(d.URL, append(options, d.Options...)...)
	if err == nil {
		return nc, nil
	}
	remedy := ""
	switch {
	case errors.Is(err, nats.ErrNoServers):
		return nil, fmt.Errorf("cannot connect to %s: %w; %s", WithoutSecrets(d.URL), nats.ErrNoServers, d.IfDown)
	case errors.Is(err, nats.ErrAuthorization):
		remedy = fmt.Sprintf("; check %suser and %[1]spassword, %[1]stoken, %[1]screds or %[1]snkey", d.Prefix)
	case strings.Contains(err.Error(), "tls: "): // an alert from the server has no exported type
		remedy = fmt.Sprintf("; check %stlsca, %[1]stlscert and %[1]stlskey", d.Prefix)
	}
	// An error about a malformed URL repeats it.
	return nil, fmt.Errorf("cannot connect to %s: %s%s", WithoutSecrets(d.URL), WithoutSecrets(err.Error()), remedy)
}
