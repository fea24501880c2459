package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/node"
)

// maxAnswer bounds what is read of an admin answer, in bytes.
const maxAnswer = 16 << 20

const defaultAdminPort = "8222"

// misdirected says that another node is to be asked.
type misdirected struct{ node.Problem }

// Error implements error.
func (e *misdirected) Error() string { return e.Problem.Error }

// statusError is an HTTP error without a Problem in its body.
type statusError struct {
	url, status string
	code        int
}

// Error implements error.
func (e *statusError) Error() string { return e.url + ": " + e.status }

// isUnknownRoute reports whether the node runs a version without the route that was requested.
func isUnknownRoute(err error) bool {
	e, ok := errors.AsType[*statusError](err)
	return ok && e.code == http.StatusNotFound
}

// call sends one request to an admin listener and decodes its answer into out.
func (f *operatorFlags) call(ctx context.Context, method, admin, path string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	resp, err := f.send(ctx, method, admin, path)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return fmt.Errorf("reply from %s: %w", admin, err)
	}
	return decode(resp, body, out)
}

// send sends one request to an admin listener. The caller closes the body of the response.
func (f *operatorFlags) send(ctx context.Context, method, admin, path string) (*http.Response, error) {
	base, err := f.baseURL(admin)
	if err != nil {
		return nil, usage(err)
	}
	client, err := f.httpClient()
	if err != nil {
		return nil, usage(err)
	}
	req, err := http.NewRequestWithContext(ctx, method, base+path, http.NoBody)
	if err != nil {
		return nil, usage(fmt.Errorf("--admin: %w", err))
	}
	if f.TokenFile != "" {
		token, err := f.token()
		if err != nil {
			return nil, usage(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		if req.URL.Port() == "" {
			err = fmt.Errorf("%w; the address has no port, and admin listeners use %s by default", err, defaultAdminPort)
		}
		return nil, fmt.Errorf("no answer from the admin listener at %s (--admin): %w", admin, withTLSRemedy(err))
	}
	return resp, nil
}

// adminURL returns the base URL for an admin address: a URL, host:port or a bare port. A bare host
// means port 80, as in every release.
func adminURL(admin string) (string, error) {
	text, hasScheme := admin, strings.Contains(admin, "://")
	if _, err := strconv.Atoi(text); err == nil {
		text = ":" + text
	} else if ip, err := netip.ParseAddr(text); err == nil && ip.Is6() {
		text = "[" + text + "]"
	}
	if !hasScheme {
		text = "http://" + text
	}
	u, err := url.Parse(text)
	if err == nil && u.Port() != "" {
		_, err = strconv.ParseUint(u.Port(), 10, 16)
	}
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("--admin: %q is not the address of an admin listener; give one such as 127.0.0.1:%s",
			admin, defaultAdminPort)
	}
	host, port := u.Hostname(), u.Port()
	if host == "" || net.ParseIP(host).IsUnspecified() { // as copied from --admin-listen
		host = "127.0.0.1"
	}
	if port != "" {
		u.Host = net.JoinHostPort(host, port)
	}
	return strings.TrimSuffix(u.String(), "/"), nil
}

// token reads the token file as a node does, but leaves it to the receiver to reject a short token: the receiver may
// be a proxy.
func (f *operatorFlags) token() (string, error) {
	token, err := node.ReadAdminToken(f.TokenFile)
	if err == nil {
		return token, nil
	}
	b, _ := os.ReadFile(f.TokenFile) // err says why it is unreadable
	if words := strings.Fields(string(b)); len(words) == 1 && len(words[0]) < node.MinAdminToken {
		return words[0], nil
	}
	return "", err
}

// get asks the node that the flags name.
func (f *operatorFlags) get(ctx context.Context, path string, out any) error {
	return f.call(ctx, http.MethodGet, f.Admin, path, out)
}

func decode(resp *http.Response, body []byte, out any) error {
	_, health := out.(*node.Health)
	_, check := out.(*node.StopCheck)
	if resp.StatusCode == http.StatusOK || (health || check) && resp.StatusCode == http.StatusServiceUnavailable {
		if err := json.Unmarshal(body, out); err != nil {
			return fmt.Errorf("reply from %s: %w", resp.Request.URL, err)
		}
		return nil
	}
	if wantsTLS(resp, body) {
		return fmt.Errorf("%s serves TLS; use an https:// address in --admin, or --admin-tls-ca", resp.Request.URL.Host)
	}
	var p node.Problem
	if json.Unmarshal(body, &p) != nil || p.Error == "" {
		return &statusError{resp.Request.URL.String(), resp.Status, resp.StatusCode}
	}
	if resp.StatusCode == http.StatusMisdirectedRequest {
		return &misdirected{p}
	}
	return errors.New(p.Error)
}

// print prints an answer as JSON, if that is asked for.
func (f *operatorFlags) print(env *environment, v any) (printed bool, err error) {
	if !f.JSON {
		return false, nil
	}
	enc := json.NewEncoder(env.stdout)
	enc.SetIndent("", "  ")
	return true, enc.Encode(v)
}

// table prints rows in columns.
func (e *environment) table(rows [][]string) error {
	w := tabwriter.NewWriter(e.stdout, 0, 0, 2, ' ', 0)
	for _, r := range rows {
		if _, err := fmt.Fprintln(w, strings.TrimRight(strings.Join(r, "\t"), "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}

func number(n uint64) string { return strconv.FormatUint(n, 10) }

func dash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Run prints the nodes.
func (c *membersCmd) Run(env *environment) error {
	var members []node.MemberStatus
	if err := c.Ask.get(env.ctx, "/members", &members); err != nil {
		return err
	}
	if printed, err := c.Ask.print(env, members); printed {
		return err
	}
	rows := [][]string{{"NODE", "GOSSIP", "LEADS", "VOTES IN", "NON-VOTER IN", "CLIENTS", "ADMIN", "VERSION"}}
	for i := range members {
		m := &members[i]
		rows = append(rows, []string{
			m.ID, dash(m.Gossip), numbers(m.Leads), numbers(m.Votes), numbers(m.Follows),
			dash(m.NATS), dash(m.Admin), dash(m.Version),
		})
	}
	return env.table(rows)
}

func numbers(list []uint32) string {
	var out []string
	for _, n := range list {
		out = append(out, strconv.FormatUint(uint64(n), 10))
	}
	return dash(strings.Join(out, ","))
}

// Run fails unless every group keeps a majority without the node.
func (c *okToStopCmd) Run(env *environment) error {
	var check node.StopCheck
	if err := c.Ask.get(env.ctx, "/ok-to-stop?"+url.Values{"node": {c.Node}}.Encode(), &check); err != nil {
		return err
	}
	printed, err := c.Ask.print(env, check)
	switch {
	case err != nil:
		return err
	case !check.OK:
		return fmt.Errorf("it is not safe to stop %s: %s", check.Node, strings.Join(check.Reasons, "; "))
	case !printed:
		env.say("It is safe to stop %s: every group keeps a majority without it.", check.Node)
	}
	return nil
}

// Run hands a group over. Only its leader can; the asked node says who that is.
func (c *transferCmd) Run(env *environment) error {
	q := url.Values{"group": {strconv.FormatUint(uint64(c.Group), 10)}}
	if c.To != "" {
		q.Set("to", c.To)
	}
	path := "/transfer?" + q.Encode()
	var done node.Transferred
	err := c.Ask.call(env.ctx, http.MethodPost, c.Ask.Admin, path, &done)
	var other *misdirected
	if errors.As(err, &other) && other.Admin != "" {
		err = c.Ask.call(env.ctx, http.MethodPost, other.Admin, path, &done)
	}
	if err != nil {
		return err
	}
	if printed, err := c.Ask.print(env, done); printed {
		return err
	}
	if done.Leader == "" { // an older node, or the election is not over
		env.say("The leadership of group %d was transferred.", c.Group)
		return nil
	}
	env.say("Group %d is now led by %s.", c.Group, done.Leader)
	return nil
}

// Run tells all groups that the wall clocks are right.
func (c *acceptClockCmd) Run(env *environment) error {
	var groups []node.AcceptedClock
	if err := c.Ask.call(env.ctx, http.MethodPost, c.Ask.Admin, "/accept-clock", &groups); err != nil {
		return err
	}
	if printed, err := c.Ask.print(env, groups); printed {
		return err
	}
	for _, g := range groups {
		if g.CorrectedNS > 0 {
			env.say("The clock of group %d was corrected forward by %v.", g.Group, time.Duration(g.CorrectedNS))
		}
	}
	env.say("All %d groups accept the wall clocks.", len(groups))
	return nil
}

// Run takes a node out.
func (c *removeCmd) Run(env *environment) error {
	path := "/remove?" + url.Values{"node": {c.Node}}.Encode()
	var done node.Health
	if err := c.Ask.call(env.ctx, http.MethodPost, c.Ask.Admin, path, &done); err != nil {
		return err
	}
	if printed, err := c.Ask.print(env, done); printed {
		return err
	}
	env.say("Node %s is being removed; holdfast cluster members shows when it has left every group.", c.Node)
	return nil
}

// Run takes the asked node out of its cluster.
func (c *leaveCmd) Run(env *environment) error {
	var done node.Health
	if err := c.Ask.call(env.ctx, http.MethodPost, c.Ask.Admin, "/leave", &done); err != nil {
		return err
	}
	if printed, err := c.Ask.print(env, done); printed {
		return err
	}
	env.say("The node at %s has left its cluster and is shutting down.", c.Ask.Admin)
	return nil
}
