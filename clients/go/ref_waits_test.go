package holdfast

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

func TestManyWaitsShareRequests(t *testing.T) {
	const done = `"seq":1000,"state":"done","result":"Nw=="`
	for name, answer := range map[string]string{
		"answered": `{"outcomes":[{"for":1000,` + done + `}]}`,
		"rejected": `{"error":{"err_code":10003,"description":"invalid request"}}`,
	} {
		t.Run(name, func(t *testing.T) {
			withFake(t, func(t *testing.T, s *fakeServer, client *Client) {
				s.latency = 333 * time.Millisecond
				s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
					var request apiRequest
					switch err := json.Unmarshal(m.Data, &request); {
					case request.Seqs != nil:
						return text(answer), err
					case request.Seq == 1000:
						return text("{" + done + "}"), err
					default:
						return text(`{"state":"ready"}`), err
					}
				}
				ctx, cancel := context.WithTimeout(t.Context(), 2500*time.Millisecond)
				defer cancel()
				task := NewTask[int, int]("Q", "t")
				var calls sync.WaitGroup
				for seq := range uint64(300) {
					calls.Go(func() {
						_, err := task.BySeq(client, seq+1).Result(ctx)
						if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "last seen ready") {
							t.Errorf("a slow job: %v", err)
						}
					})
					synctest.Wait()
				}
				pass(2 * waitLinger)
				if len(locked(s, &s.requests)) != maxUnsharedWaits+manyRequests+1 {
					t.Errorf("300 waits took %d requests", len(locked(s, &s.requests)))
				}
				if result, err := task.BySeq(client, 1000).Result(ctx); result != 7 || err != nil {
					t.Errorf("the quick job: %d, %v", result, err)
				}
				calls.Wait()
			})
		})
	}
}
