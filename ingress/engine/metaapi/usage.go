package metaapi

import (
	"bytes"
	"context"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/accounts"
	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/engine/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/plan/quota"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Up to manyStreams streams of an account are read one by one. Beyond that, a group is read in one scan, and the result
// is cached for usageShare times its duration, up to usageMaxAge.
const (
	manyStreams = 128
	usageShare  = 9
	usageMaxAge = 5 * time.Second
)

// accountInfo replies to INFO. Clients send it before they create a key-value bucket, so it reads little per stream. The
// number of streams is exact; their usage may come from the cache.
func (s *Service) accountInfo(ctx context.Context, c *request.Call, ac *api.Call) {
	rows := s.cfg.Dir.Rows(c.Account.Name, func(r *record.StreamRow) bool { return r.Phase == record.StreamLive })
	if !s.placed() && s.awaitReplicas(ctx, rows) != nil {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	info := &jsapi.AccountInfo{Domain: s.cfg.Domain}
	info.Limits = s.cfg.Quota.Limits().Account(c.Account.Name)
	info.API = APIStats(c.Account)
	peers := s.cfg.PeerAPIStats(ctx, c.Account.Name)
	info.API.Total += peers.Total
	info.API.Errors += peers.Errors
	var u usage
	if len(rows) <= manyStreams {
		u = s.usageOf(ctx, rows)
	} else {
		cached, _ := s.used.LoadOrStore(c.Account.Name, new(usageCache))
		cache, _ := cached.(*usageCache)
		u = cache.get(func() usage { return s.usageOf(ctx, rows) })
	}
	info.Streams, info.Consumers = len(rows), u.Consumers
	info.Memory, info.ReservedMemory = u.Memory, u.ReservedMemory
	info.Store, info.ReservedStore = u.Store, u.ReservedStore
	ac.Answer(jsapi.AccountInfoResponse{Response: jsapi.NewResponse(ac.Req.Verb), AccountInfo: info})
}

// usage is what streams use. As in JetStream, bytes count once per replica, and reservations once.
type usage struct {
	Streams, Consumers            int
	Memory, Store                 uint64
	ReservedMemory, ReservedStore uint64
}

func (u *usage) add(store plan.Store, id record.StreamID, f fact, size uint64) {
	u.Streams++
	if f.hasSaved {
		size += quota.SavedBytes(store, id)
	}
	charged := size * uint64(max(f.replicas, 1))
	if f.memory {
		u.Memory += charged
		u.ReservedMemory += f.reserved
	} else {
		u.Store += charged
		u.ReservedStore += f.reserved
	}
}

func (u *usage) merge(o usage) {
	u.Streams, u.Consumers = u.Streams+o.Streams, u.Consumers+o.Consumers
	u.Memory, u.ReservedMemory = u.Memory+o.Memory, u.ReservedMemory+o.ReservedMemory
	u.Store, u.ReservedStore = u.Store+o.Store, u.ReservedStore+o.ReservedStore
}

// usageOf returns what some streams use. It leaves out a group that cannot be read, so that one group does not block the
// clients of all.
func (s *Service) usageOf(ctx context.Context, rows []record.StreamRow) usage {
	u, err := s.sumUsage(ctx, rows)
	if err == nil && u.Streams < len(rows) && s.relocate(rows) {
		u, err = s.sumUsage(ctx, rows)
	}
	if err != nil {
		s.cfg.Logger.Warn("cannot read all of an account's usage; account info shows less", zap.Error(err))
	}
	return u
}

func (s *Service) sumUsage(ctx context.Context, rows []record.StreamRow) (u usage, err error) {
	if s.placed() {
		ctx, cancel := context.WithTimeout(ctx, electionWait)
		defer cancel()
		err = s.askEach(ctx, queryUsage, byGroup(rows), func(r *queryReply) { u.merge(r.Usage) })
		return u, err
	}
	for group, ids := range byGroup(rows) {
		part, failed := s.usageIn(group, ids)
		if u.merge(part); failed != nil {
			err = fmt.Errorf("group %d: %w", group, failed)
		}
	}
	return u, err
}

// usageIn reads streams from this node's replica of a group. It skips those that were just deleted.
func (s *Service) usageIn(group uint32, ids []record.StreamID) (u usage, err error) {
	store := s.cfg.Read(group)
	if store == nil {
		return u, errNotHeld
	}
	if len(ids) > manyStreams {
		return s.scanUsage(store, ids)
	}
	for _, id := range ids {
		stored, err := store.Stream(id)
		if err != nil {
			continue
		}
		f, err := s.facts.lookup(id, stored.Description)
		if err != nil {
			continue
		}
		u.add(store, id, f, stored.State.Bytes)
		// On an error, Stream would have failed too.
		_ = store.Consumers(id, func(found record.StoredConsumer) bool {
			if isVisibleConsumer(found.Description) {
				u.Consumers++
			}
			return true
		})
	}
	return u, nil
}

// scanUsage is usageIn that reads all streams of the store, once.
func (s *Service) scanUsage(store plan.Store, ids []record.StreamID) (u usage, err error) {
	ours := make(map[record.StreamID]bool, len(ids))
	for _, id := range ids {
		ours[id] = true
	}
	err = store.Streams(func(row record.StoredStream) bool {
		if !ours[row.ID] {
			return true
		}
		if f, err := s.facts.lookup(row.ID, row.Description); err == nil {
			u.add(store, row.ID, f, row.State.Bytes)
		}
		return true
	})
	if err != nil {
		return u, err
	}
	err = store.AllConsumers(func(row record.StoredConsumer) bool {
		if ours[row.Stream] && isVisibleConsumer(row.Description) {
			u.Consumers++
		}
		return true
	})
	return u, err
}

// usageCache keeps a usage for a time proportional to its cost. It is safe for concurrent use.
type usageCache struct {
	mu    sync.Mutex
	last  usage
	until time.Time
}

func (c *usageCache) get(find func() usage) usage {
	c.mu.Lock()
	defer c.mu.Unlock()
	if begun := time.Now(); begun.After(c.until) {
		c.last = find()
		c.until = time.Now().Add(min(usageShare*time.Since(begun), usageMaxAge))
	}
	return c.last
}

// isVisibleConsumer reports whether a consumer is counted. It decodes only descriptions that contain "direct".
func isVisibleConsumer(description []byte) bool {
	if !bytes.Contains(description, []byte(`"direct"`)) {
		return true
	}
	d, err := plan.ParseConsumerDescription(description)
	return err == nil && !d.Config.Direct
}

// facts caches the fields of each stream's description that the usage of an account needs.
type facts struct {
	seed maphash.Seed

	mu    sync.Mutex
	known map[record.StreamID]fact
}

// maxFacts bounds the streams that are remembered: 40 bytes each.
const maxFacts = 1 << 17

type fact struct {
	sum      uint64 // of the description
	reserved uint64 // bytes
	memory   bool   // it is kept in memory
	hasSaved bool
	replicas uint8
}

func newFacts() *facts {
	return &facts{seed: maphash.MakeSeed(), known: make(map[record.StreamID]fact)}
}

// lookup returns the cached fields of a stream's description.
func (f *facts) lookup(id record.StreamID, description []byte) (fact, error) {
	sum := maphash.Bytes(f.seed, description)
	f.mu.Lock()
	have, ok := f.known[id]
	f.mu.Unlock()
	if ok && have.sum == sum {
		return have, nil
	}
	d, err := plan.ParseStreamDescription(description)
	if err != nil {
		return fact{}, err
	}
	out := fact{
		sum: sum, reserved: uint64(max(d.Config.MaxBytes, 0)), memory: d.Config.Storage == jsapi.MemoryStorage,
		replicas: uint8(d.Config.Replicas), hasSaved: quota.HasSaved(d.Config),
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.known) >= maxFacts {
		clear(f.known) // this drops deleted streams; the others are parsed again
	}
	f.known[id] = out
	return out, nil
}

// APIStats counts the API requests of an account that this node has answered. The account may be nil.
func APIStats(a *accounts.Account) jsapi.APIStats {
	stats := jsapi.APIStats{Level: api.Level}
	if a != nil {
		n := a.Counts()
		stats.Total, stats.Errors = n.Requests, n.Errors
	}
	return stats
}
