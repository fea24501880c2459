package differential

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"time"
)

// errSkipped says that an operation has nothing to refer to, as after shrinking.
var errSkipped = errors.New("differential: nothing to refer to")

// startTimeout bounds the start of a server.
const startTimeout = time.Minute

// Pair is a JetStream server and a Holdfast node, in this process, with a client connection to each.
type Pair struct {
	servers servers
	profile profile

	want, got *client
	scripts   int // run so far
}

// Start starts both in folders of dir. Stop must be called.
func Start(ctx context.Context, dir string) (*Pair, error) {
	return startProfile(ctx, dir, PlainProfile)
}

func startProfile(ctx context.Context, dir, name string) (*Pair, error) {
	profile, err := findProfile(name)
	if err != nil {
		return nil, err
	}
	p := &Pair{profile: profile}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := p.start(ctx, dir); err != nil {
		return nil, errors.Join(err, p.Stop(context.WithoutCancel(ctx)))
	}
	return p, nil
}

func (p *Pair) start(ctx context.Context, dir string) error {
	err := p.servers.start(ctx, dir, p.profile.config)
	if err != nil {
		return err
	}
	want, got := p.servers.addresses()
	p.want, err = newClient(ctx, "jetstream", &p.profile, p.dialer(want))
	if err != nil {
		return err
	}
	p.got, err = newClient(ctx, "holdfast", &p.profile, p.dialer(got))
	return err
}

func (p *Pair) dialer(addr string) dialer {
	return func(ctx context.Context) (net.Conn, error) {
		if p.profile.tls {
			return (&tls.Dialer{Config: p.servers.tls}).DialContext(ctx, "tcp", addr)
		}
		return (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	}
}

// Stop stops both.
func (p *Pair) Stop(ctx context.Context) error {
	for _, c := range []*client{p.want, p.got} {
		if c != nil {
			c.c.Close()
		}
	}
	return p.servers.stop(ctx)
}
