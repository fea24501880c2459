package operate

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/shell"
)

// Run fails unless the route replies with status 200. It works with and without TLS.
func (c *HealthCmd) Run(env *shell.Env) error {
	base, err := adminURL(c.Admin)
	if err != nil {
		return shell.Usage(err)
	}
	ctx, cancel := context.WithTimeout(env.Context, c.Timeout)
	defer cancel()
	_, target, _ := strings.Cut(base+"/"+c.Route, "://")
	// HTTPS comes first, because a TLS listener logs each plain request as an error.
	if err = probe(ctx, "https://"+target); errors.Is(err, http.ErrSchemeMismatch) {
		err = probe(ctx, "http://"+target)
	}
	if err == nil {
		env.Line("ok")
	}
	return err
}

func probe(ctx context.Context, url string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, http.NoBody)
	if err != nil {
		return err
	}
	//nolint:gosec // like a kubelet's probe, it sends no credentials and reads only the status
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return fmt.Errorf("no reply from the listener (--admin): %w", err)
	}
	if resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s; see the log, or holdfast cluster status", url, resp.Status)
	}
	return errors.Join(err, resp.Body.Close())
}
