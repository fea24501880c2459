package replication

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

const (
	// damageFile is the marker of a corrupt replica. doc.go describes its content.
	damageFile    = "DAMAGED"
	damageVersion = 1
	// quarantinePrefix starts the names of the directories that keep corrupt files.
	quarantinePrefix     = "damaged-"
	quarantineTimeFormat = "20060102T150405Z"
)

// Damage describes the corruption of a replica, and the progress of its repair.
type Damage struct {
	Version int    `json:"version"`
	Group   uint32 `json:"group"`
	// Server is the server ID of the corrupt replica, or empty if its incarnation cannot be read.
	Server string `json:"server,omitempty"`
	// File is the corrupt file, or the directory from which something is missing.
	File   string    `json:"file"`
	Reason string    `json:"reason"`
	Found  time.Time `json:"found"`
	// Aside is the quarantine directory of the corrupt files. It is empty until they have been moved there, which lets
	// a new replica take their place.
	Aside string `json:"aside,omitempty"`
	// Waits says what the repair is waiting for.
	Waits string `json:"waits,omitempty"`
}

// newDamage describes an error that wraps record.ErrDamaged or seglog.ErrDamaged.
func newDamage(group uint32, dir, server string, err error) *Damage {
	d := &Damage{
		Version: damageVersion, Group: group, Server: server, File: record.DamagedFile(err),
		Reason: err.Error(), Found: time.Now().UTC(),
	}
	if log, ok := errors.AsType[*seglog.DamageError](err); ok {
		d.File = log.File
	}
	if d.File == "" {
		d.File = dir
	}
	return d
}

// awaitsQuarantine reports whether the corrupt files are still in place, so that no new replica exists yet. It is false for
// a nil Damage.
func (d *Damage) awaitsQuarantine() bool { return d != nil && d.Aside == "" }

// err returns the error with which reads of the corrupt replica fail.
func (d *Damage) err() error {
	return fmt.Errorf("%w: group %d: %s", record.ErrDamaged, d.Group, d.Reason)
}

// isDamage reports whether err means that local files are corrupt.
func isDamage(err error) bool {
	return errors.Is(err, record.ErrDamaged) || errors.Is(err, seglog.ErrDamaged)
}

// writeMarker durably writes the DAMAGED marker, so that the replica stays out of service after a restart.
func (d *Damage) writeMarker(fsys storage.FS, dir string) error {
	b, err := json.Marshal(d)
	if err != nil {
		return err
	}
	if err := makeDirs(fsys, dir); err != nil {
		return err
	}
	return replaceFile(fsys, fsys.PathJoin(dir, damageFile), append(b, '\n'))
}

// readDamageMarker returns the content of a group's DAMAGED marker, or nil if there is none. An unreadable marker still
// marks the replica as corrupt.
func readDamageMarker(fsys storage.FS, group uint32, dir string) (*Damage, error) {
	path := fsys.PathJoin(dir, damageFile)
	b, ok, err := readFile(fsys, path)
	if err != nil || !ok {
		return nil, err
	}
	d := &Damage{}
	if err := json.Unmarshal(b, d); err != nil {
		return newDamage(group, dir, "", record.Damaged(path, "marker is unreadable: %w", err)), nil
	}
	if d.Version != damageVersion {
		return nil, fmt.Errorf("%w: %s has version %d, this build knows %d",
			record.ErrFormat, path, d.Version, damageVersion)
	}
	d.Group = group
	d.Aside, d.Waits = "", ""
	return d, nil
}

// quarantineFiles moves the files of a corrupt replica into a new subdirectory of dir, and returns that. The marker is
// moved last, so the replica is still marked after a crash in between. Nothing is deleted.
func quarantineFiles(fsys storage.FS, dir string, now time.Time) (string, error) {
	aside, err := unusedQuarantineDir(fsys, dir, now)
	if err != nil {
		return "", err
	}
	if err := makeDirs(fsys, aside); err != nil {
		return "", err
	}
	names, err := fsys.List(dir)
	if err != nil {
		return "", fmt.Errorf("list %s: %w", dir, err)
	}
	move := func(name string) error {
		if err := fsys.Rename(fsys.PathJoin(dir, name), fsys.PathJoin(aside, name)); err != nil {
			return fmt.Errorf("quarantine %s: %w", fsys.PathJoin(dir, name), err)
		}
		return nil
	}
	for _, name := range names {
		if strings.HasPrefix(name, quarantinePrefix) || name == damageFile {
			continue
		}
		if err := move(name); err != nil {
			return "", err
		}
	}
	// Sync both directories before the marker is moved: a file that is durable in neither would be lost.
	for _, d := range []string{aside, dir} {
		if err := storage.SyncDir(fsys, d); err != nil {
			return "", err
		}
	}
	if err := move(damageFile); err != nil {
		return "", err
	}
	return aside, errors.Join(storage.SyncDir(fsys, aside), storage.SyncDir(fsys, dir))
}

func unusedQuarantineDir(fsys storage.FS, dir string, now time.Time) (string, error) {
	name := fsys.PathJoin(dir, quarantinePrefix+now.UTC().Format(quarantineTimeFormat))
	path := name
	for n := 2; ; n++ {
		_, err := fsys.Stat(path)
		if errors.Is(err, fs.ErrNotExist) {
			return path, nil
		}
		if err != nil {
			return "", err
		}
		path = fmt.Sprintf("%s-%d", name, n)
	}
}

// replicaIsMissing reports whether dir has no trace of a replica, not even quarantined files.
func replicaIsMissing(fsys storage.FS, dir string) (bool, error) {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	for _, name := range names {
		if name == incarnationFile || name == logDir || name == stateDir || strings.HasPrefix(name, quarantinePrefix) {
			return false, nil
		}
	}
	return true, nil
}

// Damage returns the corruption of this replica, or nil if it is healthy. It stays set until a new replica has fully
// replaced the old one in the group, as a voter or as a permanent non-voter.
func (g *Group) Damage() *Damage { return g.damage.Load() }

// takeOutOfService handles corruption: from now on the replica does not vote, lead or reply. It never blocks on the
// disk, and may be called from any goroutine, even with the store's locks held. supervise then does the slow part, in
// closeCorruptReplica.
func (g *Group) takeOutOfService(err error) {
	r := g.replica.Load()
	if r == nil {
		return // the replica is being opened, and the opener gets the error too
	}
	if g.closed.Load() {
		return // the number may belong to another replica by now
	}
	d := newDamage(g.id, g.cfg.Dir, string(r.server), err)
	// These two steps come first, even if the corruption is already known. After this call, logstore.Store.GetLog gives
	// Raft a no-op in place of the corrupt entry, which must be neither sent nor applied.
	g.rejectFrames(d)
	if r.fsm != nil {
		r.fsm.Stop(err)
	}
	for {
		old := g.damage.Load()
		if old.awaitsQuarantine() {
			return // already known
		}
		if g.damage.CompareAndSwap(old, d) {
			break
		}
	}
	g.log.Error("local data is corrupt; the group is out of service on this node",
		zap.String("file", d.File), zap.Error(err))
	if in := g.instance.Load(); in != nil {
		in.resign()
	}
	g.host.endStreamGroupTerms(g.id)
	select {
	case g.damageFound <- struct{}{}:
	default:
	}
	g.notifyChanged()
}

// rejectFrames makes the transport reject all frames of the group, in both directions.
func (g *Group) rejectFrames(d *Damage) {
	g.host.transport.Quarantine(g.id, "damaged: "+d.File)
}

// closeCorruptReplica finishes what takeOutOfService began. It makes the marker durable, stops the Raft instance and
// closes the files, in that order. If the disk is too full for the marker, advanceRepair tries again; the replica is
// already out of service. Any other failure to write the marker stops the process.
func (g *Group) closeCorruptReplica() error {
	d := g.damage.Load()
	if !d.awaitsQuarantine() || g.replica.Load().isPlaceholder() {
		return nil // advanceRepair has already done it
	}
	if err := d.writeMarker(g.cfg.FS, g.cfg.Dir); err != nil {
		return g.retryIfDiskFull(d, fmt.Errorf("group %d: mark it as corrupt (%s): %w", g.id, d.Reason, err))
	}
	if in := g.instance.Swap(nil); in != nil {
		if err := in.stop(); err != nil {
			g.log.Warn("the Raft instance did not stop cleanly", zap.Error(err))
		}
	}
	old := g.replica.Swap(g.placeholderReplica(d))
	if err := old.close(); err != nil {
		g.log.Warn("cannot close the corrupt files", zap.Error(err))
	}
	g.notifyChanged()
	return nil
}

// metadataUsable reports whether this node's metadata replica is healthy and a member of its group. Otherwise the node
// must not lead a stream group, because the stream directory is in that replica.
func (h *Host) metadataUsable() bool {
	g := h.meta.group.Load()
	if g == nil {
		return true // being opened
	}
	if g.damage.Load() != nil {
		return false
	}
	in := g.instance.Load()
	return in == nil || h.ClusterID() == "" || in.isMember()
}

// endStreamGroupTerms ends the terms of all stream groups if group, which was just found corrupt, is the metadata
// group.
func (h *Host) endStreamGroupTerms(group uint32) {
	all := h.Groups()
	if group != Metadata || len(all) == 0 {
		return
	}
	for _, g := range all[1:] {
		if in := g.instance.Load(); in != nil {
			if t := in.term.Load(); t != nil {
				t.end()
			}
		}
	}
}
