package archiver

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/shipping"
)

var seeds = flag.Int("seeds", 6, "how many histories TestGeneratedHistories runs")

// A history is a seeded series of faults. Its cluster begins on release 0.8.0, and is then upgraded.
type history struct {
	*world
	random *rand.Rand
	// exports counts those that have succeeded.
	exports int
}

// TestGeneratedHistories checks that an export has whatever it claims, and that a healthy archiver means a whole export.
// To repeat one history, give -run GeneratedHistories/^SEED$ and enough -seeds.
func TestGeneratedHistories(t *testing.T) {
	t.Parallel()
	// These have forks or wrong wall clocks beside lost objects, which few histories do.
	rare := []int{44, 132, 185}
	for seed := range max(*seeds, slices.Max(rare)+1) {
		if seed >= *seeds && !slices.Contains(rare, seed) {
			continue
		}
		t.Run(strconv.Itoa(seed), func(t *testing.T) {
			t.Parallel()
			h := &history{random: rand.New(rand.NewPCG(uint64(seed), 0))}
			h.world = startWorld(t, t.TempDir(), shipping.Cut{Cluster: "c"}, worldClock{isWall: true})
			h.play(15, []step{
				{"a wrong wall clock", h.askAnotherNode}, {"a wrong wall clock", h.askAnotherNode}, {"a fork", h.forkChain},
			})
			h.upgrade()
			h.play(25, []step{
				{"a missing object", h.loseObject},
				{"a truncated log", h.truncateLog},
				{"a repaired clock", h.gainOffset},
				{"a move during an outage", h.moveUnseen},
				{"a corrupt object", h.corruptObject},
			})
			if h.exports == 0 {
				t.Error("no export at a moment has succeeded")
			}
		})
	}
}

type step struct {
	name string
	run  func()
}

func pick[T any](h *history, choices ...T) T { return choices[h.random.IntN(len(choices))] }

func (h *history) play(steps int, particular []step) {
	common := []step{
		{"a restart", func() { h.restart(h.Config) }},
		{"a move", func() { h.change(func() { h.cut.Moves += "1" }) }},
		{"an idle period", h.stayIdle},
		{"broken transfers of the storage", h.breakStorage},
		{"broken transfers of a node", h.breakNode},
		{"pruning", h.tend},
	}
	for range steps {
		s := pick(h, slices.Concat(common, particular)...)
		began := h.now
		s.run()
		h.t.Logf("%s, up to entry %d: %s; the clock is %+v", began.Format(chain.TimeLayout), len(h.log), s.name, h.clock)
		h.work(1+h.random.IntN(8), pick(h, time.Second, time.Second, 4*time.Second))
		if h.random.IntN(3) == 0 {
			h.verify()
		}
	}
	h.verify()
}

func (h *history) askAnotherNode() {
	h.askNodeWrongBy(pick(h, 0, time.Hour, time.Hour, -time.Hour, 30*time.Second, -30*time.Second, 365*24*time.Hour))
}

func (h *history) forkChain() {
	fork := h.forkPoint()
	h.askAnotherNode()
	h.work(1+h.random.IntN(5), time.Second)
	h.askAnotherNode()
	fork()
}

// gainOffset repairs a cluster clock that is ahead. Nothing is confirmed in between, so the ledger keeps its meaning.
func (h *history) gainOffset() {
	h.change(func() { h.clock.ahead = pick(h, time.Hour, 24*time.Hour) })
	h.must(h.pass(time.Second))
	h.repairClock()
}

func (h *history) stayIdle() {
	for range 1 + h.random.IntN(4) {
		h.must(h.pass(pick(h, time.Second, 40*time.Second, 70*time.Second)))
	}
}

func (h *history) loseObject() {
	keys := h.keys(pick(h, "log", "log", "base"))
	h.must(h.store.Delete(h.t.Context(), pick(h, keys...)))
	h.verifyMoments()
}

// corruptObject truncates an object, which a second time cannot undo.
func (h *history) corruptObject() {
	key := pick(h, h.keys(pick(h, "log", "log", "base"))...)
	object, err := h.store.Get(h.t.Context(), key)
	h.must(err)
	h.must(os.Truncate(filepath.Join(h.place, key), int64(len(object)/2)))
	h.verifyMoments()
}

func (h *history) truncateLog() {
	for range 3 {
		h.change(func() { h.now = h.now.Add(10 * time.Second) })
		h.appendEntry(1)
	}
	h.change(func() { h.first = uint64(len(h.log)) })
}

// workThroughFaults runs rounds that may fail. arm prepares each, and gets a function that ends it as a deadline does.
func (h *history) workThroughFaults(arm func(expire func())) {
	for range 1 + h.random.IntN(4) {
		h.change(func() { h.now = h.now.Add(3 * time.Second) })
		h.appendEntry(1)
		ctx, cancel := context.WithCancel(h.t.Context())
		arm(cancel)
		_ = h.round(ctx)
		h.background.Wait()
		cancel()
	}
}

func (h *history) breakStorage() {
	errBroken := errors.New("the connection broke")
	h.workThroughFaults(func(expire func()) {
		h.store.fault.Store(new(pick(h,
			func(func() error) error { return errBroken },
			func(send func() error) error { return errors.Join(send(), errBroken) }, // only the reply is lost
			func(func() error) error {
				expire()
				return context.DeadlineExceeded
			},
		)))
	})
	h.store.fault.Store(nil)
}

func (h *history) breakNode() {
	h.workThroughFaults(func(expire func()) {
		healthy, stalls := h.random.IntN(4), h.random.IntN(2) == 0
		stall := sync.OnceFunc(expire)
		h.change(func() {
			h.breakReply = func(out http.ResponseWriter, reply []byte) bool {
				healthy--
				if healthy >= 0 {
					return false
				}
				if stalls {
					stall()
				}
				out.Header().Set("Content-Length", fmt.Sprint(len(reply)))
				_, _ = out.Write(reply[:len(reply)/2])
				return true
			}
		})
	})
	h.change(func() { h.breakReply = nil })
}

// verify gives the archiver its check and the time for new bases. It must then be healthy, and the archive whole.
func (h *history) verify() {
	h.verifyMoments()
	h.check()
	h.bases.retryAt = time.Time{}
	h.work(3, time.Second)
	if code, text := h.health(); code != http.StatusOK || h.obstacle() != nil {
		h.t.Fatalf("the health is %s, and the status %v", text, h.obstacle())
	}
	h.wantWhole()
}

// verifyMoments compares exports with the ledger. An export may fail, but it must not lack what it claims.
func (h *history) verifyMoments() {
	for range 3 {
		moment := pick(h, h.confirmed...).Add(pick(h, 0, time.Millisecond, 700*time.Millisecond))
		index, plan, err := h.replay(moment)
		if err != nil {
			h.t.Logf("no export at %s: %v", moment.Format(chain.TimeLayout), err)
			continue
		}
		h.exports++
		if want := h.confirmedBy(plan.Moment.Add(-time.Nanosecond)); index < want {
			h.t.Fatalf("an export at %v claims %v, and has %d of %d entries", moment, plan.Moment, index, want)
		}
	}
}
