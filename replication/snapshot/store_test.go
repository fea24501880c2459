package snapshot

import (
	"bytes"
	"errors"
	"io"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/hashicorp/raft"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// replica is a Store on a state in memory. It is also that Store's Log.
type replica struct {
	*Store

	t        *testing.T
	fs       vfs.FS
	last     uint64
	logBytes int64
}

func (r *replica) FirstIndex() uint64     { return min(1, r.last) }
func (r *replica) LastIndex() uint64      { return r.last }
func (r *replica) BytesFrom(uint64) int64 { return r.logBytes }

func newReplica(t *testing.T) *replica {
	t.Helper()
	r := &replica{t: t, fs: vfs.NewMem()}
	state, err := storage.Open(storage.Config{FS: r.fs, Dir: "state", MemTableSize: 64 << 10})
	r.must(err)
	r.Store = New(Config{
		State: state, Log: r, Logger: zap.NewNop(), ReadFailed: func(err error) { t.Errorf("read failed: %v", err) },
		KeepFor: time.Minute, MaxLogBytes: 1 << 20, CaughtUp: 4,
	})
	t.Cleanup(func() { r.must(errors.Join(r.Close(), state.Close())) })
	return r
}

func (r *replica) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// applyTo logs and applies the entries up to index.
func (r *replica) applyTo(index uint64) {
	r.t.Helper()
	b := r.cfg.State.NewBatch()
	b.PutMeta(record.MetaRow{Key: "row", Value: bytes.Repeat([]byte{byte(index)}, 300), Version: index})
	b.SetApplied(index, 2, record.Fence{}, 0)
	r.must(b.Commit())
	r.last = index
}

func (r *replica) open() (*raft.SnapshotMeta, *offerReader) {
	r.t.Helper()
	meta, rc, err := r.Open("")
	r.must(err)
	reader, ok := rc.(*offerReader)
	if !ok {
		r.t.Fatalf("opened a %T", rc)
	}
	return meta, reader
}

func (r *replica) readSnapshot() (*raft.SnapshotMeta, []byte) {
	r.t.Helper()
	meta, reader := r.open()
	stream, err := io.ReadAll(reader)
	r.must(errors.Join(err, reader.Close()))
	return meta, stream
}

func (r *replica) create(m *raft.SnapshotMeta) raft.SnapshotSink {
	r.t.Helper()
	k, err := r.Create(m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex, nil)
	r.must(err)
	return k
}

func (r *replica) install(m *raft.SnapshotMeta, stream []byte) error {
	k := r.create(m)
	_, err := k.Write(stream)
	if err == nil {
		err = k.Close()
	}
	if err != nil {
		r.must(k.Cancel())
		return err
	}
	_, rc, err := r.Open(k.ID())
	r.must(err)
	return r.Activate(rc)
}

func (r *replica) wantRetained(from uint64, checkpoints int) {
	r.t.Helper()
	if got := r.RetainFrom(); got != from {
		r.t.Errorf("the log is retained from %d, want %d", got, from)
	}
	r.must(r.RemoveUnused())
	names, err := r.fs.List("state")
	r.must(err)
	if got := strings.Count(strings.Join(names, " "), "out-"); got != checkpoints {
		r.t.Errorf("files are %v, want %d checkpoints", names, checkpoints)
	}
}

func TestCorruptSnapshotIsNotInstalled(t *testing.T) {
	t.Parallel()
	leader, r := newReplica(t), newReplica(t)
	leader.applyTo(40)
	r.applyTo(10)
	meta, stream := leader.readSnapshot()
	flipped := bytes.Clone(stream)
	flipped[len(flipped)/2] ^= 1
	for name, bad := range map[string][]byte{"truncated": stream[:len(stream)-1], "flipped": flipped} {
		if r.install(meta, bad) == nil || r.cfg.State.Applied().Index != 10 || r.cfg.State.NeedsActivate() {
			t.Errorf("%s: installed", name)
		}
	}
	if err := r.install(meta, stream); err != nil || r.cfg.State.Applied().Index != 40 {
		t.Errorf("intact: %v, applied %d", err, r.cfg.State.Applied().Index)
	}
	if _, err := r.Create(0, 1, 1, raft.Configuration{}, 1, nil); err == nil {
		t.Error("created a snapshot of version 0")
	}
	if err := r.Activate(io.NopCloser(bytes.NewReader(nil))); err == nil {
		t.Error("activated a reader that Open did not return")
	}
}

func TestInterruptedTransferResumes(t *testing.T) {
	t.Parallel()
	leader, r := newReplica(t), newReplica(t)
	leader.applyTo(40)
	meta, reader := leader.open()
	id := reader.SnapshotID()
	if held := r.HeldSnapshot(id, meta.Size); held != 0 {
		t.Fatalf("a new replica holds %d bytes", held)
	}
	k := r.create(meta)
	sent, err := io.CopyN(k, reader, meta.Size/2)
	reader.Reached("b/1", sent)
	r.must(errors.Join(err, k.Cancel(), reader.Close()))

	leader.applyTo(50)
	again, stream := leader.readSnapshot()
	held := r.HeldSnapshot(id, meta.Size)
	if again.ID != meta.ID || held == 0 {
		t.Fatalf("resuming %s at %d, want %s after the start", again.ID, held, meta.ID)
	}
	if err := r.install(again, stream[held:]); err != nil || r.cfg.State.Applied().Index != 40 {
		t.Errorf("install: %v, applied %d", err, r.cfg.State.Applied().Index)
	}
}

func TestEndOfRetention(t *testing.T) {
	t.Parallel()
	acked := func(index uint64) []transport.Progress { return []transport.Progress{{Address: "b/1", Match: index}} }
	for name, end := range map[string]func(*replica, *offerReader){
		"caught up": func(r *replica, reader *offerReader) {
			reader.Settled("b/1", true)
			r.TrackFollowers(acked(55))
			r.wantRetained(55, 0)
			if !r.TrackFollowers(acked(56)) {
				r.t.Error("the follower was not released")
			}
		},
		"rejected": func(r *replica, _ *offerReader) {
			_, reader := r.open()
			reader.Settled("b/1", false)
			r.must(reader.Close())
			r.verifying.Wait()
		},
		"stalled": func(r *replica, _ *offerReader) {
			<-time.After(r.cfg.KeepFor + 1)
			r.TrackFollowers(nil)
		},
		"log too large": func(r *replica, _ *offerReader) { r.logBytes = r.cfg.MaxLogBytes + 1 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newReplica(t)
				r.applyTo(40)
				_, reader := r.open()
				reader.Reached("b/1", 100)
				r.must(reader.Close())
				r.applyTo(60)
				r.TrackFollowers(nil)
				r.wantRetained(40, 1)
				end(r, reader)
				r.wantRetained(math.MaxUint64, 0)
			})
		})
	}
}
