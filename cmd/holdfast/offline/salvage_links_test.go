package offline

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/pack"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

// Job 1 is in the state, job 2 is in the log, job 3 is lost, and job 4 has moved here with its queue.
func TestSalvageFindsThePayloadsOfLinkedRecords(t *testing.T) {
	t.Parallel()
	const queue, history = 3, 4
	dir, out := t.TempDir(), t.TempDir()
	s, stateErr := storage.Open(storage.Config{Dir: filepath.Join(dir, "groups", "1", "state")})
	log, err := seglog.Open(seglog.Config{
		FS: storage.DefaultFS(), Dir: filepath.Join(dir, "groups", "1", "log"), SegmentSize: 64 << 10, SyncPrepare: true,
	})
	if err := errors.Join(stateErr, err); err != nil {
		t.Fatal(err)
	}
	job := &record.Message{Subject: "s", Payload: []byte("abc")}
	state := s.NewBatch()
	state.SetApplied(1, 2, record.Fence{Term: 2, Epoch: 1, Ordinal: 1}, 1)
	b := command.NewBuilder(0)
	b.Store(queue, &command.Item{Seq: 2}, job)
	b.Rows(record.AppendRowChange(nil, record.RowChange{
		Op: record.RowPut, Key: []byte{'M', 0, 0, 0, queue, 0, 0, 0, 0, 0, 0, 0, 4}, Value: record.AppendMessage(nil, job),
	}))
	b.Rows(record.AppendRowChange(nil, record.RowChange{Op: record.RowPut, Key: []byte{'S', 0, 0, 0, queue, 0}, Value: []byte("{}")}))
	b.Delete(&command.Deletes{Ranges: []command.Range{{Stream: queue, First: 1, Last: 4}}})
	for seq := uint64(1); seq <= 4; seq++ {
		var w pack.Writer
		w.BeginPayload()
		w.Base64Of(job.Payload, queue, seq)
		r := w.Record("done.s")
		r.Seq = seq
		b.StorePack(history, seq, pack.AppendLinked(nil, []pack.Record{r}))
	}
	entry := b.Finish(&command.Header{Fence: record.Fence{Term: 2, Epoch: 1, Ordinal: 2}})
	if err := errors.Join(state.PutMessage(queue, 1, record.AppendMessage(nil, job)), state.Commit(), s.Flush(), s.Close(),
		log.Append([]seglog.Entry{{Index: 2, Term: 2, Data: entry}}), log.Close()); err != nil {
		t.Fatal(err)
	}

	try(t, &SalvageCmd{Dir: dir, Out: out})
	report := reported(t, out)
	streams := report.Sources[0].Streams
	_, lines := salvaged(t, streams[len(streams)-1].File)
	var got []string
	for _, line := range lines {
		got = append(got, string(line.Payload))
	}
	if strings.Join(got, ",") != "YWJj,YWJj,,YWJj" || !strings.Contains(fmt.Sprint(report.Problems), "job 3 of stream 3 lacks") {
		t.Errorf("records %q, problems %q", got, report.Problems)
	}
}
