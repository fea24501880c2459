package operate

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
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/holdfast-mq/holdfast/clients/go/transport"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/smallfile"
	"github.com/holdfast-mq/holdfast/replication"
)

// maxReply limits the size of a reply, in bytes.
const maxReply = 16 << 20

// TokenVariable may hold the admin token in place of a file. There is no such flag, because other users can see flags.
const TokenVariable = "HOLDFAST_ADMIN_TOKEN"

// DefaultPort is the default port of admin listeners.
const DefaultPort = "8222"

// misdirectedError names the node that can serve the request.
type misdirectedError struct{ admin.Problem }

// Error implements error.
func (e *misdirectedError) Error() string { return e.Problem.Error }

// statusError is an HTTP error without a Problem in its body.
type statusError struct {
	url, status string
	code        int
}

// Error implements error.
func (e *statusError) Error() string { return e.url + ": " + e.status }

// callAdmin sends one request to an admin listener and decodes its reply into out.
func (f *Flags) callAdmin(ctx context.Context, method, admin, path string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, f.Timeout)
	defer cancel()
	resp, err := f.Send(ctx, method, admin, path)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return fmt.Errorf("reply from %s: %w", admin, err)
	}
	return decodeReply(resp, body, out)
}

// Send sends one request to an admin listener. The caller closes the body of the response.
func (f *Flags) Send(ctx context.Context, method, admin, path string) (*http.Response, error) {
	return f.SendBody(ctx, method, admin, path, http.NoBody)
}

// SendBody is Send for a request with a body.
func (f *Flags) SendBody(ctx context.Context, method, admin, path string, body io.Reader) (*http.Response, error) {
	base, err := f.baseURL(admin)
	if err != nil {
		return nil, shell.Usage(err)
	}
	req, err := http.NewRequestWithContext(ctx, method, base+path, body)
	if err != nil {
		return nil, shell.Usage(fmt.Errorf("--admin: %w", err))
	}
	client, err := f.httpClient(localCertificate(admin), req.URL.Hostname())
	if err != nil {
		return nil, shell.Usage(err)
	}
	token, err := f.readToken()
	if err != nil {
		return nil, shell.Usage(err)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		if req.URL.Port() == "" {
			err = fmt.Errorf("%w; the address has no port, and admin listeners use %s by default", err, DefaultPort)
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			err = fmt.Errorf("%w; start the node, or set its --admin-listen, which is on loopback by default", err)
		}
		return nil, fmt.Errorf("no answer from the admin listener at %s (--admin): %w", admin, withTLSRemedy(err))
	}
	return resp, nil
}

// adminURL returns the base URL for an admin address: a URL, host:port or a bare port. A bare host
// means port 80.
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
	if err != nil || u.Host == "" || (u.Scheme != "http" && u.Scheme != "https") {
		return "", fmt.Errorf("--admin: %q is not the address of an admin listener; give one such as 127.0.0.1:%s",
			admin, DefaultPort)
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

// readToken returns the first token of the file or the variable. It reads them as a node does, but leaves it to the receiver
// to reject a short token: the receiver may be a proxy.
func (f *Flags) readToken() (string, error) {
	if f.TokenFile == "" {
		return config.FirstToken(transport.TrimValue(os.Getenv(TokenVariable))), nil
	}
	tokens, err := smallfile.ReadSecrets(f.TokenFile)
	if err == nil && len(tokens) == 1 && len(tokens[0]) < config.MinAdminToken {
		return tokens[0], nil
	}
	tokens, err = config.ReadTokens(config.TokenFlag, f.TokenFile)
	if err != nil {
		return "", err
	}
	return tokens[0], nil
}

// Get requests a path from the node that the flags name, and decodes the reply into out.
func (f *Flags) Get(ctx context.Context, path string, out any) error {
	return f.callAdmin(ctx, http.MethodGet, f.Admin, path, out)
}

// ReplyError returns the error in a response whose status is not 200.
func ReplyError(resp *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	return errors.Join(decodeReply(resp, body, nil), err)
}

func decodeReply(resp *http.Response, body []byte, out any) error {
	_, health := out.(*admin.Health)
	_, check := out.(*cluster.StopCheck)
	negativeResult := (health || check) && resp.StatusCode == http.StatusServiceUnavailable
	if resp.StatusCode == http.StatusOK || negativeResult {
		if err := json.Unmarshal(body, out); err != nil {
			return fmt.Errorf("reply from %s: %w", resp.Request.URL, err)
		}
		return nil
	}
	if wantsTLS(resp, body) {
		return fmt.Errorf("%s serves TLS; use an https:// address in --admin, or --admin-tls-ca", resp.Request.URL.Host)
	}
	var p admin.Problem
	if json.Unmarshal(body, &p) != nil || p.Error == "" {
		return &statusError{resp.Request.URL.String(), resp.Status, resp.StatusCode}
	}
	if resp.StatusCode == http.StatusMisdirectedRequest {
		return &misdirectedError{p}
	}
	return errors.New(p.Error)
}

// Print prints v as JSON if --json is set.
func (f *Flags) Print(env *shell.Env, v any) (printed bool, err error) {
	if !f.JSON {
		return false, nil
	}
	enc := json.NewEncoder(env.Stdout)
	enc.SetIndent("", "  ")
	return true, enc.Encode(v)
}

// ClientURL asks a node for the address of its NATS clients. Its admin listener stays on loopback in spite of --bind.
func (f *Flags) ClientURL(ctx context.Context) (url string, found bool) {
	var groups []struct {
		Server  string
		Members []replication.Member
	}
	var members []cluster.MemberStatus
	if f.Get(ctx, "/raft", &groups) != nil || len(groups) == 0 ||
		f.Get(ctx, "/members", &members) != nil {
		return "", false
	}
	for _, self := range groups[0].Members {
		i := slices.IndexFunc(members, func(m cluster.MemberStatus) bool { return m.ID == self.Node && m.NATS != "" })
		if self.Server == groups[0].Server && i >= 0 {
			return "nats://" + members[i].NATS, true
		}
	}
	return "", false
}
