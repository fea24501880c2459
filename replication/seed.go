package replication

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// SeedGroup is the state that one group of a new cluster starts with.
type SeedGroup struct {
	// Index, Term and Time are the position and the cluster time of the state's source. The new group continues after them.
	Index, Term uint64
	Time        int64
	// Rows passes the rows to put: for the metadata group its keys and values, otherwise those of storage.Store.ExportRows.
	Rows func(put func(key, value []byte) error) error
}

// Seed creates the data directory of a new cluster whose groups hold the given rows, the metadata group first, and
// returns the cluster's ID. The node cfg.NodeID is the only voter. Each log starts behind a snapshot, so every replica
// that joins later is sent the state.
//
// The directory must hold no node; the caller locks it, and empties it again after an error or a crash. Seed uses the same
// fields of cfg as Recover.
func Seed(ctx context.Context, cfg Config, featureLevel int, groups []SeedGroup) (string, error) {
	cfg.Fatal = func(error) {} // failures come back as errors, too
	cfg.Groups = len(groups) - 1
	if err := cfg.defaults(); err != nil {
		return "", err
	}
	if err := cfg.validate(); err != nil {
		return "", err
	}
	who, err := openIdentity(&cfg)
	if err != nil {
		return "", err
	}
	if !who.New {
		return "", fmt.Errorf("%w: %s already holds a node", errConfig, cfg.Dir)
	}
	var id [16]byte
	_, _ = rand.Read(id[:]) // never fails
	cluster := ClusterRow{ID: hex.EncodeToString(id[:]), Feature: featureLevel, Groups: cfg.Groups}
	h := &Host{cfg: cfg, log: cfg.Logger, ids: newIDSource(), identity: who}
	for number, seed := range groups {
		if err := h.seedGroup(ctx, uint32(number), seed, cluster); err != nil {
			return "", fmt.Errorf("group %d: %w", number, err)
		}
	}
	who.New, who.Groups, who.Cluster = false, cfg.Groups, cluster.ID
	return cluster.ID, who.write()
}

func (h *Host) seedGroup(ctx context.Context, id uint32, seed SeedGroup, cluster ClusterRow) error {
	g := &Group{
		id: id, cfg: h.groupConfig(id), host: h, log: h.log, ids: h.ids, fatal: h.cfg.Fatal,
		harmed: make(chan struct{}, 1), recreats: make(chan string, 1),
	}
	rep, err := g.openReplica(g.cfg.Incarnation)
	if err != nil {
		return err
	}
	// Beyond entry 1 of term 1, which is every bootstrap's: a joining replica's log must not appear to match this one.
	index, term := max(seed.Index, 1)+1, max(seed.Term, 1)+1
	batch := rep.store.NewBatch()
	if id == Metadata {
		err = seedMetadata(batch, index, seed, cluster)
	} else {
		err = rep.store.ImportRows(ctx, seed.Rows)
	}
	if err == nil {
		batch.SetApplied(index, term, record.Fence{}, seed.Time)
		err = rep.startAsOnlyVoter(batch, index, term)
	}
	return errors.Join(err, rep.close())
}

func seedMetadata(batch *storage.Batch, version uint64, seed SeedGroup, cluster ClusterRow) error {
	put := func(key, value []byte) error {
		batch.PutMeta(record.MetaRow{Key: string(key), Value: value, Version: version})
		return nil
	}
	value, err := json.Marshal(cluster)
	if err != nil {
		return err
	}
	return errors.Join(seed.Rows(put), put([]byte(ClusterKey), value))
}

// startAsOnlyVoter writes the first configuration to an empty log, commits the batch, and publishes it as a snapshot.
func (r *replica) startAsOnlyVoter(batch *storage.Batch, index, term uint64) error {
	only := raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(r.server), Address: r.server}
	conf := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{only}})
	if err := r.log.SetTerm(term); err != nil {
		return err
	}
	if err := r.logs.StoreLog(&raft.Log{Index: index, Term: term, Type: raft.LogConfiguration, Data: conf}); err != nil {
		return err
	}
	batch.SetConf(index, conf)
	if err := batch.Commit(); err != nil {
		return err
	}
	return r.store.PublishLocal(storage.SnapshotMeta{Index: index, Term: term, ConfIndex: index, Conf: conf})
}
