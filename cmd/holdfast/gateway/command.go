package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/natspool"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/natsclient"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

const (
	// shutdownTimeout ends before Kubernetes kills a pod by default.
	shutdownTimeout = 25 * time.Second
	// maxTimeout keeps the repeats of an enqueue within the two minutes for which the server recognizes them.
	maxTimeout = time.Minute
)

// Help returns the details for --help.
func (*Command) Help() string {
	return `Each request runs as the NATS user in its Authorization header, and is repeated through elections for ` +
		`--timeout. The login and client certificate that you give to this command serve only signed links.

    holdfast http --listen 127.0.0.1:8080
    curl 'http://127.0.0.1:8080/v1/queues/EMAILS/tasks/send?wait=30s' --json '{"to":"ada@example.com"}'`
}

// Validate is called by the parser.
func (c *Command) Validate() error {
	switch l := &c.Limits; {
	case (c.Cert == "") != (c.Key == ""):
		return errors.New("--https-cert and --https-key must be given together")
	case min(l.MaxBody, l.MaxRequests, l.MaxFollowers, l.MaxLogins) < 1:
		return errors.New("--max-body, --max-requests, --max-followers and --max-logins must be at least 1")
	case l.MaxBody > bodyMemory/2:
		return errors.New("--max-body can be at most 32MiB; store larger data elsewhere")
	case c.Connection.Timeout > maxTimeout:
		return errors.New("--timeout can be at most 1m, because a later repeat could store a job twice")
	case strings.ContainsAny(strings.Join(c.AllowHost, ""), ":/*"):
		return errors.New("--allow-host takes names such as jobs.example.com, without a scheme, port or wildcard")
	}
	return nil
}

// Run serves until a signal arrives, and then finishes the requests in progress.
func (c *Command) Run(p *natsclient.Process) error {
	secrets, err := signedlink.LoadSecrets(c.LinkSecretFile)
	if err != nil {
		return shell.Usage(err)
	}
	listener, err := c.listen(p.Context)
	if err != nil {
		return shell.Usage(err)
	}
	defer func() { _ = listener.Close() }() // the server may have closed it
	c.Connection.Server = c.findServer(p)
	g := newGateway(p.Env, c, secrets)
	defer g.close()
	if err := g.checkConnection(); err != nil {
		return shell.Usage(err)
	}
	failed := make(chan error, 2)
	if c.MetricsListen != "" {
		monitor, err := g.startMonitor(p.Context, failed)
		if err != nil {
			return shell.Usage(err)
		}
		defer func() { _ = monitor.Close() }() // the process ends
	}
	server, err := g.startServer(listener, failed)
	if err != nil {
		return shell.Usage(err)
	}
	select {
	case err := <-failed:
		return errors.Join(err, server.Close())
	case <-p.Signals:
		return g.shutDown(p.Env, server)
	}
}

func (c *Command) listen(ctx context.Context) (net.Listener, error) {
	address, err := net.ResolveTCPAddr("tcp", c.Listen)
	if err != nil {
		return nil, fmt.Errorf("--listen: %w; give an address such as 127.0.0.1:8080", err)
	}
	if !address.IP.IsLoopback() && c.Cert == "" && !c.AllowPlaintext {
		return nil, errors.New("--listen is not on loopback, so passwords and links would cross the network unencrypted; " +
			"give --https-cert and --https-key, or --allow-plaintext behind a proxy that ends TLS")
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", address.String())
	if err != nil {
		return nil, fmt.Errorf("--listen: %w", err)
	}
	return listener, nil
}

// findServer chooses the server as the other commands do, but without a login.
func (c *Command) findServer(p *natsclient.Process) string {
	if c.Connection.Server == "" && natspool.Probe(p.Context, p.DefaultURL) != nil {
		if server, found := p.FindNode(p.Context); found {
			natsclient.Line(p.Stderr, "Using the node on this host, at %s.", server)
			return server
		}
	}
	return cmp.Or(c.Connection.Server, p.DefaultURL)
}

// checkConnection fails if NATS rejects the login of links. An outage causes only a warning.
func (g *gateway) checkConnection() error {
	connection := &g.config.Connection
	if len(g.secrets) > 0 {
		switch session, err := g.pool.Acquire(natspool.Login{Own: true}); {
		case err == nil:
			g.pool.Release(session)
		case errors.Is(err, natspool.ErrLogin):
			return errors.New("NATS rejects the login for links; check --user and --password, --token, --creds or --nkey")
		case errors.Is(err, natspool.ErrDenied):
			return err
		}
	} else if own := &connection.Access; cmp.Or(own.User, own.Token, own.Creds, own.NKey, own.TLSCert) != "" {
		g.log.printf("Warning: the gateway's own login is unused, because it serves only links and there is no link secret.")
	}
	if !g.pool.Ready() {
		g.log.printf("Warning: NATS is not reachable at %s, so requests fail until it is; check --server or NATS_URL.",
			natsclient.WithoutSecrets(connection.Server))
	}
	return nil
}

// shutDown ends the streams and waits, and lets other requests finish. Another signal interrupts it.
func (g *gateway) shutDown(env *shell.Env, server *http.Server) error {
	g.log.printf("Shutting down.")
	interrupted, stop := env.UntilSignal()
	defer stop(nil)
	ctx, cancel := context.WithTimeout(interrupted, shutdownTimeout)
	defer cancel()
	g.drain()
	if server.Shutdown(ctx) != nil {
		return errors.Join(errors.New("stopped before all requests had their replies"), server.Close())
	}
	return nil
}
