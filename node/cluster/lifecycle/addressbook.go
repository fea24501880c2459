package lifecycle

import (
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"maps"
	"net/netip"
	"path/filepath"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage"
)

// addressBookFile is in the data directory.
const addressBookFile = "peers"

// An addressBook keeps the gossip addresses of the other nodes on disk, so that a cluster finds itself after a restart
// without --join. The node registry is not applied until there is a leader, and Serf's snapshot is
// not synced, drops failed members and is tried only once. It is not safe for concurrent use.
type addressBook struct {
	fs    storage.FS
	dir   string
	self  string
	log   *zap.Logger
	addrs map[string]netip.AddrPort // by node ID

	saved   map[string]netip.AddrPort // the content of the file
	failing bool                      // the last save failed and was logged
}

// openAddressBook reads the addresses in a data directory. They are only hints, so a bad file does not stop the node.
func openAddressBook(fsys storage.FS, dir, self string, log *zap.Logger) *addressBook {
	b := &addressBook{fs: fsys, dir: dir, self: self, log: log, addrs: make(map[string]netip.AddrPort)}
	if err := b.read(); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			log.Warn("cannot read the stored peer addresses; if this node finds no peer, restart it with --join",
				zap.String("file", filepath.Join(dir, addressBookFile)), zap.Error(err))
		}
		b.saved = nil
	}
	maps.Copy(b.addrs, b.saved)
	maps.DeleteFunc(b.addrs, func(id string, addr netip.AddrPort) bool { return id == self || addr.Port() == 0 })
	return b
}

// maxReadBytes is far above the size of a valid file. A larger one is read in part, and so found to be corrupt.
const maxReadBytes = 16 << 20

func (b *addressBook) read() error {
	f, err := b.fs.Open(filepath.Join(b.dir, addressBookFile))
	if err != nil {
		return err
	}
	text, err := io.ReadAll(io.LimitReader(f, maxReadBytes))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return json.Unmarshal(text, &b.saved)
}

// fillFromLog takes the addresses from the metadata log, for a node whose file is corrupt or was never written:
// release 0.2.0 had none.
func (b *addressBook) fillFromLog() {
	nodes := replication.StoredNodes(b.fs, b.dir)
	for id := range nodes {
		if addr, err := netip.ParseAddrPort(nodes[id].Serf); err == nil && id != b.self {
			b.addrs[id] = addr
		}
	}
}

// update adds the live members, drops the nodes that the cluster has forgotten, and saves any change.
func (b *addressBook) update(members []discovery.Member, forgotten func(id string) bool) {
	maps.DeleteFunc(b.addrs, func(id string, _ netip.AddrPort) bool { return forgotten(id) })
	for i := range members {
		if m := &members[i]; m.NodeID != b.self && m.Status == discovery.Alive {
			b.addrs[m.NodeID] = m.Addr
		}
	}
	if maps.Equal(b.addrs, b.saved) {
		return
	}
	err := b.write()
	if err == nil {
		b.saved = maps.Clone(b.addrs)
	} else if !b.failing {
		b.log.Warn("cannot store the peer addresses; retrying, and a restart may need --join until then", zap.Error(err))
	}
	b.failing = err != nil
}

func (b *addressBook) write() error {
	text, err := json.Marshal(b.addrs)
	if err != nil {
		return err
	}
	path := filepath.Join(b.dir, addressBookFile)
	if err := storage.WriteFile(b.fs, path+".tmp", append(text, '\n')); err != nil {
		return err
	}
	if err := b.fs.Rename(path+".tmp", path); err != nil {
		return err
	}
	return storage.SyncDir(b.fs, b.dir)
}
