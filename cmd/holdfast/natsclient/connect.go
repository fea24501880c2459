package natsclient

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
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

const (
	// maxSilence is how long a server may leave a ping unanswered. It exceeds the library's limit, because a command cannot
	// repeat every request that a needless reconnect would lose.
	maxSilence = 6 * time.Second
	// reconnectTimeout bounds each try in the first round of a reconnect, so that a frozen node does not hold up the others.
	// Each further round allows a second more, up to the command's timeout.
	reconnectTimeout = 2 * time.Second
)

// Dial holds the options of Connect that are not flags.
type Dial struct {
	URL, Name string
	Timeout   time.Duration
	// Prefix is as for Check. IfDown is the remedy if no server is reachable.
	Prefix, IfDown string
	// OnError receives the server's asynchronous errors, such as a permissions violation.
	OnError func(error)
	// OnEvent, if set, receives the events that follow the first connect.
	OnEvent func(transport.Event)
	// Option, if set, is applied last.
	Option nats.Option
}

// Connect opens a connection that reconnects for ever. It fails if no server accepts the first connect. Its errors hold no
// password.
func (f *Flags) Connect(d *Dial) (*transport.Conn, error) {
	if err := f.checkFileSizes(d.Prefix); err != nil {
		return nil, err
	}
	servers, err := transport.ParseServers(d.URL)
	if err != nil {
		return nil, fmt.Errorf("cannot connect: %w", err)
	}
	var first *transport.Event
	timeout := d.Timeout
	conn := transport.Dial(transport.Config{
		Servers: servers, Domain: f.Domain, IfDown: d.IfDown, Silence: maxSilence,
		Options: func() (nats.Options, error) { return f.natsOptions(d, timeout) },
		OnEvent: func(event transport.Event) {
			if event.Kind == transport.DialFailed {
				timeout = min(d.Timeout, timeout+time.Second)
			} else {
				timeout = min(d.Timeout, reconnectTimeout)
			}
			if first == nil {
				first = &event
			} else if first.Err == nil && d.OnEvent != nil {
				d.OnEvent(event)
			}
		},
	})
	if err := first.Err; err != nil {
		conn.Close()
		return nil, fmt.Errorf("cannot connect to %s: %w%s", WithoutSecrets(d.URL), err, d.remedy(err))
	}
	return conn, nil
}

// natsOptions returns the settings of one round of tries. It reads their files.
func (f *Flags) natsOptions(d *Dial, timeout time.Duration) (nats.Options, error) {
	settings := nats.GetDefaultOptions()
	settings.Name, settings.Timeout, settings.TLSHandshakeFirst = d.Name, timeout, f.TLSFirst
	settings.User, settings.Password, settings.Token = f.User, f.Password, f.Token
	settings.InboxPrefix = f.InboxPrefix
	settings.AsyncErrorCB = func(_ *nats.Conn, _ *nats.Subscription, err error) { d.OnError(err) }
	var options []nats.Option
	if f.Creds != "" {
		options = append(options, nats.UserCredentials(f.Creds))
	}
	if f.NKey != "" {
		option, err := nats.NkeyOptionFromSeed(f.NKey)
		if err != nil {
			return settings, fmt.Errorf("%snkey: %w", d.Prefix, err)
		}
		options = append(options, option)
	}
	if f.TLSCA != "" {
		options = append(options, nats.RootCAs(f.TLSCA))
	}
	if f.TLSCert != "" {
		options = append(options, nats.ClientCert(f.TLSCert, f.TLSKey))
	}
	if d.Option != nil {
		options = append(options, d.Option)
	}
	for _, option := range options {
		if err := option(&settings); err != nil {
			return settings, err
		}
	}
	return settings, nil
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

// remedy returns a suffix for the error of a first connect, or "".
func (d *Dial) remedy(err error) string {
	switch {
	case transport.IsUnreachable(err): // it has IfDown
	case d.Prefix == "--" && strings.Contains(err.Error(), tlsFirstVariable): // it has a remedy
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, io.EOF) && !errors.Is(err, nats.ErrTLS):
		return fmt.Sprintf("; check the port, and give %stlsfirst if the server has handshake_first", d.Prefix)
	case strings.Contains(err.Error(), "connections exceeded"):
		return "; close other connections, or raise max_connections"
	case errors.Is(err, nats.ErrAuthorization):
		return fmt.Sprintf("; check %suser and %[1]spassword, %[1]stoken, %[1]screds or %[1]snkey", d.Prefix)
	case strings.Contains(err.Error(), "tls: "): // an alert from the server has no exported type
		return fmt.Sprintf("; check %stlsca, %[1]stlscert and %[1]stlskey", d.Prefix)
	}
	return ""
}
