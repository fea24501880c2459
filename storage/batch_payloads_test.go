package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Replicas combine, defer and flush entries at different points, and must all store the same rows.
func TestLinkedPacksAreStoredLikeWholeOnes(t *testing.T) {
	t.Parallel()
	const queue, history, jobs, running = 1, 2, 200, 5
	apply := func(seed uint64, encode func([]byte, []pack.Record) []byte) StateHash {
		s := openStore(t, testConfig(vfs.NewMem()))
		content, grouping := newRNG(0), newRNG(seed)
		b := s.NewBatch()
		payloads := map[uint64][]byte{}
		for seq := uint64(1); seq <= jobs; seq++ {
			payloads[seq] = noise(content, 1+content.IntN(400))
			must(t, b.PutMessage(queue, seq, record.AppendMessage(nil, &record.Message{Subject: "s", Payload: payloads[seq]})))
			if seq > running {
				done := seq - running
				b.DeleteMessages(queue, 1, done)
				var w pack.Writer
				w.Number(done)
				w.BeginPayload()
				w.Base64Of(payloads[done][:min(len(payloads[done]), 300)], queue, done)
				w.Text("end")
				records := []pack.Record{w.Record("linked"), w.Record("plain")}
				records[0].Seq, records[1].Seq = 2*done-1, 2*done
				must(t, b.PutMessage(history, 2*done, encode(nil, records)))
			}
			b.SetApplied(seq, 1, record.Fence{}, 1)
			switch n := grouping.IntN(20); {
			case n == 0 || seq == jobs:
				must(t, b.Commit())
				must(t, s.Flush())
			case n < 3:
				must(t, b.Commit())
			case n < 8:
				must(t, b.CommitDeferred())
			}
		}
		return hashOf(t, s)
	}
	want := apply(0, pack.Append)
	for seed := range uint64(5) {
		if got := apply(seed, pack.AppendLinked); got != want {
			t.Errorf("seed %d: the state is %v, want %v", seed, got, want)
		}
	}
}

func TestAnOfferReplacesOneReadOfTheSameLink(t *testing.T) {
	t.Parallel()
	s := openStore(t, testConfig(vfs.NewMem()))
	b := s.NewBatch()
	must(t, b.PutMessage(1, 1, record.AppendMessage(nil, &record.Message{Subject: "s", Payload: []byte("stored")})))
	offered := pack.Target{Stream: 1, Seq: 1, Length: 3}
	s.OfferPayload(offered, []byte("new"))
	for _, read := range []struct {
		target pack.Target
		want   string
	}{{pack.Target{Stream: 1, Seq: 1, Length: 6}, "stored"}, {offered, "new"}, {offered, "stored"}} {
		if got, err := b.payloadOf(read.target); err != nil || string(got) != read.want {
			t.Errorf("the payload of %+v is %q, want %q: %v", read.target, got, read.want, err)
		}
	}
}
