package scenarios_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

var fourKB = strings.Repeat("p", 4000)

// storeJobs publishes jobs of 4 kB to S, each with its sequence as its ID.
func (n *node) storeJobs(count int) {
	n.T.Helper()
	last := n.StreamState().LastSeq
	for i := range uint64(count) {
		seq := last + i + 1
		n.WantAck(n.Publish("s.a", header(jsapi.HdrJobID, fmt.Sprint(seq)), fourKB), fmt.Sprintf(`{"stream":"S","seq":%d}`, seq))
	}
}

// drain acknowledges this many jobs of S with a result.
func (n *node) drain(count int, result string) {
	n.T.Helper()
	for _, job := range n.Fetch(count) {
		n.confirm(job, "+ACK "+result, "")
	}
}

func (n *node) historyInfo() *jsapi.StreamInfo {
	n.T.Helper()
	return must[jsapi.StreamInfoResponse](n, "STREAM.INFO.H", nil).StreamInfo
}

// wantEvicted checks that the counter and the info of H say that it has given way.
func (n *node) wantEvicted(cause string) {
	n.T.Helper()
	count, notes := n.Server.JobRecordsEvicted(), n.historyInfo().Holdfast
	if want := fmt.Sprintf("%s is running out (%d so far", cause, count); count == 0 || !strings.Contains(fmt.Sprint(notes), want) {
		n.T.Errorf("the notes are %+v, want %q", notes, want)
	}
}

// wantRetainedID checks that a job of storeJobs has lost its record, and has kept its ID.
func (n *node) wantRetainedID(seq uint64) {
	n.T.Helper()
	n.wantID(fmt.Sprint(seq), seq, true)
	n.WantError(n.sendJobCall("INFO", fmt.Sprintf(`{"id":"%d"}`, seq)), jsapi.CodeNoMessageFound, "is done, and the history has removed")
}

// carryWithoutID passes a job of 4 kB without an ID through S.
func (n *node) carryWithoutID() {
	n.T.Helper()
	seq := n.StreamState().LastSeq + 1
	n.WantAck(n.Publish("s.a", "", fourKB), fmt.Sprintf(`{"stream":"S","seq":%d}`, seq))
	n.drain(1, "ok")
}

func TestRecordsWithAnIDStayWhileAnOlderNodeMayLead(t *testing.T) {
	t.Parallel()
	var level atomic.Int64
	level.Store(16)
	cfg := Config{Quotas: maxFile(400_000), FeatureLevel: func() int { return int(level.Load()) }}
	withHistory(t, cfg, nil, func(t *testing.T, n *node) {
		n.storeJobs(10)
		n.drain(10, "ok")
		for range 200 { // twice the quota, and no publish is rejected
			n.carryWithoutID()
		}
		if info := n.jobCall("INFO", m{"seq": 1}); string(info.Data) != fourKB {
			t.Fatalf("the oldest record is %+v", info)
		}
		level.Store(17)
		for range 20 {
			n.carryWithoutID()
		}
		n.wantRetainedID(1)
	})
}

func TestIDsOutlastAFullQuotaAndPublishesContinue(t *testing.T) {
	t.Parallel()
	const count = 300
	withHistory(t, Config{Quotas: maxFile(20_000)}, nil, func(t *testing.T, n *node) {
		for range count { // even their short records are several times as large as the quota
			n.storeJobs(1)
			n.drain(1, strings.Repeat("r", 30_000))
		}
		n.FailOver()
		for seq := uint64(1); seq <= count; seq++ {
			n.wantID(fmt.Sprint(seq), seq, true)
		}
		n.wantRetainedID(1)
		if bytes := n.historyInfo().State.Bytes; bytes > 10_000 {
			t.Errorf("the history has %d bytes", bytes)
		}
	})
}

func TestDrainingKeepsIDsAndOutcomesWhenSpaceHasRunOut(t *testing.T) {
	t.Parallel()
	const count = 20
	var full atomic.Bool
	for name, tc := range map[string]struct {
		cfg Config
		set func(bool)
	}{
		"disk":  {Config{GroupFull: func(uint32) bool { return full.Load() }}, full.Store},
		"quota": {Config{Quotas: maxFile(count * 4070)}, func(bool) {}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, tc.cfg, nil, func(t *testing.T, n *node) {
				n.storeJobs(count)
				tc.set(true)
				if got := n.Reply(n.Publish("s.a", "", fourKB)).Body; !strings.Contains(got, "error") {
					t.Fatalf("space has not run out: %s", got)
				}
				n.drain(count/2, "ok")
				tc.set(false)
				pass(time.Minute)
				n.drain(count/2, "ok")
				for seq := uint64(1); seq <= count; seq++ {
					n.wantID(fmt.Sprint(seq), seq, true)
					info := n.jobCall("INFO", m{"seq": seq})
					if info.State != jsapi.JobDone || string(info.Result) != "ok" || len(info.Data) != 128 || info.Size != 4000 {
						t.Fatalf("job %d has the record %+v", seq, info)
					}
				}
				n.storeJobs(1)
				n.drain(1, "ok")
				if info := n.jobCall("INFO", m{"seq": count + 1}); string(info.Data) != fourKB {
					t.Errorf("the record of a later job has %d bytes of its payload", len(info.Data))
				}
			})
		})
	}
}

func TestJobsDieAndBatchesEndOnALowDisk(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	withHistory(t, Config{GroupFull: func(uint32) bool { return full.Load() }}, nil, func(t *testing.T, n *node) {
		n.wantID("a", 1, false, hdrBatch, "b")
		n.wantID("b", 2, false, hdrBatch, "b")
		n.wantID("callback", 3, false, hdrAfter, "b", jsapi.HdrJobOnFailure, "run")
		full.Store(true)
		for _, job := range n.WantJobs(1, 2) {
			n.replyWith(job, "+TERM broken", "", jsapi.HdrJobProgress, "half")
		}
		pass(time.Second)
		n.finishJobs("+ACK", 3)
		all := n.wantRecords("1 dead", "2 dead", "3 done")
		if got := errorsOf(&all[1]); len(got) != 1 || got[0] != "term broken" || all[1].Progress != "half" || all[1].DeadSeq != 2 {
			t.Errorf("the record is %+v", all[1])
		}
		n.WantError(n.Send("$JS.API.STREAM.REDRIVE.S", "", "{}"), jsapi.CodeInsufficientResources, "low on disk space")
	})
}

// A followerDisk is a history of 480 large records, and a follower whose disk has plenty of space.
type followerDisk struct {
	*node

	follower *node
	before   uint64 // the bytes of the history
	spare    atomic.Int64
	full     atomic.Bool // the leader rejects publishes, as it does when a majority is low on disk space
}

const followerRecords, keptRecordBytes = 480, 32 << 20

// The history is there before the term begins, as after an upgrade.
func withFollowerDisk(t *testing.T, f func(t *testing.T, d *followerDisk)) {
	t.Helper()
	d := &followerDisk{}
	withHistory(t, Config{GroupFull: func(uint32) bool { return d.full.Load() }}, nil, func(t *testing.T, n *node) {
		n.storeJobs(followerRecords)
		n.drain(followerRecords, strings.Repeat("r", jsapi.MaxJobResult))
		n.EndTerm()
		n.Lead()
		d.node, d.before = n, n.historyInfo().State.Bytes
		d.spare.Store(1 << 40)
		askLeader := func(_ context.Context, group uint32, q []byte) ([]byte, error) { return n.Server.ServeQuery(group, q) }
		d.follower = n.addNode("n2", Config{DiskSpare: d.spare.Load, AskLeader: askLeader})
		f(t, d)
	})
}

// wantBytes checks the size of the history after some time, to within two records.
func (d *followerDisk) wantBytes(after time.Duration, want uint64) {
	d.T.Helper()
	pass(after)
	got := d.historyInfo().State.Bytes
	if got > want+d.before/followerRecords/4 || got < want-2*d.before/followerRecords {
		d.T.Fatalf("the history has %d bytes, want %d", got, want)
	}
}

func TestAForeignFileOnAFollowersDiskCostsNoRecord(t *testing.T) {
	t.Parallel()
	withFollowerDisk(t, func(t *testing.T, d *followerDisk) {
		for _, fill := range []struct {
			spare int64
			lasts time.Duration
		}{
			{-1 << 20, 4 * time.Minute},
			{-1 << 20, 4 * time.Minute},
			{-1 << 30, 7 * time.Minute}, // evicting every record would not help
		} {
			d.spare.Store(fill.spare)
			pass(fill.lasts)
			if !d.follower.Server.HistoriesCrowdDisk() || d.Server.HistoriesCrowdDisk() {
				t.Errorf("%+v: want an alert on the follower alone", fill)
			}
			d.storeJobs(1)
			d.drain(1, "ok")
			if info := d.jobCall("INFO", m{"seq": d.StreamState().LastSeq}); string(info.Data) != fourKB {
				t.Errorf("%+v: a new record has %d bytes of its payload", fill, len(info.Data))
			}
			d.spare.Store(1 << 40)
			pass(time.Second)
		}
		if first := d.historyInfo().State.FirstSeq; first != 1 {
			t.Errorf("the oldest record is %d", first)
		}
		pass(5 * time.Minute)
		if d.follower.Server.HistoriesCrowdDisk() {
			t.Error("the alert has not ended")
		}
	})
}

func TestHistoryGivesWayAtOnceWhenAMajorityIsLow(t *testing.T) {
	t.Parallel()
	withFollowerDisk(t, func(_ *testing.T, d *followerDisk) {
		d.spare.Store(-1 << 30)
		d.full.Store(true)
		d.wantBytes(5*time.Second, keptRecordBytes)
	})
}

func TestHistoryGivesWayOnAFollowersDisk(t *testing.T) {
	t.Parallel()
	withFollowerDisk(t, func(t *testing.T, d *followerDisk) {
		const count = followerRecords
		n := d.node
		d.wantBytes(20*time.Second, d.before)
		d.spare.Store(int64(d.before) - 4<<20)
		d.wantBytes(290*time.Second, d.before)
		d.wantBytes(20*time.Second, d.before-2<<20) // once, although the disk has not yet shown the space
		d.spare.Store(0)
		d.wantBytes(40*time.Second, keptRecordBytes)
		n.wantEvicted("disk space")
		n.wantID(fmt.Sprint(count), count, true)
		n.wantRetainedID(1)

		n.EndTerm()
		n.Lead()
		n.wantEvicted("disk space")
		must[jsapi.Response](n, "STREAM.PURGE.H", nil)
		if notes := n.historyInfo().Holdfast; notes != nil {
			t.Errorf("a purged history has the notes %+v", notes)
		}
	})
}

func TestAnIdleHistoryLeavesAQuotaToOtherStreams(t *testing.T) {
	t.Parallel()
	const quota = 400_000
	for name, quotas := range map[string]*Quotas{"account": maxFile(quota), "server": {MaxStore: quota, MaxMemory: -1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			withHistory(t, Config{Quotas: quotas}, nil, func(t *testing.T, n *node) {
				n.storeJobs(30)
				n.drain(30, "ok")
				deadPair{n}.set("CREATE", m{"name": "T", "subjects": []string{"t"}}, nil)
				for i := range quota * 9 / 10 / 4031 {
					n.WantAck(n.Publish("t", "", fourKB), fmt.Sprintf(`{"stream":"T","seq":%d}`, i+1))
					pass(time.Second)
				}
				n.wantEvicted("a storage quota")
				n.wantID("1", 1, true)
				n.wantID("30", 30, true)
			})
		})
	}
}

func TestTheOldestRecordsOfAllHistoriesGoFirst(t *testing.T) {
	t.Parallel()
	withHistory(t, Config{}, nil, func(t *testing.T, n *node) {
		set := deadPair{n}.set
		set("CREATE", m{"name": "T", "subjects": []string{"t"}, "retention": "workqueue"},
			m{"metadata": m{jsapi.MetaJobs: "true", jsapi.MetaHistory: "TH"}})
		set("CREATE", m{"name": "TH", "metadata": m{jsapi.MetaHistoryFor: "T"}}, nil)
		for seq := 1; seq <= 20; seq++ { // the queues take turns
			n.carryWithoutID()
			pass(time.Second)
			n.Publish("t", "", fourKB)
			must[jsapi.Response](n, "JOB.CANCEL.T", m{"seq": seq})
			pass(time.Second)
		}
		n.Server.SetQuotas(maxFile(230_000))
		pass(time.Minute)
		a, b := n.historyInfo().State, must[jsapi.StreamInfoResponse](n, "STREAM.INFO.TH", nil).State
		if a.FirstSeq-b.FirstSeq > 1 || a.Bytes+b.Bytes > 115_000 || a.Bytes+b.Bytes < 105_000 {
			t.Errorf("the histories are %+v and %+v, want half of the quota in their newest records", a, b)
		}
	})
}
