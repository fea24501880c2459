package hub

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"go.uber.org/zap"
)

const (
	// DefaultDomain is the JetStream domain of a hub with Config.UplinkURLs and no other domain.
	DefaultDomain = "holdfast"
	// MaxUplinkPayload is the largest message that an uplink may bring, and the highest Config.UplinkMaxPayload.
	MaxUplinkPayload = 64 << 20
	// uplinkReconnect is the default pause before a lost uplink is dialed again.
	uplinkReconnect = 100 * time.Millisecond
)

// defaultDomain returns the domain that applies if the file names none.
func (c Config) defaultDomain() string {
	if len(c.UplinkURLs) > 0 {
		return cmp.Or(c.Domain, DefaultDomain)
	}
	return c.Domain
}

// CheckCredentials reports why a file cannot be used as Config.UplinkCredentials. The error never quotes the file.
func CheckCredentials(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a regular file, but it is read at every connect", path)
	}
	contents, err := readBounded(path)
	if err != nil {
		return err
	}
	defer clear(contents)
	token, _ := jwt.ParseDecoratedJWT(contents) // without the markers this is the whole file, which does not decode
	if _, err := jwt.DecodeUserClaims(token); err != nil {
		return fmt.Errorf("%s holds no valid user JWT", path)
	}
	key, err := jwt.ParseDecoratedUserNKey(contents)
	if err != nil {
		return fmt.Errorf("%s holds no valid user seed", path)
	}
	key.Wipe()
	return nil
}

// planUplinks merges the uplink settings of Config with the file. It runs after findAccounts.
func (p *plan) planUplinks() error {
	c, f := p.cfg, p.file
	if c.Domain != "" && c.Domain != f.js.Domain {
		return f.reject("jetstream.domain",
			fmt.Sprintf("is %s, but --js-domain is %s; make them equal, or remove one", f.js.Domain, c.Domain))
	}
	if len(c.UplinkURLs) > 0 {
		if err := p.chooseUplinkAccount(); err != nil {
			return err
		}
		f.opts.LeafNode.Remotes = append(f.opts.LeafNode.Remotes, p.remote())
	}
	p.uplinked = p.findUplinks()
	p.attached = len(c.UplinkURLs) > 0 || (c.Domain != "" && p.hasUplinks())
	if p.attached && p.anonymousByDefault() {
		p.closed = true
		p.requireAuthorization()
	}
	return f.rejectFirst([]rule{
		{
			c.UplinkMaxPayload > 0 && !p.hasUplinks() && !f.acceptsLeafnodes(), "leafnodes.remotes",
			"--nats-max-payload applies to an uplink or a leafnode listener, but there is none; add one, or remove the flag",
		},
		{
			f.opts.MaxPayload > 0 && int(f.opts.MaxPayload) < c.UplinkMaxPayload, "max_payload",
			"is below --nats-max-payload; raise it or remove it",
		},
	})
}

// chooseUplinkAccount finds the account that Config.UplinkURLs attach: the only one with JetStream.
func (p *plan) chooseUplinkAccount() error {
	served := slices.DeleteFunc(slices.Clone(p.accounts), func(a Account) bool { return !a.JetStream })
	if len(served) != 1 {
		return p.file.reject("accounts", fmt.Sprintf("--nats-leaf-url attaches one account, but %d have JetStream; "+
			"enable it for exactly one, or replace the flag with leafnodes.remotes", len(served)))
	}
	p.uplinkAccount = served[0].Name
	if p.file.hasUplink(p.uplinkAccount) {
		return p.file.reject("leafnodes.remotes",
			fmt.Sprintf("account %s has a remote here and another in --nats-leaf-url; remove one", p.uplinkAccount))
	}
	return nil
}

// remote returns a new remote for Config.UplinkURLs; nats-server changes the one that it gets.
func (p *plan) remote() *server.RemoteLeafOpts {
	r := &server.RemoteLeafOpts{LocalAccount: p.uplinkAccount, Credentials: p.cfg.UplinkCredentials}
	for _, u := range p.cfg.UplinkURLs {
		r.URLs = append(r.URLs, new(*u))
		r.TLS = r.TLS || u.Scheme == "tls" // nats-server ignores the scheme, and would send the password in the clear
	}
	return r
}

// findUplinks lists the served accounts that dial other servers as an ordinary leafnode.
func (p *plan) findUplinks() []string {
	var names []string
	for _, a := range p.accounts {
		if a.JetStream && slices.ContainsFunc(p.file.opts.LeafNode.Remotes, func(r *server.RemoteLeafOpts) bool {
			return localAccount(r) == a.Name && !r.Disabled && !r.Hub
		}) {
			names = append(names, a.Name)
		}
	}
	return names
}

// hasUplinks reports whether a served account has a remote. Unlike uplinked, it cannot change in a reload.
func (p *plan) hasUplinks() bool {
	return slices.ContainsFunc(p.accounts, func(a Account) bool { return p.file.hasUplink(a.Name) })
}

// anonymousByDefault reports whether anonymous clients get in although the file does not ask for that.
func (p *plan) anonymousByDefault() bool {
	return p.file.opts.NoAuthUser == "" && p.acceptsAnonymous()
}

// uplinkMaxPayload returns the largest message that may be sent over an uplink, or 0 if max_payload decides.
func (p *plan) uplinkMaxPayload() int {
	if p.attached {
		return cmp.Or(p.cfg.UplinkMaxPayload, server.MAX_PAYLOAD_SIZE)
	}
	return p.cfg.UplinkMaxPayload
}

// uplinkOptions adds the remote of Config and the defaults for uplinks.
func (p *plan) uplinkOptions(o *server.Options) {
	if !p.hasUplinks() {
		return
	}
	if p.uplinkAccount != "" {
		o.LeafNode.Remotes = append(o.LeafNode.Remotes, p.remote())
	}
	o.LeafNode.ReconnectInterval = cmp.Or(o.LeafNode.ReconnectInterval, uplinkReconnect)
	o.MaxPayload = cmp.Or(o.MaxPayload, int32(p.uplinkMaxPayload()))
	if !p.attached || p.file.clusterName() != "" {
		return
	}
	// The other side tells leafnodes apart by server and cluster name. Routes need equal names, so the default domain
	// keeps the name of a cluster without an uplink, which can then be attached node by node.
	o.Cluster.Name = cmp.Or(o.Cluster.Name, DefaultDomain)
	if domain := p.file.js.Domain; domain != DefaultDomain {
		o.Cluster.Name += "-" + domain
	}
}

// dialsPlainly reports whether every remote is reached without a proxy, and greets before any TLS handshake.
func (p *plan) dialsPlainly() bool {
	return !slices.ContainsFunc(p.file.opts.LeafNode.Remotes, func(r *server.RemoteLeafOpts) bool {
		return r.Proxy.URL != "" || r.TLSHandshakeFirst ||
			slices.ContainsFunc(r.URLs, func(u *url.URL) bool { return u.Scheme == "ws" || u.Scheme == "wss" })
	})
}

// warnUplinks logs that a domain in the file does not change the cluster name, which would split a running cluster.
func (p *plan) warnUplinks() {
	if p.attached || len(p.uplinked) == 0 {
		return
	}
	if domain := p.file.js.Domain; domain != "" && domain != DefaultDomain {
		p.cfg.Log.Warn("two Holdfast clusters with equal node ids disconnect each other from the servers behind the "+
			"leafnode remote; to allow a second one, set --js-domain and restart all nodes together",
			zap.String("domain", domain))
	}
}

// RejectsClients reports whether no client can connect, because the hub has an uplink and no users.
func (h *Hub) RejectsClients() bool { return h.currentPlan().closed }
