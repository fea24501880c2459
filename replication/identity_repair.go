package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"time"

	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// replaceCorruptIdentity creates a new identity for a data directory whose NODE file is corrupt or missing.
//
// It first marks every group as corrupt, durably, so that no replica votes or replies under a name that may not be its
// own. It then quarantines the file and writes the new one. A crash in between leaves a corrupt or missing file, so the
// next start repeats the steps.
//
// It fails, and changes nothing, if the directory belongs to another node or no other node is known to have the data.
func (c *Config) replaceCorruptIdentity(cause error) (identity, error) {
	v := c.readIdentityHints()
	if owner := v.owner(); owner != "" && owner != c.NodeID {
		return identity{}, fmt.Errorf("%w (%w)", wrongOwnerError(c.Dir, owner, c.NodeID), cause)
	}
	if err := v.checkOtherCopies(c); err != nil {
		return identity{}, fmt.Errorf("%w: %w; nothing was changed: \"holdfast cluster recover %s --survivor %s\" rewrites "+
			"the file, and \"holdfast salvage %s DIR\" extracts the intact messages", cause, err, c.Dir, c.NodeID, c.Dir)
	}
	id := identity{
		Version: identityVersion, Node: c.NodeID, Cluster: v.cluster, Incarnation: newIncarnation(), Lost: true,
		fs: c.FS, path: c.FS.PathJoin(c.Dir, identityFile),
	}
	aside, err := nodeFileQuarantineDir(c.FS, c.Dir, id.path)
	if err != nil {
		return id, err
	}
	why := cause
	if aside != "" {
		why = fmt.Errorf("%w; it is kept in %s", cause, aside)
	}
	c.Logger.Error("local data is corrupt; all groups are out of service on this node",
		zap.String("file", id.path), zap.String("aside", aside), zap.Error(cause))
	if err := c.markAllCorrupt(why); err != nil {
		return id, err
	}
	if err := quarantineNodeFile(c.FS, c.Dir, id.path, aside); err != nil {
		return id, err
	}
	err = id.write()
	return id, err
}

// markAllCorrupt marks every group of the directory as corrupt. A group that is marked because of its own files keeps
// its marker.
func (c *Config) markAllCorrupt(why error) error {
	names, err := listDir(c.FS, c.FS.PathJoin(c.Dir, groupsDir))
	if err != nil {
		return err
	}
	for _, name := range names {
		group, err := strconv.ParseUint(name, 10, 32)
		if err != nil {
			continue
		}
		dir := c.FS.PathJoin(c.Dir, groupsDir, name)
		d, err := readDamageMarker(c.FS, uint32(group), dir)
		if err != nil {
			return err
		}
		if d != nil && !d.isOfNodeFile(c.FS) {
			continue
		}
		server := ""
		if inc, ok, err := readIncarnation(c.FS, dir); err == nil && ok {
			server = string(transport.Address(c.NodeID, inc))
		}
		if err := newDamage(uint32(group), dir, server, why).writeMarker(c.FS, dir); err != nil {
			return fmt.Errorf("group %d: mark it as corrupt (%w): %w", group, why, err)
		}
	}
	return nil
}

// isOfNodeFile reports whether the corrupt file is NODE, and not one of the group's own.
func (d *Damage) isOfNodeFile(fsys storage.FS) bool { return fsys.PathBase(d.File) == identityFile }

// nodeFileQuarantineDir returns the name of a new directory for a corrupt NODE file, or "" if the file is missing.
func nodeFileQuarantineDir(fsys storage.FS, dir, path string) (string, error) {
	if there, err := exists(fsys, path); err != nil || !there {
		return "", err
	}
	return unusedQuarantineDir(fsys, dir, time.Now())
}

// quarantineNodeFile moves a corrupt NODE file into the directory that nodeFileQuarantineDir returned.
func quarantineNodeFile(fsys storage.FS, dir, path, aside string) error {
	if aside == "" {
		return nil
	}
	if err := makeDirs(fsys, aside); err != nil {
		return err
	}
	if err := fsys.Rename(path, fsys.PathJoin(aside, identityFile)); err != nil {
		return fmt.Errorf("quarantine %s: %w", path, err)
	}
	return errors.Join(storage.SyncDir(fsys, aside), storage.SyncDir(fsys, dir))
}

// identityHints is what the metadata replica reveals about a data directory whose NODE file is corrupt.
type identityHints struct {
	cluster     string        // the cluster ID, if the state has it
	servers     []raft.Server // the newest configuration; nil if none could be read
	incarnation string        // of the replica; empty if it could not be read
}

// readIdentityHints reads the metadata replica's files, and changes nothing. It skips whatever it cannot read.
func (c *Config) readIdentityHints() identityHints {
	var v identityHints
	dir := c.FS.PathJoin(c.Dir, groupsDir, strconv.Itoa(Metadata))
	if inc, ok, err := readIncarnation(c.FS, dir); err == nil && ok {
		v.incarnation = inc
	}
	var index uint64
	conf := func(at uint64, b []byte) {
		if at >= index && len(b) > 0 {
			index, v.servers = at, raft.DecodeConfiguration(b).Servers
		}
	}
	ignore := func(error) {} // the read that finds corruption also returns it
	s, err := storage.Open(storage.Config{
		FS: c.FS, Dir: c.FS.PathJoin(dir, stateDir), ReadOnly: true, Damaged: ignore, Fatal: ignore,
	})
	if err == nil {
		snap, a := s.Pointer().Snapshot, s.Applied()
		conf(snap.ConfIndex, snap.Conf)
		conf(a.ConfIndex, a.Conf)
		// The cluster ID is not taken from the log, whose entries may be uncommitted.
		if row, err := s.Meta(ClusterKey); err == nil && row.Version != 0 {
			if cluster, err := decodeRow[ClusterRow](row); err == nil {
				v.cluster = cluster.ID
			}
		}
		_ = s.Close() // it was read only
	}
	_, _, _ = seglog.Salvage(c.FS, c.FS.PathJoin(dir, logDir), func(e *seglog.Entry, _ int) error {
		if raft.LogType(e.Type) == raft.LogConfiguration {
			conf(e.Index, e.Data)
		}
		return nil
	})
	return v
}

// owner returns the ID of the node that the metadata replica belongs to, or "" if that is unknown.
func (v *identityHints) owner() string {
	for _, s := range v.servers {
		node, err := transport.NodeOf(s.Address)
		if err == nil && v.incarnation != "" && s.Address == transport.Address(node, v.incarnation) {
			return node
		}
	}
	return ""
}

// checkOtherCopies returns an error if no other node is known to have this node's data.
func (v *identityHints) checkOtherCopies(c *Config) error {
	others := slices.ContainsFunc(v.servers, func(s raft.Server) bool {
		node, _ := transport.NodeOf(s.Address)
		return s.Suffrage == raft.Voter && node != c.NodeID
	})
	switch {
	case others:
		return nil
	case len(v.servers) > 0:
		return errors.New("this node is the only voter of its cluster")
	case !c.Others:
		return errors.New("no other node is known")
	}
	return nil
}

// listDir lists a directory; one that is not there is empty.
func listDir(fsys storage.FS, dir string) ([]string, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	return names, nil
}

// Lost reports whether the NODE file was corrupt, and some group's replica has not been replaced yet. The node then
// belongs to a cluster even if ClusterID is empty, and must not bootstrap one.
func (h *Host) Lost() bool { return h.lost.Load() }

// clearLostIfReplaced ends the Lost state once the repair of every group is complete and its new replica is a member.
func (h *Host) clearLostIfReplaced() error {
	if !h.Lost() || h.ClusterID() == "" {
		return nil
	}
	for _, g := range h.Groups() {
		if in := g.instance.Load(); g.damage.Load() != nil || in == nil || !in.isMember() {
			return nil
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	next := h.identity
	next.Lost = false
	if err := next.write(); err != nil {
		return err
	}
	h.identity.Lost = false
	h.lost.Store(false)
	h.log.Info("every group has a new replica; the corrupt file has been replaced", zap.String("file", h.identity.path))
	return nil
}

// isMember reports whether the replica is in its own latest configuration.
func (in *instance) isMember() bool {
	servers := in.raft.GetConfiguration().Configuration().Servers
	return slices.ContainsFunc(servers, func(s raft.Server) bool { return s.Address == in.replica.server })
}
