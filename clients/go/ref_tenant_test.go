package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func TestASequenceInATenantReachesNoOtherTenant(t *testing.T) {
	ctx, c := t.Context(), NewTestClient()
	task := NewWorkflow[int, int]("Q", "t")
	seq := must(task.Enqueue(ctx, c.Client, 7, Tenant("bolt"))).Seq
	for _, ref := range []*Ref[int, int]{
		task.BySeqInTenant(c.Client, seq, "acme"),
		task.BySeqInTenant(c.Client, seq, ""),
		NewWorkflow[int, int]("Q", "t", Tenant("acme")).BySeq(c.Client, seq),
	} {
		calls := []error{
			errorOf(ref.Info(ctx)), errorOf(ref.Result(ctx)), errorOf(ref.Send(ctx, "chat", 1)),
			ref.Signal(ctx, "go", 1), ref.RunNow(ctx), ref.Redrive(ctx), ref.Cancel(ctx),
		}
		for _, err := range ref.Follow(ctx, FollowOptions{}) {
			calls = append(calls, err)
		}
		equal(t, len(calls), 8)
		for _, err := range calls {
			wantError(t, err, ErrUnknownJob, "has no job 1 of the tenant")
		}
		equal(t, ref.Erase(ctx), nil)
	}
	wantError(t, task.BySeqInTenant(c.Client, 2, "acme").Cancel(ctx), ErrUnknownJob, "has no job 2 of the tenant")

	own := task.BySeqInTenant(c.Client, seq, "bolt")
	equal(t, must(own.Info(ctx)).Args, 7)
	equal(t, own.Cancel(ctx), nil)
	equal(t, must(task.BySeq(c.Client, seq).Info(ctx)).State, stateCancelled)
}

func TestASharedWaitReachesNoOtherTenant(t *testing.T) {
	const done = `"seq":1000,"tenant":"bolt","state":"done","result":"Nw=="`
	withFake(t, func(t *testing.T, s *fakeServer, client *Client) {
		s.latency = 333 * time.Millisecond
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			var request apiRequest
			switch err := json.Unmarshal(m.Data, &request); {
			case request.Seqs != nil:
				return text(`{"outcomes":[{"for":1000,` + done + `}]}`), err
			case request.Seq == 1000:
				return text("{" + done + "}"), err
			default:
				return text(`{"state":"ready","history":true}`), err
			}
		}
		ctx, cancel := context.WithCancel(t.Context())
		task := NewTask[int, int]("Q", "t")
		var others sync.WaitGroup
		for seq := range uint64(maxUnsharedWaits) {
			others.Go(func() { equal(t, errors.Is(errorOf(task.BySeq(client, seq+1).Result(ctx)), context.Canceled), true) })
		}
		pass(waitLinger)
		equal(t, client.waitsOf("Q").shouldShare(), true)
		wantError(t, errorOf(task.BySeqInTenant(client, 1000, "acme").Result(ctx)), ErrUnknownJob, "acme")
		equal(t, must(task.BySeqInTenant(client, 1000, "bolt").Result(ctx)), 7)
		cancel()
		others.Wait()
	})
}
