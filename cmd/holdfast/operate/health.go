package operate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// cutOffHeader is set on the reply of /caught-up while a node sends its clients away.
const cutOffHeader = "X-Cut-Off"

// Run fails unless the route replies with status 200. It works with and without TLS.
func (c *HealthCmd) Run(env *shell.Env) error {
	base, err := adminURL(c.Admin)
	if err != nil {
		return shell.Usage(err)
	}
	ctx, cancel := context.WithTimeout(env.Context, c.Timeout)
	defer cancel()
	_, target, _ := strings.Cut(base+"/"+c.Route, "://")
	cutOff, err := probeNode(ctx, target)
	if err == nil && cutOff && c.ReadyNodes != "" {
		err = c.checkNoBetterNode(ctx, base)
	}
	if err == nil {
		env.Line("ok")
	}
	return err
}

// checkNoBetterNode distinguishes a node's isolation from a cluster without a quorum, which the node alone cannot do. The
// name service decides: a node that it lists as ready, and that is silent or serves, may be part of a majority.
func (c *HealthCmd) checkNoBetterNode(ctx context.Context, base string) error {
	admin, err := url.Parse(base)
	if err != nil {
		return err
	}
	addresses, err := net.DefaultResolver.LookupHost(ctx, c.ReadyNodes)
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && lookup.IsNotFound {
		return nil // no node is ready
	}
	if err != nil {
		return fmt.Errorf("the node is cut off from its leaders, and from the name service: %w", err)
	}
	better := make(chan string, len(addresses))
	for _, address := range addresses {
		go func() {
			cutOff, err := probeNode(ctx, net.JoinHostPort(address, admin.Port())+"/"+c.Route)
			if cutOff || errors.Is(err, errUnhealthy) || errors.Is(err, syscall.ECONNREFUSED) {
				better <- ""
			} else {
				better <- address
			}
		}()
	}
	for range addresses {
		if address := <-better; address != "" {
			return fmt.Errorf("the node is cut off from its leaders, while %s lists %s as ready", c.ReadyNodes, address)
		}
	}
	return nil
}

var errUnhealthy = errors.New("see the log, or holdfast cluster status")

// probeNode tries HTTPS first, because a TLS listener logs each plain request as an error.
func probeNode(ctx context.Context, target string) (cutOff bool, err error) {
	cutOff, err = probeURL(ctx, "https://"+target)
	if errors.Is(err, http.ErrSchemeMismatch) {
		return probeURL(ctx, "http://"+target)
	}
	return cutOff, err
}

func probeURL(ctx context.Context, address string) (cutOff bool, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, http.NoBody)
	if err != nil {
		return false, err
	}
	//nolint:gosec // like a kubelet's probe, it sends no credentials and reads only the status
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		// The outer error has the URL, whose scheme is only a guess.
		return false, fmt.Errorf("no reply from the listener at %s (--admin): %w", req.URL.Host, errors.Unwrap(err))
	}
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s; %w", address, resp.Status, errUnhealthy)
	}
	return resp.Header.Get(cutOffHeader) == "true", errors.Join(err, resp.Body.Close())
}
