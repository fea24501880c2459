package scenarios_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jobqueue"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// changeOp changes the queue behind the back of its index.
type changeOp struct {
	plan.OpBase
	change func(*plan.Stream)
}

func (o *changeOp) Plan(p *plan.Planner) uint64 {
	s, _ := p.Open(1)
	o.change(s)
	return p.OpenEnvelope()
}

func (o *changeOp) Done(*plan.Planner) {}

func (o *changeOp) Fail(bool) {}

// damage commits a change that the index does not follow, as an earlier release may have, and elects a new leader.
func (n *node) damage(change func(*plan.Stream)) {
	n.Engine().Post(func() { n.Engine().Submit(&changeOp{change: change}) })
	wait()
	n.FailOver()
}

// rewriting returns a change of each row of a kind in the first consumer. A nil result deletes the row.
func rewriting(kind byte, rewrite func(value []byte) []byte) func(*plan.Stream) {
	return func(s *plan.Stream) {
		rows := s.JobRows(1)
		for from := []byte{kind}; ; {
			key, value, ok := rows.Seek(from, []byte{kind + 1})
			if !ok {
				return
			}
			value = rewrite(bytes.Clone(value))
			if value == nil {
				rows.Delete(key)
			} else {
				rows.Put(key, value)
			}
			from = slices.Concat(key, []byte{0})
		}
	}
}

func deleting(kind byte) func(*plan.Stream) {
	return rewriting(kind, func([]byte) []byte { return nil })
}

func truncating(kind byte) func(*plan.Stream) {
	return rewriting(kind, func(value []byte) []byte { return value[:len(value)-1] })
}

// miscounting returns a change of one number in the state row.
func miscounting(field int, by int64) func(*plan.Stream) {
	return rewriting(rowState, func(value []byte) []byte {
		rest := fields(value)
		rest.skip(field)
		before := slices.Clone(value[:len(value)-len(rest)])
		changed := binary.AppendUvarint(before, rest.number()+uint64(by))
		return append(changed, rest...)
	})
}

// The places of the counts in the state row.
const entriesField, delayedField, blockedField, redeliveredField = 6, 7, 8, 9

func (n *node) wantFaults(inconsistent, rebuilt int) {
	n.T.Helper()
	open, ended := n.Server.JobIndexFaults()
	if len(open) != inconsistent || len(ended) != rebuilt {
		n.T.Fatalf("the node reports %q and %q, want %d inconsistent indexes and %d rebuilt", open, ended, inconsistent, rebuilt)
	}
}

func (n *node) wantRecountToMatch() {
	n.T.Helper()
	if problems := n.recount().problems; len(problems) > 0 {
		n.T.Fatal(strings.Join(problems, "\n"))
	}
}

func (n *node) createNeighbour() {
	must[jsapi.Response](n, "STREAM.CREATE.N", m{"name": "N", "subjects": []string{"n"}})
}

// storeEveryState stores the jobs 1 to 9, and returns the delivery of the one that runs.
func (n *node) storeEveryState() (running sent) {
	must[jsapi.Response](n, "JOB.CONFIGURE.S", m{"consumer": m{"ack_wait": time.Minute, jsapi.MetaRetryMax: "1h"}})
	deadPair{n}.setTarget("UPDATE", m{"max_bytes": 1})
	n.PublishJob("s.dead")
	n.confirm(n.WantJobs(1)[0], "+TERM no address", "")
	n.PublishJob("s.retried", jsapi.HdrJobKey, "k")
	n.confirm(n.WantJobs(2)[0], "-NAK 0s", "")
	n.replyWith(n.WantJobs(2)[0], "-NAK 10m", "", saving("saved")...)
	n.PublishJob("s.moved", jsapi.HdrJobKey, "k")
	n.jobCall("RUN", m{"seq": 3, "delay": "20m"})
	n.PublishJob("s.blocked", jsapi.HdrJobKey, "k", jsapi.HdrJobPriority, "9")
	n.PublishJob("s.running", jsapi.HdrJobKey, "r")
	running = n.WantJobs(5)[0]
	n.PublishJob("s.behind", jsapi.HdrJobKey, "r")
	n.PublishJob("s.delayed", jsapi.HdrJobDelay, "30m")
	n.PublishJob("s.ready")
	n.PublishJob("s.ready")
	return running
}

func (n *node) jobInfos(last uint64) (all []jsapi.JobInfo) {
	for seq := uint64(1); seq <= last; seq++ {
		info := n.jobCall("INFO", m{"seq": seq})
		info.LeaseEnd, info.Worker = time.Time{}, "" // a new leader changes them
		all = append(all, *info)
	}
	return all
}

func TestInconsistentIndexIsRebuiltWithAllItKnew(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*plan.Stream){
		"a job that is not stored": func(s *plan.Stream) { s.RemoveJob(10) },
		"negative ready jobs":      miscounting(entriesField, -9),
		"too few ready jobs":       miscounting(entriesField, -1),
		"too many delayed jobs":    miscounting(delayedField, 1),
		"too many blocked jobs":    miscounting(blockedField, 1),
		"negative redeliveries":    miscounting(redeliveredField, -2),
		"no entries":               deleting(rowEntry),
		"a short turn row":         truncating(rowTurn),
		"no buckets":               deleting(rowBucket),
		"a short lane row":         truncating(rowLane),
		"a short key row":          truncating(rowKey),
		"a short state row":        truncating(rowState),
		"an unreadable journal":    func(s *plan.Stream) { s.JobRows(1).Put([]byte{0xf0}, []byte{0}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
				running := n.storeEveryState()
				n.PublishJob("s.urgent", jsapi.HdrJobPriority, "9", jsapi.HdrJobTenant, "t", jsapi.HdrJobKey, "u")
				n.createNeighbour()
				want, start := n.jobInfos(7), time.Now()
				n.damage(change)
				engine := n.Engine()

				var ran []uint64
				for range 8 { // a fault may show only now, and an index that cannot be loaded waits for lost leases
					inbox := n.Pull("W", `{"batch":9,"expires":1000000}`)
					pass(time.Second)
					jobs := n.Deliveries(inbox)
					for _, job := range jobs {
						n.confirm(job, "+ACK", "")
					}
					ran = append(ran, n.Seqs(jobs)...)
					n.confirm(running, "+WPI", "")
					n.PublishJob("n")
					pass(10 * time.Second)
				}
				if n.Engine() != engine {
					t.Fatal("the leader has resigned")
				}
				n.wantFaults(0, 1)
				n.wantRecountToMatch()
				slices.Sort(ran)
				if !slices.Equal(ran, []uint64{8, 9, 10}[:max(len(ran), 2)]) || n.StreamState().Msgs != 7 {
					t.Fatalf("the jobs %v have run, and %d are left", ran, n.StreamState().Msgs)
				}
				if got := n.jobInfos(7); !reflect.DeepEqual(got, want) {
					t.Fatalf("the jobs are\n%+v\nwant\n%+v", got, want)
				}
				if got := n.ConsumerInfo("W").Holdfast.Warnings; !strings.Contains(strings.Join(got, "\n"), "has been rebuilt") {
					t.Errorf("the consumer warns %q", got)
				}

				n.confirm(running, "+ACK", "")
				n.confirm(n.WantJobs(6)[0], "+ACK", "")
				for i, seqs := range [][]uint64{{2}, {3, 4}, {7}} {
					pass(time.Until(start.Add(time.Duration(i+1)*10*time.Minute - time.Second)))
					n.WantJobs()
					pass(2 * time.Second)
					for _, seq := range seqs {
						n.confirm(n.WantJobs(seq)[0], "+ACK", "")
					}
				}
				deadPair{n}.setTarget("UPDATE", nil)
				pass(time.Minute)
				n.WantMessages(0, "after all have ended")
				n.wantFaults(0, 0)
			})
		})
	}
}

func TestStoredJobThatNoIndexHasIsFound(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "a")
		n.changeSchedule(everyMinute(nil))
		n.damage(func(s *plan.Stream) {
			s.SetIndexer(nil)
			s.Store("s.a", nil, []byte("x"), "")
		})
		n.wantFaults(0, 2) // the sum of the counts does not show which consumer lacks the job
		n.wantJobsOf("V", 2)
	})
}

func TestJobOfALostLeaseWaitsUntilItsWorkerHasStopped(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{}, func(_ *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		lost := n.WantJobs(1)[0]
		n.damage(deleting(rowLease))
		n.wantFaults(1, 0)
		n.confirm(lost, "+WPI", jsapi.ReplyErrLeaseLost)
		inbox := n.Pull("W", `{"batch":1,"expires":60000000000}`)
		pass(29 * time.Second)
		n.WantNoReply(inbox, "the first worker may still run the job")
		pass(2 * time.Second)
		again := n.Deliveries(inbox)[0]
		n.confirm(lost, "-NAK", jsapi.ReplyErrLeaseLost)
		n.confirm(again, "+ACK", "")
		n.wantFaults(0, 1)
	})
}

func TestLargeIndexIsRebuiltInStepsWhileOthersWork(t *testing.T) {
	t.Parallel()
	inWorld(t, Config{Plan: plan.Config{MaxBytes: 16 << 10}}, func(t *testing.T, n *node) {
		const stored = 5 * jobqueue.IndexStep // so many blocked jobs share rows
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.declareService("V", "other")
		n.createNeighbour()
		n.Burst(stored, func(i int) (string, string) { return "s.a", header(jsapi.HdrJobKey, fmt.Sprint(i%2)) })
		due := n.jobCall("RUN", m{"seq": stored, "delay": "1h"}).Due
		pass(5 * time.Second) // the index's journal ends
		want := *n.ConsumerInfo("W").Holdfast

		n.Term.Hold()
		n.reportFault("W")
		n.wantFaults(1, 0)
		neighbour, other := n.Publish("n", "", "x"), n.Publish("s.other", "", "x")
		stopped, serving := n.Pull("W", `{"batch":1,"expires":60000000000}`), n.Pull("V", `{"batch":1,"expires":60000000000}`)
		for len(n.Deliveries(serving)) == 0 && n.Term.Pending() > 0 {
			n.Term.Commit()
		}
		n.WantAck(neighbour, `{"stream":"N","seq":1}`)
		n.WantAck(other, fmt.Sprintf(`{"stream":"S","seq":%d}`, stored+1))
		if len(n.Deliveries(serving)) != 1 || len(n.Deliveries(stopped)) != 0 || !n.recount().indexes["W"].rebuilding() {
			t.Fatalf("in the first steps, the service got %v and the default consumer %v", n.Deliveries(serving), n.Deliveries(stopped))
		}
		n.FailOver()
		n.wantFaults(0, 1)
		n.wantRecountToMatch()
		got := *n.ConsumerInfo("W").Holdfast
		got.Warnings = nil
		if !reflect.DeepEqual(got, want) || !n.jobCall("INFO", m{"seq": stored}).Due.Equal(due) {
			t.Errorf("the consumer has %+v, want %+v", got, want)
		}
		n.WantJobs(1, 2)
	})
}

func TestLeaderWithACorruptDiskResignsAndRebuildsNothing(t *testing.T) {
	t.Parallel()
	var resigned atomic.Bool
	inWorld(t, Config{Resign: func(uint32) { resigned.Store(true) }}, func(t *testing.T, n *node) {
		n.CreateJobQueue(nil, nil)
		n.CreateConsumer("W", nil)
		n.PublishJob("s.a")
		n.FailOver()
		applied, disk := n.Group.Applied(), n.probeReads()
		disk.Corrupt.Store(true)
		if got := n.Fetch(1); len(got) > 0 || !resigned.Load() || n.Group.Applied() != applied {
			t.Fatalf("delivered %v, resigned: %v, and committed %d entries", got, resigned.Load(), n.Group.Applied()-applied)
		}
		disk.Corrupt.Store(false) // another replica leads
		n.FailOver()
		n.WantJobs(1)
		n.wantFaults(0, 0)
	})
}

func (n *node) reportFault(consumer string) {
	n.WithStream(func(st engineStream) {
		ingresstest.Field[*jobqueue.Queue](st.Stream, "queue").ReportFault(consumer, errors.New("injected fault"))
	})
}

func TestWholeQueueKeepsItsJobsThroughRebuilds(t *testing.T) {
	t.Parallel()
	runTrials(t, 8, func(r *queueTrial) {
		name := r.consumer()
		r.note("proposals wait, and the index of %s is rebuilt", name)
		r.Term.Hold()
		r.held = true
		r.reportFault(name)
	})
}
