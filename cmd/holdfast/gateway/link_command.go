package gateway

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway/signedlink"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// LinkCommand is "holdfast link". It signs only a link whose route and parameters the gateway accepts.
type LinkCommand struct {
	signedlink.Command `embed:""`
}

// Run prints a link.
func (c *LinkCommand) Run(env *shell.Env) error {
	if err := checkLink(c.Method, c.URL); err != nil {
		return shell.Usage(err)
	}
	return c.Command.Run(env)
}

func checkLink(method, address string) error {
	start := strings.Index(address, signedlink.PathPrefix)
	if start < 0 {
		return nil // the signer explains the form of a URL
	}
	x := &exchange{request: &http.Request{Method: method, RequestURI: address[start:]}, link: new(signedlink.Validity)}
	if err := x.parseTarget(); err != nil {
		return err
	}
	found := slices.IndexFunc(routes, func(r route) bool { return r.method == method && r.pattern == x.pattern })
	if found < 0 {
		return fmt.Errorf("the gateway has no route %s %s; its /v1/openapi.json lists the routes", method, x.pattern)
	}
	x.route = routes[found]
	return cmp.Or(x.readArguments(), x.checkDurations())
}
