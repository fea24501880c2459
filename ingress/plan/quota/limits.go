package quota

import (
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// Limits are the quotas of a node. A nil *Limits has none. A value in use must not be changed.
type Limits struct {
	// Accounts holds the limits of each account by name. An account that is not listed has none.
	Accounts map[string]jsapi.AccountLimits
	// MaxStore and MaxMemory bound the bytes of all file and all memory streams. Negative is unlimited.
	MaxStore, MaxMemory int64
	// MaxAckPending and MaxRequestBatch bound max_ack_pending and max_batch of consumers. 0 is unlimited.
	MaxAckPending, MaxRequestBatch int
	// DefaultMaxConsumers bounds the consumers of a stream if neither it nor its account does. 0 is unlimited.
	DefaultMaxConsumers int
	// MaxDuplicates bounds duplicate_window. 0 is unlimited.
	MaxDuplicates time.Duration
	// Batch bounds atomic and fast batch publishes.
	Batch BatchLimits
}

// BatchLimits are the settings in limits.batch. 0 means JetStream's default.
type BatchLimits struct {
	// MaxPerStream and MaxTotal bound the open batches of each kind, in a stream and on a node.
	MaxPerStream, MaxTotal int
	// MaxMessages bounds the messages of an atomic batch.
	MaxMessages int
	// Timeout is how long a batch stays open without a message.
	Timeout time.Duration
}

// Account returns the limits of an account.
func (l *Limits) Account(name string) jsapi.AccountLimits {
	if l != nil {
		if a, ok := l.Accounts[name]; ok {
			return a
		}
	}
	return jsapi.Unlimited()
}

// BoundsBytes reports whether a byte limit, its own or the server's, applies to an account.
func (l *Limits) BoundsBytes(account string) bool {
	if l == nil {
		return false
	}
	a := l.Account(account)
	return l.MaxStore >= 0 || l.MaxMemory >= 0 || a.MaxStore >= 0 || a.MaxMemory >= 0
}

func (l *Limits) boundsAnyBytes() bool {
	if l == nil {
		return false
	}
	for name := range l.Accounts {
		if l.BoundsBytes(name) {
			return true
		}
	}
	return l.MaxStore >= 0 || l.MaxMemory >= 0
}

// bytes returns the account's and the server's limit for one kind of storage.
func (l *Limits) bytes(account string, k kind) charge {
	a := l.Account(account)
	if k == memory {
		return charge{account: a.MaxMemory, server: l.MaxMemory}
	}
	return charge{account: a.MaxStore, server: l.MaxStore}
}

// StreamEnv returns the limits on a stream's configuration.
func (l *Limits) StreamEnv(account string) *jsapi.StreamEnv {
	if l == nil {
		return &jsapi.StreamEnv{}
	}
	a := l.Account(account)
	return &jsapi.StreamEnv{
		MaxDuplicates: l.MaxDuplicates, MaxBytesRequired: a.MaxBytesRequired,
		MaxStreamBytesFile: a.StoreMaxStreamBytes, MaxStreamBytesMemory: a.MemoryMaxStreamBytes,
	}
}

// ConsumerEnv returns the limits on the configuration of a stream's consumer.
func (l *Limits) ConsumerEnv(account string, stream *jsapi.StreamConfig) *jsapi.ConsumerEnv {
	env := &jsapi.ConsumerEnv{Stream: stream}
	if l != nil {
		env.MaxAckPending, env.MaxRequestBatch = l.MaxAckPending, l.MaxRequestBatch
		env.AccountMaxAckPending = l.Account(account).MaxAckPending
	}
	return env
}

// MaxConsumers returns how many consumers a stream may have; 0 or less is unlimited. As in JetStream, an account's
// max_consumers applies to each of its streams.
func (l *Limits) MaxConsumers(account string, stream *jsapi.StreamConfig) int {
	n := stream.MaxConsumers
	if a := l.Account(account).MaxConsumers; a > 0 && (n <= 0 || a < n) {
		n = a
	}
	if n <= 0 && l != nil {
		n = l.DefaultMaxConsumers
	}
	return n
}

// CheckMaxConsumers rejects a stream whose max_consumers is above its account's.
func (l *Limits) CheckMaxConsumers(account string, stream *jsapi.StreamConfig) *jsapi.Error {
	if n := l.Account(account).MaxConsumers; n > 0 && stream.MaxConsumers > n {
		return jsapi.NewError(jsapi.CodeMaximumConsumersLimit)
	}
	return nil
}
