package signedlink

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// Help returns the details for --help.
func (*Command) Help() string {
	return `It contacts no server. Make a link after its queue and its job exist.

    holdfast link GET 'https://jobs.example.com/v1/queues/CHAT/jobs/17/events?topics=token'
    holdfast link POST '/v1/queues/HOOKS/tasks/push?id_header=X-Event-Id' --expires 365d`
}

// Run prints a link.
func (c *Command) Run(env *shell.Env) error {
	link, err := c.makeLink(time.Now())
	if err != nil {
		return shell.Usage(err)
	}
	env.Line("%s", link)
	return nil
}

func (c *Command) makeLink(now time.Time) (string, error) {
	secrets, err := LoadSecrets(c.LinkSecretFile)
	if len(secrets) == 0 {
		return "", cmp.Or(err, errors.New("give the gateway's secret with --link-secret-file or "+SecretVariable))
	}
	address, query, _ := strings.Cut(c.URL, "?")
	base, route, found := strings.Cut(address, PathPrefix)
	_, pathErr := url.PathUnescape(route)
	parameters, queryErr := url.ParseQuery(query)
	switch {
	case !found:
		return "", fmt.Errorf("the URL lacks %s; give one such as %[1]sEMAILS/jobs/17", PathPrefix)
	case pathErr != nil, queryErr != nil:
		return "", fmt.Errorf("%w; percent-encode the names and values in the URL", cmp.Or(pathErr, queryErr))
	case slices.ContainsFunc([]string{"issued", "expires", "signature"}, parameters.Has):
		return "", errors.New("the URL is a link already; remove the parameters issued, expires and signature")
	}
	return base + secrets.Sign(c.Method, PathPrefix+route, parameters, Validity{now, now.Add(c.Expires)}), nil
}
