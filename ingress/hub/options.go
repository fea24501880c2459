package hub

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
)

// globalAccount is the account of clients for which the configuration names none.
const globalAccount = "$G"

// ownUserPrefix starts the names of our users.
const ownUserPrefix = "holdfast-"

// login is a user of our own; empty where no credentials are needed.
type login struct{ user, password string }

// leafListener says which leafnode listener our links use.
type leafListener int

const (
	leafOwn       leafListener = iota // one we add
	leafWithUsers                     // the user's, with our users in its authorization block
	leafOfClients                     // the user's, which accepts the users of the accounts
)

// plan is the configuration of one hub. It makes server.Options again and again, because nats-server keeps
// and changes those it gets.
type plan struct {
	cfg      Config
	file     *file
	text     string            // the stripped file
	digest   [sha256.Size]byte // of text and the certificates that it names
	listen   addr
	routing  bool   // there is a route listener
	auth     bool   // clients must authenticate
	tokens   string // of Config.ClientTokens, joined by tokenSeparator
	accounts []Account
	clients  map[string]login // by account
	leafs    map[string]login // by account
	key      ownKey
	leaf     leafListener
	skipped  []string // accounts nobody can be in

	certificates certificates

	uplinked      []string // accounts with JetStream and an enabled remote
	uplinkAccount string   // the one that Config.UplinkURLs attach
	// attached is set if Config asks for an uplink. A file of an earlier release cannot, so it keeps its behavior.
	attached bool
	closed   bool // authorization is on only to keep anonymous clients from the uplink
}

func newPlan(cfg Config) (*plan, error) {
	f, err := readFile(cfg.ConfigFile, cfg.defaultDomain())
	if err != nil {
		return nil, err
	}
	p := &plan{cfg: cfg, file: f, clients: map[string]login{}, leafs: map[string]login{}, key: newOwnKey()}
	if err := p.mergeAddresses(); err != nil {
		return nil, err
	}
	if err := cmp.Or(p.checkRouteSecurity(), f.checkSubTokens()); err != nil {
		return nil, err
	}
	p.findAccounts()
	for _, step := range []func() error{p.planToken, p.planUplinks, p.checkAckImports, p.checkLogins} {
		if err := step(); err != nil {
			return nil, err
		}
	}
	p.text, err = render(f.raw)
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrConfig, f.path, err)
	}
	p.digest, p.certificates = readCertificates(p.text, f.raw)
	p.makeLogins()
	return p, nil
}

// mergeAddresses decides the listen address and finds settings given differently in Config and file.
func (p *plan) mergeAddresses() error {
	f, c, o := p.file, p.cfg, p.file.opts
	p.routing = c.RouteListen != "" || o.Cluster.Port != 0
	listen, routes := addr{o.Host, o.Port}, addr{o.Cluster.Host, o.Cluster.Port}
	for _, s := range []struct {
		key, fromFile, setting, given string
		agree                         bool
	}{
		{addrKey(f.raw), listen.asWritten(), "--listen", c.Listen, listen.allows(c.Listen)},
		{"server_name", o.ServerName, "--node-id", c.ServerName, c.nodeID(o.ServerName) == c.ServerName},
		{"cluster.name", o.Cluster.Name, "the cluster name", c.ClusterName, o.Cluster.Name == c.ClusterName},
		{
			"cluster." + addrKey(lookupMap(f.raw, "cluster")), routes.asWritten(),
			"--route-listen", c.RouteListen, routes.allows(c.RouteListen),
		},
		{
			"cluster.advertise", o.Cluster.Advertise,
			"--route-advertise", c.RouteAdvertise, o.Cluster.Advertise == c.RouteAdvertise,
		},
		{"gateway.name", o.Gateway.Name, "the cluster name", c.ClusterName, o.Gateway.Name == c.ClusterName},
	} {
		if s.fromFile != "" && s.given != "" && !s.agree {
			return fmt.Errorf("%w: %q is %s in %s, but %s is %s; make them equal, or remove it from the file",
				ErrConfig, s.key, s.fromFile, f.path, s.setting, s.given)
		}
	}
	p.listen = fileAddr(o.Host, o.Port, server.DEFAULT_PORT)
	if c.Listen != "" || listen == (addr{}) {
		p.listen, _ = parseAddr("listen", cmp.Or(c.Listen, DefaultListen)) // validated with Config
	}
	p.defaultHost()
	return nil
}

// addrKey returns the key with which a block sets its listen address.
func addrKey(block map[string]any) string {
	for _, name := range []string{"listen", "port", "host", "net"} {
		if has(block, name) {
			return name
		}
	}
	return ""
}

// asWritten formats an address of a configuration file, which may lack the host, the port or both.
func (a addr) asWritten() string {
	switch {
	case a.port == 0:
		return a.host
	case a.host == "":
		return strconv.Itoa(a.port)
	default:
		return a.String()
	}
}

// allows reports whether hostPort agrees with the parts of a configuration file's address that are set.
func (a addr) allows(hostPort string) bool {
	b, err := parseAddr("", hostPort)
	return err == nil && (a.port == 0 || a.port == b.natsPort()) &&
		(a.host == "" || strings.Trim(a.host, "[]") == cmp.Or(b.host, server.DEFAULT_HOST))
}

// fileAddr translates an address of a configuration file, where an absent host means all interfaces, -1 an
// ephemeral port and 0 the default one.
func fileAddr(host string, port, defaultPort int) addr {
	if host == "" {
		host = server.DEFAULT_HOST
	}
	switch port {
	case 0:
		port = defaultPort
	case server.RANDOM_PORT:
		port = 0
	}
	return addr{host: host, port: port}
}

// findAccounts lists the accounts that clients can be in.
func (p *plan) findAccounts() {
	f := p.file
	o := f.opts
	p.auth = len(o.Users)+len(o.Nkeys) > 0 || o.Username != "" || o.Authorization != ""
	var declared []string
	for _, a := range o.Accounts {
		// The parser lists $G if the file has top-level mappings.
		if a.Name != o.SystemAccount && a.Name != server.DEFAULT_SYSTEM_ACCOUNT && a.Name != globalAccount {
			declared = append(declared, a.Name)
		}
	}
	slices.Sort(declared)

	off := f.js.Configured && !f.js.Enabled
	if len(declared) == 0 || !p.auth || usersOfGlobal(o) {
		p.accounts = append(p.accounts, Account{Name: globalAccount, JetStream: !off && len(declared) == 0})
	}
	if !p.auth {
		p.skipped = declared
		return
	}
	for _, name := range declared {
		facts := f.accs[name]
		p.accounts = append(p.accounts, Account{
			Name: name, JetStream: !off && facts.jetStream, Limits: facts.limits,
			Imports: facts.imports, MaxPayload: facts.maxPayload,
		})
	}
}

// usersOfGlobal reports whether some user is in $G, as those without an account are.
func usersOfGlobal(o *server.Options) bool {
	inGlobal := func(a *server.Account) bool { return a == nil || a.Name == globalAccount }
	return o.Username != "" || o.Authorization != "" ||
		slices.ContainsFunc(o.Users, func(u *server.User) bool { return inGlobal(u.Account) }) ||
		slices.ContainsFunc(o.Nkeys, func(u *server.NkeyUser) bool { return inGlobal(u.Account) })
}

// makeLogins invents the credentials of our connections.
func (p *plan) makeLogins() {
	o := p.file.opts
	switch {
	case o.LeafNode.Port == 0:
		p.leaf = leafOwn
	case o.LeafNode.Username != "" || len(o.LeafNode.Users) > 0:
		p.leaf = leafWithUsers
	default:
		p.leaf = leafOfClients
	}
	for _, a := range p.accounts {
		var client login
		if p.auth {
			client = newLogin("service", a.Name)
		}
		p.clients[a.Name] = client
		p.leafs[a.Name] = client
		if p.leaf != leafOfClients {
			p.leafs[a.Name] = newLogin("link", a.Name)
		}
	}
}

// newLogin makes a user name that says whose it is, and cannot collide, and a password of 192 random bits.
func newLogin(kind, account string) login {
	var b [32]byte
	rand.Read(b[:])
	account = strings.Trim(strconv.QuoteToASCII(account), `"`) // the name must fit into a certificate
	return login{
		user:     ownUserPrefix + kind + "." + account + "." + hex.EncodeToString(b[:8]),
		password: hex.EncodeToString(b[8:]),
	}
}

// options makes fresh server options with the given explicit routes.
func (p *plan) options(routes []*url.URL) (*server.Options, error) {
	// Every reply and ack has a new subject, so the cache of matches would only be filled and evicted. A file can enable it.
	o := &server.Options{NoSublistCache: true}
	if p.text != "" {
		if _, err := splitWarnings(o.ProcessConfigString(p.text)); err != nil {
			return nil, fmt.Errorf("%w: %s without its jetstream keys: %w", ErrConfig, p.file.path, err)
		}
	}
	c := p.cfg
	o.JetStream = false
	o.NoSigs = true
	o.NoLog = true // or a reload that changes debug or trace replaces our logger
	o.Host, o.Port = p.listen.host, p.listen.natsPort()
	o.LogFile, o.Syslog, o.RemoteSyslog = "", false, ""
	o.LameDuckDuration, o.LameDuckGracePeriod = c.LameDuck, cmp.Or(c.LameDuckGrace, c.LameDuck/10)
	o.ServerName = cmp.Or(o.ServerName, c.ServerName)
	p.advertise(o)
	if o.Websocket.Port != 0 && c.MaxClients > 0 && c.MaxClients < cmp.Or(o.MaxConn, server.DEFAULT_MAX_CONNECTIONS) {
		o.MaxConn = c.MaxClients
	}
	p.cluster(o, routes)
	p.uplinkOptions(o)
	if p.usesDefaultMaxPayload() { // it may not exceed max_pending
		o.MaxPayload = int32(min(int64(c.DefaultMaxPayload), cmp.Or(o.MaxPending, server.MAX_PENDING_SIZE)))
	}
	keepCertificatesUnmapped(o)
	p.extendAckPermissions(o)
	p.users(o)
	p.leafUsers(o)
	return o, cmp.Or(
		p.mapDomain(o),
		p.key.admit(o.TLSConfig, o.TLSPinnedCerts), p.key.admit(o.LeafNode.TLSConfig, o.LeafNode.TLSPinnedCerts),
	)
}

// usesDefaultMaxPayload reports whether Config.DefaultMaxPayload applies. A node with an uplink keeps the default of
// nats-server, because the other server closes the uplink at a message above its own limit.
func (p *plan) usesDefaultMaxPayload() bool {
	return p.cfg.DefaultMaxPayload > 0 && p.file.opts.MaxPayload == 0 && !p.hasUplinks()
}

// keepCertificatesUnmapped turns verify_and_map off where it has no effect in nats-server, which maps certificates only
// to a list of users. Adding our users would put it into effect.
func keepCertificatesUnmapped(o *server.Options) {
	if len(o.Users) == 0 {
		o.TLSMap, o.Websocket.TLSMap = false, false
	}
	if ln := &o.LeafNode; ln.Username != "" || len(ln.Users)+len(o.Users) == 0 {
		ln.TLSMap = false
	}
}

func (p *plan) cluster(o *server.Options, routes []*url.URL) {
	c := p.cfg
	if c.RouteListen != "" {
		a, _ := parseAddr("route listen", c.RouteListen) // validated with Config
		o.Cluster.Host, o.Cluster.Port = a.host, a.natsPort()
	}
	if !p.routing {
		return
	}
	keepPullWatcherLocal(&o.Cluster)
	o.Cluster.Name = cmp.Or(c.ClusterName, p.file.clusterName(), c.DefaultClusterName)
	if c.RouteAdvertise != "" {
		o.Cluster.Advertise = c.RouteAdvertise
	}
	if c.RouteTLS != nil {
		o.Cluster.TLSConfig = c.serverRouteTLS()
	}
	routeDefaults(o)
	for _, r := range routes {
		if !slices.ContainsFunc(o.Routes, func(u *url.URL) bool { return u.Host == r.Host }) {
			u := *r
			if u.User == nil {
				u.User = p.routeUser()
			}
			o.Routes = append(o.Routes, &u)
		}
	}
	// A reload sorts the routes in use, under no lock, while reconnects read them (nats-server 2.15): in this
	// order there is nothing for it to move.
	slices.SortFunc(o.Routes, func(a, b *url.URL) int { return cmp.Compare(a.String(), b.String()) })
}

// users adds the service users, if authorization is on.
func (p *plan) users(o *server.Options) {
	if !p.auth {
		return
	}
	o.Authorization = cmp.Or(p.tokens, o.Authorization)
	// A single user is looked up only if there is no list of users, so it becomes part of the list. A token
	// needs no such care: it is compared for clients that send no user name.
	if o.Username != "" {
		o.Users = append(o.Users, &server.User{
			Username: o.Username, Password: o.Password, ProxyRequired: o.ProxyRequired,
		})
		o.Username, o.Password = "", ""
	}
	for _, a := range p.accounts {
		l := p.clients[a.Name]
		o.Users = append(o.Users, &server.User{
			Username: l.user, Password: l.password, Account: accountOf(o, a.Name),
		})
		if o.AuthCallout != nil {
			o.AuthCallout.AuthUsers = append(o.AuthCallout.AuthUsers, l.user)
		}
	}
}

// leafUsers makes sure that our links can connect, one user for each account.
func (p *plan) leafUsers(o *server.Options) {
	ln := &o.LeafNode
	switch p.leaf {
	case leafOfClients:
		return
	case leafOwn:
		ln.Host, ln.Port = "127.0.0.1", server.RANDOM_PORT
		ln.NoAdvertise = true
		ln.Compression.Mode = server.CompressionOff
	case leafWithUsers:
	}
	if ln.Username != "" {
		ln.Users = append(ln.Users, &server.User{
			Username: ln.Username, Password: ln.Password, ProxyRequired: ln.ProxyRequired,
			Account: accountOf(o, ln.Account),
		})
		ln.Username, ln.Password, ln.Account = "", "", ""
	}
	for _, u := range ln.Users { // our links use no proxy
		u.ProxyRequired = u.ProxyRequired || ln.ProxyRequired
	}
	ln.ProxyRequired = false
	for _, a := range p.accounts {
		l := p.leafs[a.Name]
		ln.Users = append(ln.Users, &server.User{
			Username: l.user, Password: l.password, Account: accountOf(o, a.Name),
		})
	}
}

// accountOf finds an account of the options; nil is nats-server's word for $G.
func accountOf(o *server.Options, name string) *server.Account {
	for _, a := range o.Accounts {
		if a.Name == name {
			return a
		}
	}
	return nil
}

// parseRoutes turns host:port or nats-route://… into URLs, sorted and without repetitions.
func parseRoutes(routes []string) ([]*url.URL, error) {
	routes = slices.Clone(routes)
	slices.Sort(routes)
	var out []*url.URL
	for _, r := range slices.Compact(routes) {
		if !strings.Contains(r, "://") {
			r = "nats-route://" + r
		}
		u, err := url.Parse(r)
		if err == nil {
			_, err = parseAddr("route", u.Host)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: route %q is not host:port: %w", ErrConfig, r, err)
		}
		out = append(out, u)
	}
	return out, nil
}
