package hub

import "time"

// Unlimited is the value of a quota that the configuration file does not set.
const Unlimited = -1

// AccountQuotas is the jetstream block of an account. A number that the file leaves out is Unlimited; the others
// are as written, zero included.
type AccountQuotas struct {
	// JetStream is Account.JetStream.
	JetStream bool
	// MaxMemory and MaxStore are max_mem and max_file, in bytes.
	MaxMemory, MaxStore int64
	// MemoryMaxStreamBytes and StoreMaxStreamBytes are mem_max_stream_bytes and disk_max_stream_bytes.
	MemoryMaxStreamBytes, StoreMaxStreamBytes int64
	// MaxStreams, MaxConsumers and MaxAckPending are max_streams, max_consumers and max_ack_pending.
	MaxStreams, MaxConsumers, MaxAckPending int
	// MaxBytesRequired is max_bytes_required.
	MaxBytesRequired bool
}

// ServerQuotas are the limits in the server's jetstream block.
type ServerQuotas struct {
	// MaxMemory and MaxStore are max_memory_store and max_file_store in bytes, or Unlimited. Zero allows nothing.
	MaxMemory, MaxStore int64
	// MaxAckPending, MaxRequestBatch and DefaultMaxConsumers are from the limits block; 0 if absent.
	MaxAckPending, MaxRequestBatch, DefaultMaxConsumers int
	// DuplicateWindow is limits.duplicate_window; 0 if absent.
	DuplicateWindow time.Duration
	// MaxBatchesPerStream, MaxBatches, MaxBatchMessages and BatchTimeout are from limits.batch; 0 if absent.
	MaxBatchesPerStream, MaxBatches, MaxBatchMessages int
	BatchTimeout                                      time.Duration
}

// Quotas are the JetStream limits of a configuration file. A value is never modified; a reload replaces it.
type Quotas struct {
	// Server applies to all accounts together.
	Server ServerQuotas
	// Accounts has an entry for each of Hub.Accounts, by name.
	Accounts map[string]AccountQuotas
}

// Quotas returns the limits in force, as of the last successful Reload. It costs one atomic load.
func (h *Hub) Quotas() *Quotas { return h.quotas.Load() }

func (p *plan) quotas() *Quotas {
	o, settings := p.file.opts, p.file.js.Settings
	size := func(parsed int64, names ...string) int64 {
		if !has(settings, names...) {
			return Unlimited
		}
		return max(parsed, Unlimited)
	}
	limits := o.JetStreamLimits
	q := &Quotas{
		Server: ServerQuotas{
			MaxMemory:     size(o.JetStreamMaxMemory, "max_memory_store", "max_mem_store", "max_mem"),
			MaxStore:      size(o.JetStreamMaxStore, "max_file_store", "max_file"),
			MaxAckPending: limits.MaxAckPending, MaxRequestBatch: limits.MaxRequestBatch,
			DefaultMaxConsumers: limits.DefaultMaxConsumers,
			DuplicateWindow:     limits.Duplicates,
			MaxBatchesPerStream: limits.MaxBatchInflightPerStream, MaxBatches: limits.MaxBatchInflightTotal,
			MaxBatchMessages: limits.MaxBatchSize, BatchTimeout: limits.MaxBatchTimeout,
		},
		Accounts: make(map[string]AccountQuotas, len(p.accounts)),
	}
	for _, a := range p.accounts {
		q.Accounts[a.Name] = accountQuotas(a)
	}
	return q
}

// accountQuotas reads a block whose types nats-server has validated. Its own result is not exported.
func accountQuotas(a Account) AccountQuotas {
	number := func(names ...string) int64 {
		_, v, _ := lookup(a.Limits, names...)
		if n, ok := v.(int64); ok {
			return n
		}
		return Unlimited
	}
	_, v, _ := lookup(a.Limits, "max_bytes_required", "max_stream_bytes", "max_bytes")
	required, _ := v.(bool)
	return AccountQuotas{
		JetStream:            a.JetStream,
		MaxMemory:            number("max_memory", "max_mem", "mem", "memory"),
		MaxStore:             number("max_store", "max_file", "max_disk", "store", "disk"),
		MemoryMaxStreamBytes: number("mem_max_stream_bytes", "memory_max_stream_bytes"),
		StoreMaxStreamBytes:  number("disk_max_stream_bytes", "store_max_stream_bytes"),
		MaxStreams:           int(number("max_streams", "streams")),
		MaxConsumers:         int(number("max_consumers", "consumers")),
		MaxAckPending:        int(number("max_ack_pending")),
		MaxBytesRequired:     required,
	}
}
