package node

import (
	"context"
	"errors"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/node/admin"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/datadir"
	"github.com/holdfast-mq/holdfast/node/peerauth"
	"github.com/holdfast-mq/holdfast/storage/disk"
)

// lookupTimeout bounds the name lookups of Check.
const lookupTimeout = 5 * time.Second

// validateSettings validates the settings, the files that they name and the data directory, and logs the warnings about
// them. It writes nothing and opens no port. Start and Check share it; the hub's warnings go to hubLog.
func (n *Node) validateSettings(cfg Config, hubLog *zap.Logger) (err error) {
	n.cfg, err = config.Load(cfg, BuildVersion())
	if err != nil {
		return err
	}
	n.auth, err = peerauth.Load(n.cfg)
	if err == nil {
		n.credentials, err = admin.LoadCredentials(n.cfg)
	}
	if err == nil { // the hub's configuration depends on the secret
		err = n.cfg.CheckNATSConfig(n.auth.Keyring, hubLog)
	}
	return errors.Join(err, n.cfg.CheckUplinkCredentials(), datadir.Check(n.cfg))
}

// Check validates cfg as Start does and logs the same warnings, but writes nothing and opens no port. A node may be
// running on the data directory and the addresses. It returns the effective configuration.
func Check(ctx context.Context, cfg Config) (Config, error) {
	n := &Node{log: cfg.Logger}
	if err := n.validateSettings(cfg, cfg.Logger); err != nil {
		return Config{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	if err := n.cfg.CheckLocalAddresses(ctx); err != nil {
		return Config{}, err
	}
	if host, _, _ := net.SplitHostPort(n.cfg.SerfAdvertise); host != "" {
		if _, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host); err != nil {
			n.log.Warn("the advertised name does not resolve; a start would wait for it", zap.Error(err))
		}
	}
	clients, _, err := hub.ClientListener(n.cfg.HubConfig(zap.NewNop(), n.auth.Keyring))
	if err != nil {
		return Config{}, err
	}
	n.cfg.Listen = clients
	_, err = disk.New(disk.Config{ // warns of low disk space
		FS: n.cfg.FileSystem(), Dir: datadir.ExistingAncestor(n.cfg.DataDir), Logger: n.log.Named("disk"),
		MinFree: int64(n.cfg.DiskMinFree), Ballast: int64(n.cfg.DiskBallast),
	})
	return n.cfg.Config, err
}
