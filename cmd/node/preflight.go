package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// lookupTimeout bounds the name lookups of Check.
const lookupTimeout = 5 * time.Second

// preflight validates the settings, the files that they name and the data directory, and logs the warnings about
// them. It writes nothing and opens no port. Start and Check share it; the hub's warnings go to hubLog.
func (n *Node) preflight(hubLog *zap.Logger) error {
	file, fileErr := n.cfg.inspectNATSConfig()
	if err := errors.Join(n.cfg.complete(&file), fileErr); err != nil {
		return err
	}
	n.fixed = parsePeers(n.cfg.Peers)
	n.warnOfEvenSize()
	err := n.loadSecrets()
	if err == nil { // the hub's configuration depends on the secret
		err = n.checkNATSConfig(&file, hubLog)
	}
	return errors.Join(err, n.cfg.checkUplinkCredentials(), n.checkDataDir())
}

// Check validates cfg as Start does and logs the same warnings, but writes nothing and opens no port. A node may be
// running on the data directory and the addresses. It returns the effective configuration.
func Check(ctx context.Context, cfg Config) (Config, error) {
	n := &Node{cfg: cfg, log: cfg.Logger}
	if err := n.preflight(cfg.Logger); err != nil {
		return Config{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	v := &verdict{}
	for _, l := range slices.Concat(n.cfg.listeners(), n.fileListeners) {
		if err := l.checkLocal(ctx); err != nil {
			e := l.unusable(err)
			v.add(e.Setting, e.Problem, e.Cure)
		}
	}
	if err := errors.Join(v.errs...); err != nil {
		return Config{}, err
	}
	if host, _, _ := net.SplitHostPort(n.cfg.SerfAdvertise); host != "" {
		if _, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
			n.log.Warn("the advertised name does not resolve; a start would wait for it", zap.Error(err))
		}
	}
	clients, anonymous, err := hub.ClientListener(n.cfg.hubConfig(zap.NewNop(), n.keyring))
	if err != nil {
		return Config{}, err
	}
	if a, _ := parseAddress(clients); anonymous && !a.loopback() {
		n.log.Warn("anybody who can reach the client port may connect; configure users with --nats-config",
			zap.String("listen", clients))
	}
	n.cfg.Listen = clients
	_, err = disk.New(disk.Config{ // warns of low disk space
		FS: n.cfg.fileSystem(), Dir: existingAncestor(n.cfg.DataDir), Logger: n.log.Named("disk"),
		MinFree: int64(n.cfg.DiskMinFree), Ballast: int64(n.cfg.DiskBallast),
	})
	return n.cfg, err
}

// checkLocal reports a host that does not belong to this machine, without listening on it.
func (l *listener) checkLocal(ctx context.Context) error {
	a, _ := parseAddress(l.value)
	if a.unspecified() || a.loopback() {
		return nil
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, "ip", a.host)
	if err != nil {
		return err
	}
	local, err := net.InterfaceAddrs()
	if err != nil {
		return nil //nolint:nilerr // a sandbox may hide the interfaces
	}
	for _, ip := range ips {
		if ip.IsLoopback() || slices.ContainsFunc(local, func(own net.Addr) bool {
			prefix, _ := netip.ParsePrefix(own.String())
			return prefix.Addr() == ip.Unmap().WithZone("")
		}) {
			return nil
		}
	}
	return fmt.Errorf("%s is not an address of this machine", a.host)
}

// DefaultNodeID returns the id for a node whose operator gave none: the one under which DataDir joined a cluster, else
// server_name of NATSConfig, else NodeID. Files that cannot be read are left for Start to report.
func (c *Config) DefaultNodeID() string {
	stored, _ := c.storedIdentity()
	if replication.NeverJoined(c.fileSystem(), c.DataDir) { // the host may have been renamed to resolve a duplicate ID
		stored.Node = ""
	}
	file, _ := c.inspectNATSConfig()
	return cmp.Or(stored.Node, nodeIDOf(file.ServerName), c.NodeID)
}
