package scenarios_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestClientsCannotTellThatAStreamIsUnloaded runs the same calls with and without unloading, and compares all replies.
func TestClientsCannotTellThatAStreamIsUnloaded(t *testing.T) {
	t.Parallel()
	for i, settings := range []m{
		{"retention": "workqueue"},
		{"retention": "interest"},
		{"max_msgs_per_subject": 3, "duplicate_window": 10 * time.Second},
		{"max_age": 20 * time.Second, "allow_msg_ttl": true},
	} {
		for seed := range uint64(6) {
			t.Run(fmt.Sprint(i, "-", seed), func(t *testing.T) {
				t.Parallel()
				want, _ := runScript(t, settings, seed, func(*node) {})
				got, unloads := runScript(t, settings, seed, func(n *node) { n.unloadS() })
				for _, inbox := range slices.Sorted(maps.Keys(want)) {
					if got[inbox] != want[inbox] {
						t.Fatalf("%s with unloading:\n%s\nwithout:\n%s", inbox, got[inbox], want[inbox])
					}
				}
				if unloads < 10 {
					t.Errorf("only %d unloads", unloads)
				}
			})
		}
	}
}

// runScript calls between after each step, and returns the replies by step.
func runScript(t *testing.T, settings m, seed uint64, between func(*node)) (replies map[string]string, unloads uint64) {
	t.Helper()
	replies = make(map[string]string)
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateStream(settings)
		s := script{n: n, rng: rand.New(rand.NewPCG(seed, 1))}
		inboxes := make([]string, 300)
		for i := range inboxes {
			inboxes[i] = s.step()
			pass(time.Duration(1+s.rng.IntN(500)) * time.Millisecond)
			between(n)
		}
		// When a removal moves the ack floor, its time is that of the consumer's next look at the stream.
		floorTime := regexp.MustCompile(`("ack_floor":\{[^}]*),"last_active":"[^"]*"`)
		for i, inbox := range inboxes {
			replies[fmt.Sprintf("step %03d", i)] = floorTime.ReplaceAllString(fmt.Sprintf("%+v", n.Hub.Leaf.To(inbox)), "$1")
		}
		unloads = n.Server.Stats().Unloads
	})
	return replies, unloads
}

type script struct {
	n   *node
	rng *rand.Rand
}

func (s script) pick(from ...string) string { return from[s.rng.IntN(len(from))] }

// step sends one request and returns its inbox.
func (s script) step() string {
	name, token := s.pick("A", "B"), s.pick("a", "b", "c")
	api := func(verb, body string) string { return s.n.Send("$JS.API."+verb, "", body) }
	switch p := s.rng.IntN(100); {
	case p < 35:
		return s.n.Publish("s."+token, s.pick("", header("Nats-Msg-Id", token), header("Nats-TTL", "5s")), "x")
	case p < 55:
		return s.work(name)
	case p < 65:
		return api("CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,`+
			`"ack_policy":"explicit","ack_wait":1000000000,"max_deliver":2,"filter_subject":"s.%s"}}`, name, token))
	case p < 67:
		return api("CONSUMER.DELETE.S."+name, "")
	case p < 70:
		return api("STREAM.PURGE.S", s.pick("", `{"keep":2}`, `{"filter":"s.`+token+`"}`))
	case p < 74:
		return api("STREAM.MSG.DELETE.S", fmt.Sprintf(`{"seq":%d}`, s.n.StreamState().FirstSeq+s.rng.Uint64N(3)))
	case p < 90:
		return api("CONSUMER.INFO.S."+name, "")
	default:
		return api("STREAM.INFO.S", "")
	}
}

// work fetches messages and replies to them.
func (s script) work(name string) string {
	inbox := s.n.Pull(name, `{"batch":5,"no_wait":true}`)
	for _, d := range s.n.Deliveries(inbox) {
		s.n.Ack(d.Reply, s.pick(append(strings.Fields("-NAK +TERM +WPI"), slices.Repeat([]string{"+ACK"}, 9)...)...))
	}
	return inbox
}
