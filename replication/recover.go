package replication

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Recovered describes the result of Recover for one group.
type Recovered struct {
	Group uint32
	// Before are the server IDs (nodeID/incarnation) of the previous voters.
	Before []string
	// Server is the one voter that is left: this replica.
	Server string
	// LastIndex and LastTerm identify this replica's last entry. Later entries of other replicas are lost, even
	// acknowledged ones.
	LastIndex, LastTerm uint64
	// Changed is false if the replica was the only voter already.
	Changed bool
}

// Recover makes the replicas in the data directory of a stopped node the only voters of their groups. Use it after the
// majority is permanently lost, or when the NODE file of the only voter is corrupt, which it then rewrites.
//
// All other replicas are evicted and must never run again: they do not know of their eviction, and together they would
// continue as the old cluster. The NODE file lists them, so that this node rejects them and notifies those that return;
// see Host.GivenUp.
//
// Nothing is written unless every group can be recovered. A replica that is corrupt, or not a member of its group,
// causes an error that names it. Recover may be run again after a crash. Of cfg it uses NodeID, Dir, FS, Log, Store,
// MetaSegmentSize, Clock and Logger. The caller holds the directory's lock.
//
// The new configuration is appended to the log in a new term, as a later leader would have done. The replica therefore
// keeps all its entries, and commits the uncommitted ones when it leads.
//
// It fails with ErrPartial on a node that holds only some of its cluster's groups; see RecoverGroups.
func Recover(cfg Config) ([]Recovered, error) {
	h, held, err := newRecoveryHost(cfg)
	if err != nil {
		return nil, err
	}
	placed := placedGroups(h.cfg.FS, h.cfg.Dir)
	if placed != nil {
		missing := slices.DeleteFunc(slices.Clone(placed), func(id uint32) bool { return slices.Contains(held, id) })
		if len(missing) > 0 {
			return nil, fmt.Errorf("%w: it has groups %v and lacks %v", ErrPartial, held, missing)
		}
		held = append([]uint32{Metadata}, placed...)
		if h.identity.Lost {
			h.identity.setHeld(placed)
		}
	}
	all, err := h.openRecoveries(held)
	if placed != nil && len(all) > 0 && errors.Is(err, errNotMember) { // a copy to or from this node was in progress
		err = fmt.Errorf("%w: %w", ErrPartial, err)
	}
	if err == nil {
		// This comes first. Once it is the only voter, the node could lose entries to an evicted replica that it did
		// not reject.
		err = h.recordEvicted(all)
	}
	out, err := finishRecoveries(all, err)
	if err == nil {
		err = h.rewriteCorruptIdentity(all)
	}
	return out, err
}

// ErrPartial means that Recover would evict nodes that hold the only copies of other groups.
var ErrPartial = errors.New("the node holds only some of its cluster's groups")

var errNotMember = errors.New("is not a member")

// newRecoveryHost returns a host that runs nothing, and the groups that have a directory.
func newRecoveryHost(cfg Config) (*Host, []uint32, error) {
	cfg.Fatal = func(error) {} // failures come back as errors, too
	if err := cfg.applyDefaults(); err != nil {
		return nil, nil, err
	}
	if err := cfg.validate(); err != nil {
		return nil, nil, err
	}
	held, err := groupsOnDisk(cfg.FS, cfg.Dir, "")
	if err != nil || len(held) == 0 {
		return nil, nil, errors.Join(fmt.Errorf("%w: %s holds no groups", errConfig, cfg.Dir), err)
	}
	h := &Host{cfg: cfg, log: cfg.Logger, ids: newIDSource()}
	err = h.loadRecoveryIdentity()
	return h, held, err
}

// openRecoveries opens the replicas of the given groups, which are in ascending order. Without placement rows, it skips
// groups beyond the number in the cluster row, which are left from a start with more. With an error, it also returns
// the replicas that it has opened.
func (h *Host) openRecoveries(groups []uint32) ([]*recovery, error) {
	var all []*recovery
	last := uint32(math.MaxUint32)
	for _, id := range groups {
		if id > last {
			continue
		}
		r, err := h.openRecovery(id)
		if err != nil {
			return all, fmt.Errorf("group %d: %w", id, err)
		}
		all = append(all, r)
		if row, err := r.replica.store.Meta(ClusterKey); id == Metadata && err == nil && row.Version != 0 {
			if cluster, err := decodeRow[ClusterRow](row); err == nil && !h.identity.sparse() {
				last = uint32(cluster.Groups)
			}
		}
	}
	return all, nil
}

// finishRecoveries writes the new configurations unless err is set, and closes the replicas.
func finishRecoveries(all []*recovery, err error) ([]Recovered, error) {
	var out []Recovered
	for _, r := range all {
		if err == nil {
			err = r.writeConfiguration()
		}
		if err == nil {
			out = append(out, r.Recovered)
		}
	}
	for _, r := range all {
		err = errors.Join(err, r.replica.close())
	}
	return out, err
}

// loadRecoveryIdentity reads the NODE file. If that is corrupt, it assumes the configured node ID, which
// recovery.readConfiguration then verifies against each group's configuration.
func (h *Host) loadRecoveryIdentity() error {
	id, ok, err := readIdentity(h.cfg.FS, h.cfg.Dir)
	switch {
	case isDamage(err):
		id = identity{Version: identityVersion, Node: h.cfg.NodeID, Incarnation: newIncarnation(), Lost: true}
		id.fs, id.path = h.cfg.FS, h.cfg.FS.PathJoin(h.cfg.Dir, identityFile)
	case err != nil:
		return err
	case !ok || id.New:
		return fmt.Errorf("%w: %s never belonged to a cluster", errConfig, h.cfg.Dir)
	case id.Node != h.cfg.NodeID:
		return wrongOwnerError(h.cfg.Dir, id.Node, h.cfg.NodeID)
	}
	h.identity = id
	return nil
}

// recordEvicted adds the evicted replicas to the NODE file. If that file is corrupt, rewriteCorruptIdentity writes it
// later.
func (h *Host) recordEvicted(all []*recovery) error {
	next := h.identity
	next.GivenUp = slices.Clone(next.GivenUp)
	for _, r := range all {
		next.GivenUp = append(next.GivenUp, r.others...)
	}
	slices.Sort(next.GivenUp)
	next.GivenUp = slices.Compact(next.GivenUp)
	same := len(next.GivenUp) == len(h.identity.GivenUp)
	h.identity = next
	if same || next.Lost {
		return nil
	}
	return next.write()
}

// rewriteCorruptIdentity replaces the NODE file if it was corrupt, and removes the markers that the healthy replicas
// got because of it.
func (h *Host) rewriteCorruptIdentity(all []*recovery) error {
	if !h.identity.Lost {
		return nil
	}
	for _, r := range all {
		if !r.marked {
			continue
		}
		dir := h.groupConfig(r.Group).Dir
		if err := h.cfg.FS.Remove(h.cfg.FS.PathJoin(dir, damageFile)); err != nil {
			return fmt.Errorf("group %d: remove its corruption marker: %w", r.Group, err)
		}
		if err := storage.SyncDir(h.cfg.FS, dir); err != nil {
			return err
		}
	}
	next := h.identity
	next.Lost = false
	if next.Cluster == "" {
		v := h.cfg.readIdentityHints()
		next.Cluster = v.cluster // if this is empty too, the node learns it when it leads
	}
	if _, ok, err := readIdentity(h.cfg.FS, h.cfg.Dir); err != nil || !ok {
		aside, err := nodeFileQuarantineDir(h.cfg.FS, h.cfg.Dir, next.path)
		if err == nil {
			err = quarantineNodeFile(h.cfg.FS, h.cfg.Dir, next.path, aside)
		}
		if err != nil {
			return err
		}
	}
	return next.write()
}

// recovery is a replica that is about to become the only voter of its group.
type recovery struct {
	Recovered

	replica *replica
	marked  bool     // it has a DAMAGED marker because of the NODE file
	others  []string // the server IDs of the replicas to evict
	// minTerm is the lowest term that the new configuration may have.
	minTerm uint64
}

// openRecovery opens and checks a replica, and changes nothing that a start would not.
func (h *Host) openRecovery(id uint32) (*recovery, error) {
	g := h.closedGroup(id)
	d, err := readDamageMarker(g.cfg.FS, id, g.cfg.Dir)
	if err == nil && d != nil && (!h.identity.Lost || !d.isOfNodeFile(h.cfg.FS)) {
		err = d.err()
	}
	if err != nil {
		return nil, err
	}
	rep, err := g.openReplica("")
	if err != nil {
		return nil, err
	}
	r := &recovery{replica: rep, marked: d != nil, Recovered: Recovered{Group: id, Server: string(rep.server)}}
	err = g.verifyReplica(rep)
	if err == nil {
		err = r.readConfiguration()
	}
	if err != nil {
		return nil, errors.Join(err, rep.close())
	}
	return r, nil
}

// readConfiguration finds the replica's latest configuration, as Raft does at its start, and fills in the result. It
// fails if the replica is not a member.
func (r *recovery) readConfiguration() error {
	snap := r.replica.store.Pointer().Snapshot
	var conf raft.Configuration
	if len(snap.Conf) > 0 {
		conf = raft.DecodeConfiguration(snap.Conf)
	}
	log := r.replica.log
	r.LastIndex, r.LastTerm = snap.Index, snap.Term
	if last := log.LastIndex(); last > snap.Index {
		r.LastIndex, r.LastTerm = last, log.LastTerm()
	}
	for index := max(snap.Index+1, log.FirstIndex()); index <= r.LastIndex; index++ {
		var l raft.Log
		if err := r.replica.logStore.GetLog(index, &l); err != nil {
			return fmt.Errorf("entry %d: %w", index, err)
		}
		if l.Type == raft.LogConfiguration {
			conf = raft.DecodeConfiguration(l.Data)
		}
	}
	member := false
	for _, s := range conf.Servers {
		if string(s.ID) == r.Server {
			member = true
		} else {
			r.others = append(r.others, string(s.ID))
		}
		if s.Suffrage == raft.Voter {
			r.Before = append(r.Before, string(s.ID))
		}
	}
	if !member {
		return fmt.Errorf("%w: this replica, %s, %w; the voters are %v", errConfig, r.Server, errNotMember, r.Before)
	}
	r.Changed = len(conf.Servers) != 1
	return nil
}

// writeConfiguration appends the new configuration. A crash before the append leaves only a higher term behind.
func (r *recovery) writeConfiguration() error {
	if !r.Changed {
		return nil
	}
	log := r.replica.log
	current, _, _ := log.Vote()
	term := max(current+1, r.LastTerm+1, r.minTerm)
	if err := log.SetTerm(term); err != nil {
		return fmt.Errorf("%w: group %d: %w", record.ErrUnknownOutcome, r.Group, err)
	}
	only := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(r.Server), Address: r.replica.server}
	return r.replica.logStore.StoreLog(&raft.Log{
		Index: r.LastIndex + 1, Term: term, Type: raft.LogConfiguration,
		Data: raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{only}}),
	})
}
