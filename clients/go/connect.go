package holdfast

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
)

// Connect returns a client with a connection of its own, which [Client.Close] ends. servers is one URL, or several with
// commas between them. If it is empty, the variable NATS_URL applies, or else the local node.
//
// These variables supply the settings that [WithNATSOptions] and [WithJSDomain] leave open: NATS_USER, NATS_PASSWORD,
// NATS_TOKEN, NATS_CREDS, NATS_NKEY, NATS_CA, NATS_CERT, NATS_KEY, NATS_TLS_FIRST, NATS_INBOX_PREFIX and NATS_JS_DOMAIN.
// Files are read again at each reconnect.
//
// Connect returns once it is connected or has tried each server, and fails only if a setting is invalid. While no server
// accepts the client, it logs the cause and keeps trying; [Client.Health] and failed calls have the cause too. It
// replaces a frozen connection within 15 seconds, and tries the given servers before those that the cluster announces.
func Connect(servers string, options ...ClientOption) (*Client, error) {
	variables := readVariables()
	c := newClient(append([]ClientOption{WithJSDomain(variables["NATS_JS_DOMAIN"])}, options...))
	if err := c.checkOptions(); err != nil {
		return nil, err
	}
	urls, err := transport.ParseServers(cmp.Or(servers, variables["NATS_URL"], nats.DefaultURL))
	if err != nil {
		return nil, invalidf("%w", err)
	}
	for _, server := range urls {
		if !slices.Contains([]string{"nats", "tls", "ws", "wss"}, server.Scheme) {
			return nil, invalidf("the server URL has the scheme %q; use nats, tls, ws or wss", server.Scheme)
		}
	}
	settings := c.natsOptions
	config := transport.Config{
		Servers: urls, Domain: c.domain, OnEvent: c.logConnection(),
		Options: func() (nats.Options, error) { return natsOptions(settings, variables) },
		IfDown:  "check NATS_URL, or start a node with `holdfast dev` (throwaway) or `holdfast serve`",
	}
	if _, err := config.Options(); err != nil {
		return nil, invalidf("%w", err)
	}
	c.attach(transport.Dial(config))
	c.ownsConn = true
	return c, nil
}

// Close ends the connection that [Connect] has made. Call it after [Client.Work] has returned, because running jobs need
// the connection for their outcomes. It does nothing for other clients.
func (c *Client) Close() { c.conn.Close() }

// WithNATSOptions passes options of nats.go to [Connect], such as [nats.UserCredentials] or [nats.RootCAs]. They are applied
// again at each reconnect. The client reconnects in its own way, so it rejects the options that configure reconnects.
func WithNATSOptions(options ...nats.Option) ClientOption {
	return func(c *Client) { c.natsOptions = append(c.natsOptions, options...) }
}

// natsVariables has the NATS_ environment variables as they were when the client was created.
type natsVariables map[string]string

func readVariables() natsVariables {
	values := natsVariables{}
	for _, entry := range os.Environ() {
		if name, value, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "NATS_") {
			values[name] = transport.TrimValue(value)
		}
	}
	return values
}

// natsOptions returns the settings of one connection. It reads their files.
func natsOptions(options []nats.Option, v natsVariables) (nats.Options, error) {
	o := nats.GetDefaultOptions()
	for _, option := range options {
		if option == nil {
			continue
		}
		if err := option(&o); err != nil {
			return o, err
		}
	}
	if configuresReconnects(&o) {
		return o, errors.New("the client of Connect chooses its servers and reconnects for ever, " +
			"so it takes no NATS option for either; remove the option, or use New")
	}
	err := errors.Join(v.applyLogin(&o), v.applyTLS(&o))
	if err == nil && o.InboxPrefix == "" {
		err = v.apply(&o, "NATS_INBOX_PREFIX", nats.CustomInboxPrefix)
	}
	return o, err
}

func configuresReconnects(o *nats.Options) bool {
	setsMaxReconnect := o.MaxReconnect >= 0 && o.MaxReconnect != nats.DefaultMaxReconnect
	setsBufferSize := o.ReconnectBufSize > 0 && o.ReconnectBufSize != nats.DefaultReconnectBufSize
	return !o.AllowReconnect || setsMaxReconnect ||
		setsBufferSize ||
		o.ReconnectWait != nats.DefaultReconnectWait || o.ReconnectJitter != nats.DefaultReconnectJitter ||
		o.CustomReconnectDelayCB != nil || o.ReconnectedCB != nil || o.ReconnectErrCB != nil || o.ClosedCB != nil ||
		o.ReconnectToServerCB != nil || o.InProcessServer != nil || o.Url != "" || len(o.Servers) > 0
}

// apply applies the option of a variable, if that is set.
func (v natsVariables) apply(o *nats.Options, name string, option func(value string) nats.Option) error {
	if v[name] == "" {
		return nil
	}
	if err := option(v[name])(o); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}

// applyLogin sets the credentials from the variables, unless the options already have some.
func (v natsVariables) applyLogin(o *nats.Options) error {
	switch {
	case o.User != "", o.UserInfo != nil, o.Token != "", o.TokenHandler != nil, o.UserJWT != nil, o.Nkey != "":
		return nil
	case v["NATS_PASSWORD"] != "" && v["NATS_USER"] == "":
		return errors.New("NATS_PASSWORD needs NATS_USER")
	case v["NATS_CREDS"] != "" && v["NATS_NKEY"] != "":
		return errors.New("NATS_CREDS and NATS_NKEY are both set; remove one")
	}
	o.User = v["NATS_USER"]
	o.Password = v["NATS_PASSWORD"]
	token, _, _ := strings.Cut(v["NATS_TOKEN"], "\n") // the nodes' file has a second line during a rotation
	o.Token = strings.TrimSpace(token)
	if file := v["NATS_NKEY"]; file != "" {
		option, err := nats.NkeyOptionFromSeed(file)
		if err != nil {
			return fmt.Errorf("NATS_NKEY: %w", err)
		}
		return option(o)
	}
	return v.apply(o, "NATS_CREDS", func(file string) nats.Option { return nats.UserCredentials(file) })
}

// applyTLS sets each TLS setting from its variable, unless the options already have it.
func (v natsVariables) applyTLS(o *nats.Options) error {
	first, err := strconv.ParseBool(cmp.Or(v["NATS_TLS_FIRST"], "false"))
	if err != nil {
		return fmt.Errorf("NATS_TLS_FIRST is %q; use true or false", v["NATS_TLS_FIRST"])
	}
	o.TLSHandshakeFirst = o.TLSHandshakeFirst || first
	given := o.TLSConfig
	if o.RootCAsCB == nil && (given == nil || given.RootCAs == nil) {
		err = v.apply(o, "NATS_CA", func(file string) nats.Option { return nats.RootCAs(file) })
	}
	switch {
	case err != nil, o.TLSCertCB != nil, given != nil && (len(given.Certificates) > 0 || given.GetClientCertificate != nil):
		return err
	case (v["NATS_CERT"] == "") != (v["NATS_KEY"] == ""):
		return errors.New("NATS_CERT and NATS_KEY must be set together")
	}
	return v.apply(o, "NATS_CERT", func(file string) nats.Option { return nats.ClientCert(file, v["NATS_KEY"]) })
}
