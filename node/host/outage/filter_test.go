package outage

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestAnOutageTakesFewLines(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		inner, logs := observer.New(zap.InfoLevel)
		f := NewFilter(zap.New(inner), strings.NewReplacer("10.0.0.2:7223", "n2").Replace)
		var connected atomic.Bool
		go f.Run(t.Context(), func(node string) bool { return node == "n2" && connected.Load() })
		log := f.Logger().Named("raft").With(zap.Int("group", 1))
		fail := func(d time.Duration) {
			for port := range int(d / time.Second) {
				<-time.After(time.Second)
				err := zap.Error(fmt.Errorf("dial from port %d: refused", port))
				log.Error("heartbeat", zap.String(field, "n2"), err)
				log.Error("replicate", zap.String(field, "n2"), err)
			}
		}
		want := func(when string, lines ...string) {
			t.Helper()
			synctest.Wait()
			var got []string
			for _, e := range logs.TakeAll() {
				line, fields := e.Level.String()+" "+e.Message, e.ContextMap()
				if fields["failures"] != nil {
					line += fmt.Sprint(" ", fields["failures"], " in ", fields["failing_for"])
				}
				got = append(got, line)
			}
			if diff := cmp.Diff(lines, got); diff != "" {
				t.Errorf("%s: %s", when, diff)
			}
		}

		fail(40 * time.Second)
		want("at first", "error heartbeat")

		for range 2 {
			log.Error("disk", zap.Error(errors.New("I/O error")))
			log.Error("new cause", zap.String(field, "n2"), zap.Error(errors.New("another cluster")))
			log.Warn("other node", zap.String(field, "n3"))
			log.Error("gossip", zap.String(field, "10.0.0.2:7223"))
		}
		want("other errors", "error disk", "error new cause", "warn other node", "error gossip", "error disk")

		connected.Store(true) // which does not count while requests fail
		fail(11 * time.Minute)
		want("a long outage", "error heartbeat 683 in 5m39s", "error heartbeat 1283 in 10m39s")

		connected.Store(false)
		<-time.After(time.Hour)
		want("nothing is sent to the node")

		connected.Store(true)
		<-time.After(time.Minute)
		want("it is back", "info a node is reachable again 1404 in 11m39s")

		fail(time.Second)
		want("the next outage", "error heartbeat")
	})
}
