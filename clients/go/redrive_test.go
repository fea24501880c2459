package holdfast

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// The shared suite has the cases that a server produces on demand.
func TestRedriveThroughRaces(t *testing.T) {
	const (
		unmoved = `INFO {"seq":7,"state":"dead"}`
		dead    = `INFO {"seq":7,"state":"dead","dead_seq":3}`
		listed  = `LIST {"jobs":[{"seq":7,"dead_seq":3}]}`
		busy    = `REDRIVE {"error":{"err_code":10003,"description":"another redrive of Q is running"}}`
		done    = `REDRIVE {"redriven":1}`
	)
	for name, test := range map[string]struct {
		replies []string // each with the verb of its request; the last one is repeated
		want    error
		text    string
	}{
		"letter is stored late": {replies: []string{unmoved, unmoved, dead, listed, done}},
		"another redrive runs":  {replies: []string{dead, listed, busy, dead, listed, done}},
		"already redriven":      {replies: []string{dead, listed, `REDRIVE {}`, `INFO {"seq":9,"state":"ready"}`}},
		"back with a relative":  {replies: []string{`INFO {"seq":9,"state":"done","redriven_with":2}`}},
		"children cannot continue": {
			replies: []string{dead, listed, `REDRIVE {"skipped":1,"skipped_for":{"children":1}}`},
		},
		"letter is never stored": {
			[]string{unmoved}, ErrRejected, "job 7 of queue Q has not reached the dead-letter stream",
		},
		"letter has expired": {[]string{dead, listed, `REDRIVE {}`, dead}, ErrRejected, "has no dead letter"},
		"unknown reason": {
			[]string{dead, listed, `REDRIVE {"skipped":1,"skipped_for":{"new":1}}`},
			ErrRejected, `not redriven: new; "holdfast queue redrive Q --seq 3"`,
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFake(t, func(t *testing.T, s *fakeServer, client *Client) {
				requests := 0
				s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
					verb, reply, _ := strings.Cut(test.replies[min(requests, len(test.replies)-1)], " ")
					requests++
					wrongBody := verb == "REDRIVE" && string(m.Data) != `{"seq":3,"relatives":true}`
					if !strings.HasSuffix(m.Subject, "."+verb+".Q") || wrongBody {
						t.Errorf("request %d is %s %s, want %s", requests, m.Subject, m.Data, verb)
					}
					return text(reply), nil
				}
				start := time.Now()
				err := numberTask.BySeq(client, 7).Redrive(t.Context())
				equal(t, time.Since(start) < defaultRequestTimeout+time.Second, true)
				if test.want != nil {
					wantError(t, err, test.want, test.text)
					return
				}
				equal(t, err, nil)
				equal(t, requests, len(test.replies))
			})
		})
	}
}

func TestRedriveAsksForRelatives(t *testing.T) {
	withFake(t, func(t *testing.T, s *fakeServer, client *Client) {
		var bodies []string
		s.intercept = func(m *nats.Msg) (*nats.Msg, error) {
			bodies = append(bodies, string(m.Data))
			return text(`{"redriven":1}`), nil
		}
		for _, task := range []string{"order", ""} {
			redriven, _, err := client.Queue("Q").Redrive(t.Context(), task)
			equal(t, err, nil)
			equal(t, redriven, 1)
		}
		equal(t, strings.Join(bodies, " "), `{"relatives":true,"task":"order"} {"relatives":true}`)
	})
}
