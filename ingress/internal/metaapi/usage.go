package metaapi

import (
	"bytes"
	"context"
	"hash/maphash"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/api"
	"github.com/holdfast-mq/holdfast/ingress/internal/accounts"
	"github.com/holdfast-mq/holdfast/ingress/internal/request"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Up to manyStreams streams of an account are read one by one. Beyond that, all are read in one scan, whose result is
// cached for usageShare times its duration.
const (
	manyStreams = 128
	usageShare  = 9
)

// accountInfo replies to INFO. Clients send it before they create a key-value bucket, so it reads little per stream. The
// number of streams is exact; their usage may come from the cache.
func (s *Service) accountInfo(ctx context.Context, c *request.Call, ac *api.Call) {
	rows := s.cfg.Dir.Rows(c.Account.Name, func(r *record.StreamRow) bool { return r.Phase == record.StreamLive })
	if err := s.awaitReplicas(ctx, rows); err != nil {
		ac.Error(jsapi.NewError(jsapi.CodeClusterNotAvail))
		return
	}
	info := &jsapi.AccountInfo{Domain: s.cfg.Domain}
	info.Limits = s.cfg.Quota.Limits().Account(c.Account.Name)
	info.API = APIStats(c.Account)
	if s.cfg.PeerAPIStats != nil {
		peers := s.cfg.PeerAPIStats(ctx, c.Account.Name)
		info.API.Total += peers.Total
		info.API.Errors += peers.Errors
	}
	var u usage
	if len(rows) <= manyStreams {
		u = s.usageOfEach(rows)
	} else {
		cached, _ := s.used.LoadOrStore(c.Account.Name, new(usageCache))
		cache, _ := cached.(*usageCache)
		u = cache.get(func() usage { return s.usageOfAll(rows) })
		u.streams = len(rows)
	}
	info.Streams, info.Consumers = u.streams, u.consumers
	info.Memory, info.ReservedMemory = u.memory, u.reservedMemory
	info.Store, info.ReservedStore = u.store, u.reservedStore
	ac.Answer(jsapi.AccountInfoResponse{Response: jsapi.NewResponse(ac.Req.Verb), AccountInfo: info})
}

// usage is what streams use. As in JetStream, bytes count once per replica, and reservations once.
type usage struct {
	streams, consumers            int
	memory, store                 uint64
	reservedMemory, reservedStore uint64
}

func (u *usage) add(f fact, st *record.StreamState) {
	u.streams++
	charged := st.Bytes * uint64(max(f.replicas, 1))
	if f.memory {
		u.memory += charged
		u.reservedMemory += f.reserved
	} else {
		u.store += charged
		u.reservedStore += f.reserved
	}
}

// usageOfEach reads each stream from this node's replicas. It skips streams that are being created or were just deleted.
func (s *Service) usageOfEach(rows []record.StreamRow) usage {
	var u usage
	for i := range rows {
		r := &rows[i]
		store := s.cfg.Read(r.Group)
		b, state, err := store.Stream(r.ID)
		if err != nil {
			continue
		}
		f, err := s.facts.lookup(r.ID, b)
		if err != nil {
			continue
		}
		u.add(f, &state)
		// On an error, Stream would have failed too.
		_ = store.Consumers(r.ID, func(_ record.ConsumerID, b []byte, _ record.ConsumerState) bool {
			if isVisibleConsumer(b) {
				u.consumers++
			}
			return true
		})
	}
	return u
}

// usageOfAll reads all streams of the groups that rows are in, once.
func (s *Service) usageOfAll(rows []record.StreamRow) usage {
	var u usage
	ours, groups := make(map[record.StreamID]bool, len(rows)), make(map[uint32]bool)
	for i := range rows {
		ours[rows[i].ID], groups[rows[i].Group] = true, true
	}
	for group := range groups {
		err := s.cfg.Read(group).All(func(id record.StreamID, b []byte, st *record.StreamState) {
			if !ours[id] {
				return
			}
			if f, err := s.facts.lookup(id, b); err == nil {
				u.add(f, st)
			}
		}, func(id record.StreamID, b []byte) {
			if ours[id] && isVisibleConsumer(b) {
				u.consumers++
			}
		})
		if err != nil {
			s.cfg.Logger.Warn("cannot read an account's usage", zap.Uint32("group", group), zap.Error(err))
		}
	}
	return u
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
		c.until = begun.Add((usageShare + 1) * time.Since(begun))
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
		replicas: uint8(d.Config.Replicas),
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
