package scenarios_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/rowkind"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func signalValue(name string) string { return name + strings.Repeat(".", 100) }

func (n *node) wantSignals(seq uint64, want []string) {
	n.T.Helper()
	var got []string
	for _, signal := range n.jobCall("INFO", m{"seq": seq}).Signals {
		got = append(got, signal.Name)
		if string(signal.Value) != signalValue(signal.Name) {
			n.T.Errorf("the signal %s has the value %q", signal.Name, signal.Value)
		}
	}
	if !slices.Equal(got, want) {
		n.T.Fatalf("the signals are %v, want %v", got, want)
	}
}

// The allocated bytes count the work of the whole node. They belong to the process, so this test runs alone.
func TestTheCostOfASignalDoesNotGrow(t *testing.T) { //nolint:paralleltest // see above
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		n.PublishJob("s.trip")
		job := n.wantWorkflows(1)[0]
		var costs []uint64
		for i := range 1000 {
			var before, after runtime.MemStats
			name := fmt.Sprint("s", i)
			runtime.ReadMemStats(&before)
			n.Reply(n.sendSignal(1, name, signalValue(name)))
			n.wantEvents(job, awaiting(`{"name":"w","signals":["`+name+`"]}`), "w signal "+signalValue(name))
			runtime.ReadMemStats(&after)
			costs = append(costs, after.TotalAlloc-before.TotalAlloc)
		}
		median := func(costs []uint64) uint64 { return slices.Sorted(slices.Values(costs))[len(costs)/2] }
		early, late := median(costs[50:100]), median(costs[950:])
		t.Logf("a signal and its wait allocate %d bytes at first, and %d at the end", early, late)
		if late > early*3/2 {
			t.Error("the cost has grown")
		}
	})
}

func TestManySignalsOutlastAnUpgradeARedriveAndARestart(t *testing.T) {
	t.Parallel()
	for _, count := range []int{60, 400} { // they are deleted in different ways
		var level atomic.Int64
		level.Store(16)
		withHistory(t, Config{FeatureLevel: func() int { return int(level.Load()) }}, nil, func(t *testing.T, n *node) {
			n.PublishJob("s.trip")
			var names []string
			for i := range count {
				if i == count/2 {
					n.wantListedSignals(names)
					level.Store(17)
				}
				names = append(names, fmt.Sprint("s", i))
				n.Reply(n.sendSignal(1, names[i], signalValue(names[i])))
			}
			pass(time.Second)
			n.FailOver()
			for _, name := range []string{names[0], names[count-1]} {
				reply := must[jsapi.JobSignalResponse](n, "JOB.SIGNAL.S", m{"seq": 1, "name": name})
				if !reply.Duplicate || len(reply.Signals) != 1 || string(reply.Signals[0].Value) != signalValue(name) {
					t.Errorf("the repeat of %s got %+v", name, reply)
				}
			}
			n.wantSignals(1, names)
			n.confirm(n.wantWorkflows(1)[0], "+TERM", "")
			n.wantRedrive(m{}, 1, jsapi.RedriveSkips{})
			n.wantSignals(2, names)

			n.confirm(n.wantWorkflows(2)[0], `+RESTART {"signals":["s0","s50","s50","unknown"]}`, "")
			n.Reply(n.sendSignal(2, "s0", signalValue("s0")))
			n.wantSignals(2, slices.Concat(names[1:50], names[51:], names[:1]))
			n.confirm(n.wantWorkflows(2)[0], "+ACK", "")
			n.wantJobRows(1)
		})
	}
}

// wantListedSignals requires that the job 1 has its signals where a node of feature level 16 reads them.
func (n *node) wantListedSignals(names []string) {
	n.T.Helper()
	var list []byte
	from := binary.BigEndian.AppendUint64([]byte{0, 0, 0, 0, rowkind.StepSignals}, 1)
	_, err := n.Group.Store.JobRows(1, from, append(slices.Clip(from), 255), 1<<20, func(_, part []byte) bool {
		list = append(list, part...)
		return true
	})
	if missing := func(name string) bool { return !bytes.Contains(list, []byte(signalValue(name))) }; err != nil ||
		slices.ContainsFunc(names, missing) {
		n.T.Fatalf("the list of %d bytes lacks a signal (%v)", len(list), err)
	}
}
