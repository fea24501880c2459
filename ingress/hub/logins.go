package hub

import (
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// An OpenError rejects settings that let strangers in without a login. It wraps ErrConfig.
type OpenError struct {
	// Key is the block of the configuration file that lets them in, or empty for the client listener.
	Key string
	// Problem says what they can reach, and Remedy how to require a login or to do without one.
	Problem, Remedy string
}

// Error implements error.
func (e *OpenError) Error() string { return fmt.Sprintf("%v: %s; %s", ErrConfig, e.Problem, e.Remedy) }

// Unwrap implements errors.Unwrap.
func (e *OpenError) Unwrap() error { return ErrConfig }

// planToken makes clients log in with Config.ClientTokens. It runs after findAccounts.
func (p *plan) planToken() error {
	if p.cfg.ClientTokens == nil {
		return nil
	}
	tokens, err := p.cfg.ClientTokens()
	if err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	o := p.file.opts
	if (p.auth && !p.hasOnlySystemUsers()) || o.NoAuthUser != "" {
		return fmt.Errorf("%w: %s has logins, and there is a client token too; "+
			"remove HOLDFAST_CLIENT_TOKEN or --client-token-file, or else the file's logins", ErrConfig, p.file.path)
	}
	p.tokens = strings.Join(tokens, tokenSeparator)
	o.Authorization = p.tokens
	p.requireAuthorization()
	return p.file.rejectUnsupported()
}

// requireAuthorization rejects the clients that have no credentials.
func (p *plan) requireAuthorization() {
	p.auth = true
	if !has(p.file.raw, "authorization") { // see hasOnlySystemUsers
		p.file.raw["authorization"] = map[string]any{}
	}
}

// checkLogins returns an OpenError if Config.RequireLogins is not met. It runs after planUplinks.
func (p *plan) checkLogins() error {
	if !p.cfg.RequireLogins {
		return nil
	}
	const (
		orAllow = ", or accept that with --allow-anonymous (HOLDFAST_ALLOW_ANONYMOUS=true)"
		token   = "require a login with HOLDFAST_CLIENT_TOKEN (from `holdfast secret new`) or with users in --nats-config"
		block   = "require a login with an authorization block in it"
	)
	o := p.file.opts
	login := token
	if o.NoAuthUser != "" {
		login = "require a login by removing no_auth_user"
	}
	if p.acceptsAnonymous() && !isLoopback(p.listen.host) {
		return &OpenError{
			Problem: "anybody who can reach " + p.listen.String() + " could read and delete every queue, without a login",
			Remedy:  login + orAllow,
		}
	}
	// A listener on loopback matters only if it would let local users bypass the logins.
	exposed := func(host string, port int) bool {
		return port != 0 && (!isLoopback(host) || !p.acceptsAnonymous())
	}
	const bypass = "anybody who can reach this listener could read and change data, without a login"
	for _, door := range []struct {
		open                 bool
		key, problem, remedy string
	}{
		{exposed(o.Websocket.Host, o.Websocket.Port) && p.websocketIsOpen(), "websocket", bypass, block},
		{exposed(o.LeafNode.Host, o.LeafNode.Port) && p.leafnodesAreOpen(), "leafnodes", bypass, block},
		{exposed(o.Gateway.Host, o.Gateway.Port) && p.gatewayIsOpen(), "gateway", bypass, block},
		{
			p.anonymousByDefault() && slices.ContainsFunc(o.LeafNode.Remotes, isEnabled), "leafnodes.remotes",
			"every client of this node could reach the other servers, without a login", token,
		},
	} {
		if door.open {
			problem := fmt.Sprintf("%q in %s: %s", door.key, p.file.path, door.problem)
			return &OpenError{Key: door.key, Problem: problem, Remedy: door.remedy + orAllow}
		}
	}
	return nil
}

func isEnabled(r *server.RemoteLeafOpts) bool { return !r.Disabled }

func (p *plan) websocketIsOpen() bool {
	ws := &p.file.opts.Websocket
	switch {
	case verifiesPeers(ws.TLSConfig):
		return false
	case ws.NoAuthUser != "":
		return true
	}
	return ws.Username == "" && ws.Token == "" && p.hasAnonymousUser()
}

func (p *plan) leafnodesAreOpen() bool {
	ln := &p.file.opts.LeafNode
	return !verifiesPeers(ln.TLSConfig) && ln.Username == "" && len(ln.Users) == 0 && p.hasAnonymousUser()
}

func (p *plan) gatewayIsOpen() bool {
	gw := &p.file.opts.Gateway
	return !verifiesPeers(gw.TLSConfig) && gw.Username == ""
}
