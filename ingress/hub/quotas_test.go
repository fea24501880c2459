package hub

import (
	"os"
	"testing"
	"time"
)

func TestQuotasFollowTheFile(t *testing.T) {
	t.Parallel()
	path := write(t, "nats.conf", `
jetstream { max_file: "2G", max_mem: 0, limits { max_ack_pending: 7, duplicate_window: "3s" } }
accounts {
  A { users: [{user: a, password: a}], jetstream { Disk: 1MB, streams: 2, max_consumers: 0, max_bytes_required: true } }
  B { users: [{user: b, password: b}] }
}`)
	h := start(t, Config{ConfigFile: path})
	none := AccountQuotas{
		MaxMemory: Unlimited, MaxStore: Unlimited, MemoryMaxStreamBytes: Unlimited, StoreMaxStreamBytes: Unlimited,
		MaxStreams: Unlimited, MaxConsumers: Unlimited, MaxAckPending: Unlimited,
	}
	check := func(server ServerQuotas, a AccountQuotas) {
		t.Helper()
		if q := h.Quotas(); q.Server != server || q.Accounts["A"] != a || q.Accounts["B"] != none {
			t.Errorf("quotas are %+v, want server %+v and account A %+v", q, server, a)
		}
	}
	a := none
	a.JetStream, a.MaxStore, a.MaxStreams, a.MaxConsumers, a.MaxBytesRequired = true, 1<<20, 2, 0, true
	check(ServerQuotas{MaxStore: 2 << 30, MaxAckPending: 7, DuplicateWindow: 3 * time.Second}, a)

	next := `accounts {
  A { users: [{user: a, password: a}], jetstream { max_streams: 5 } }
  B { users: [{user: b, password: b}] }
}`
	if err := os.WriteFile(path, []byte(next), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := h.Reload(); err != nil {
		t.Fatal(err)
	}
	a = none
	a.JetStream, a.MaxStreams = true, 5
	check(ServerQuotas{MaxMemory: Unlimited, MaxStore: Unlimited}, a)
}
