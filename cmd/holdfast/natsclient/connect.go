package natsclient

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/node/host/smallfile"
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

// Dial holds the options of Connect that are not flags.
type Dial struct {
	URL, Name string
	Timeout   time.Duration
	// Prefix is as for Check. IfDown is the remedy if no server is reachable.
	Prefix, IfDown string
	// OnError receives the server's asynchronous errors, such as a permissions violation.
	OnError func(error)
	// OnFailure, if set, gets the error of each address whenever a reconnect meets a new one.
	OnFailure func(failures string)
	// Uploading, if set, makes the connection leave a server that is silent while it returns false.
	Uploading func() bool
	// Options are applied last.
	Options []nats.Option
}

// Connect opens a connection. Its errors hold no password, and wrap nats.ErrNoServers if nothing listens.
func (f *Flags) Connect(d *Dial) (*nats.Conn, error) {
	if err := f.checkFileSizes(d.Prefix); err != nil {
		return nil, err
	}
	dialer := newDialer(d, f.readNKey)
	options := []nats.Option{
		nats.SetCustomDialer(dialer), nats.SkipHostLookup(), nats.ReconnectToServer(dialer.nextServer), f.readNKey,
		nats.Name(d.Name), nats.Timeout(d.Timeout), nats.UserInfo(f.User, f.Password), nats.Token(f.Token),
		nats.LameDuckModeHandler(dialer.leaveServer), nats.DiscoveredServersHandler(dialer.rememberServers),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { d.OnError(err) }),
	}
	if f.InboxPrefix != "" {
		options = append(options, nats.CustomInboxPrefix(f.InboxPrefix))
	}
	if f.Creds != "" {
		options = append(options, nats.UserCredentials(f.Creds))
	}
	if err := f.readNKey(&nats.Options{}); err != nil {
		return nil, fmt.Errorf("%snkey: %w", d.Prefix, err)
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
	if err != nil {
		return nil, d.explainError(err, dialer.describeFailures())
	}
	dialer.setConnection(nc)
	return nc, nil
}

// checkFileSizes precedes nats.go, which reads a file of any size.
func (f *Flags) checkFileSizes(prefix string) error {
	files := map[string]string{"creds": f.Creds, "nkey": f.NKey, "tlsca": f.TLSCA, "tlscert": f.TLSCert, "tlskey": f.TLSKey}
	for flag, path := range files {
		if err := smallfile.Check(path); err != nil {
			return fmt.Errorf("%s%s: %w", prefix, flag, err)
		}
	}
	return nil
}

// readNKey is a nats.Option. nats.go reads the other files at each connect, but would keep the public key of this one.
func (f *Flags) readNKey(options *nats.Options) error {
	if f.NKey == "" {
		return nil
	}
	option, err := nats.NkeyOptionFromSeed(f.NKey)
	if err != nil {
		return err
	}
	return option(options)
}

// explainError adds a remedy to the error of a first connect. failures describes the addresses that were not reached.
func (d *Dial) explainError(err error, failures string) error {
	remedy := ""
	switch {
	case errors.Is(err, nats.ErrNoServers):
		return fmt.Errorf("cannot connect to %s: %w (%s); %s", WithoutSecrets(d.URL), nats.ErrNoServers, failures, d.IfDown)
	case errors.Is(err, os.ErrDeadlineExceeded) && failures == "", errors.Is(err, io.EOF) && !errors.Is(err, nats.ErrTLS):
		remedy = fmt.Sprintf("; check the port, and give %stlsfirst if the server has handshake_first", d.Prefix)
	case strings.Contains(err.Error(), "connections exceeded"):
		remedy = "; close other connections, or raise max_connections"
	case errors.Is(err, nats.ErrAuthorization):
		remedy = fmt.Sprintf("; check %suser and %[1]spassword, %[1]stoken, %[1]screds or %[1]snkey", d.Prefix)
	case strings.Contains(err.Error(), "tls: "): // an alert from the server has no exported type
		remedy = fmt.Sprintf("; check %stlsca, %[1]stlscert and %[1]stlskey", d.Prefix)
	}
	// An error about a malformed URL repeats it.
	return fmt.Errorf("cannot connect to %s: %s%s", WithoutSecrets(d.URL), WithoutSecrets(err.Error()), remedy)
}
