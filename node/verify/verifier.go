package verify

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/transport"
	"github.com/holdfast-mq/holdfast/storage/disk"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The bytes per second that each replica reads. Three times the default more than doubles the p99 of "make bench-verify".
const (
	DefaultRate = 8 << 20
	MinRate     = 1 << 20
)

const (
	callTimeout = 5 * time.Second
	// markTimeout bounds the wait for a leader.
	markTimeout = 15 * time.Second
	// A replica is unverified if it does not reply for silenceLimit, or has not applied the entry after lagLimit.
	silenceLimit = 15 * time.Second
	lagLimit     = 30 * time.Second
	// The pause between two polls doubles from firstPoll to lastPoll.
	firstPoll = 25 * time.Millisecond
	lastPoll  = time.Second
)

// A Verifier compares the replicas of groups. It is safe for concurrent use.
type Verifier struct {
	view *cluster.View
	log  *zap.Logger
}

// Start returns the verifier of a node. Until tasks end, it serves the calls of all verifiers and verifies periodically.
// diskStatus describes the disk of the node's data directory.
func Start(cfg *config.Settings, view *cluster.View, diskStatus func() disk.Status, tasks *task.Group) *Verifier {
	local := &replicas{host: view.Host, diskStatus: diskStatus, tasks: tasks, jobs: make(map[record.ProposalID]*job)}
	view.Host.Transport().Handle(cluster.CallVerify, local.onCall)
	v := &Verifier{view: view, log: cfg.Logger.Named("verify")}
	if cfg.VerifyInterval > 0 {
		tasks.Go(func(ctx context.Context) { v.verifyPeriodically(ctx, cfg.VerifyInterval) })
	}
	return v
}

// Check returns an error if the cluster cannot be verified yet.
func (v *Verifier) Check() error {
	if v.view.Outdated() {
		return errors.New("this node has not joined a cluster yet; wait until it is ready, or use another node")
	}
	return nil
}

// Verify compares the replicas of a group, each of which reads at most rate bytes per second, and stores the outcome.
// It calls progress about once a second. Check must have succeeded. The only error is that of ctx.
func (v *Verifier) Verify(ctx context.Context, group uint32, rate int64, progress func(*Report)) (*Report, error) {
	began := time.Now()
	r := &run{view: v.view, report: &Report{Group: group, Result: running, Replicas: []ReplicaReport{}}}
	_, _ = rand.Read(r.id[:]) // never fails
	defer r.cancel(context.WithoutCancel(ctx))
	r.prepare(ctx, rate)
	r.mark(ctx)
	r.awaitChecksums(ctx, progress)
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	report := r.report
	report.compare()
	v.logResult(report, time.Since(began))
	report.Warnings = v.storeOutcome(ctx, report, began)
	return report, nil
}

func (v *Verifier) logResult(r *Report, took time.Duration) {
	log := v.log.With(zap.Uint32("group", r.Group), zap.Uint64("index", r.Index))
	for _, replica := range r.Replicas {
		switch replica.Result {
		case differs:
			log.Error(`a replica differs from the others; "holdfast cluster status" shows the remedy`,
				zap.String("replica", replica.Server), zap.Uint64("rows", replica.Rows))
		case unverified:
			log.Warn("a replica was not verified",
				zap.String("replica", replica.Server), zap.String("reason", replica.Reason))
		}
	}
	log.Info("verified a group", zap.String("result", r.Result), zap.Duration("took", took))
}

// A run is one verification of one group, on its coordinator.
type run struct {
	view     *cluster.View
	id       record.ProposalID
	report   *Report
	prepared []string // the nodes that may have a job
}

func (r *run) call(ctx context.Context, node string, req request) ([]byte, error) {
	req.ID = r.id
	payload, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	return r.view.Host.Transport().Call(ctx, node, r.report.Group, cluster.CallVerify, payload)
}

// describeFailure returns the reason of a replica whose call has failed.
func describeFailure(err error) string {
	if remote, ok := errors.AsType[*transport.RemoteError](err); ok {
		return remote.Text
	}
	if cluster.LacksCall(err) {
		return "it is starting or overloaded"
	}
	return "it does not reply"
}

// eachPending calls f concurrently for the replicas that are still running, and reports whether there are any.
func (r *run) eachPending(f func(i int, replica *ReplicaReport)) (found bool) {
	var calls sync.WaitGroup
	for i := range r.report.Replicas {
		if replica := &r.report.Replicas[i]; replica.Result == running && replica.Checksum == "" {
			found = true
			calls.Go(func() { f(i, replica) })
		}
	}
	calls.Wait()
	return found
}

// setMembers makes the report list exactly these replicas. The new ones get the given result and reason.
func (r *run) setMembers(members []replication.Member, result, reason string) {
	listed := make([]ReplicaReport, len(members))
	for i, m := range members {
		listed[i] = ReplicaReport{Node: m.Node, Server: m.Server, Result: result, Reason: reason}
		at := slices.IndexFunc(r.report.Replicas, func(old ReplicaReport) bool { return old.Server == m.Server })
		if at >= 0 {
			listed[i] = r.report.Replicas[at]
		}
	}
	slices.SortFunc(listed, func(a, b ReplicaReport) int { return strings.Compare(a.Node, b.Node) })
	r.report.Replicas = listed
}

func (r *run) prepare(ctx context.Context, rate int64) {
	r.setMembers(r.view.Members(r.report.Group), running, "")
	r.eachPending(func(_ int, replica *ReplicaReport) {
		server, err := r.call(ctx, replica.Node, request{Op: opPrepare, Rate: rate})
		if err != nil {
			replica.giveUp(describeFailure(err))
		} else if string(server) != replica.Server {
			replica.giveUp("it is being replaced")
		}
	})
	for _, replica := range r.report.Replicas {
		if replica.Result == running { // any other job expires
			r.prepared = append(r.prepared, replica.Node)
		}
	}
}

// mark has the leader commit the entry. The leader's list of members replaces this node's, which may be outdated.
func (r *run) mark(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, markTimeout)
	defer cancel()
	var members []replication.Member
	reason := "the group has no leader"
	task.Every(ctx, cluster.FastTick, func() bool {
		leader, _ := r.view.Leader(r.report.Group)
		if leader == "" {
			return true
		}
		reply, err := r.call(ctx, leader, request{Op: opMark})
		if err == nil {
			err = json.Unmarshal(reply, &members)
		}
		if err != nil {
			reason = fmt.Sprintf("the leader %s has not begun the verification: %s", leader, describeFailure(err))
		}
		return err != nil
	})
	if len(members) > 0 {
		r.setMembers(members, unverified, "it has just joined the group")
		return
	}
	r.eachPending(func(_ int, replica *ReplicaReport) { replica.giveUp(reason) })
}

// awaitChecksums polls the replicas until each has finished or failed, or ctx ends.
func (r *run) awaitChecksums(ctx context.Context, progress func(*Report)) {
	marked := time.Now()
	states := make([]pollState, len(r.report.Replicas))
	for i := range states {
		states[i] = pollState{marked: marked, heard: marked}
	}
	for pause := firstPoll; ctx.Err() == nil; pause = min(2*pause, lastPoll) {
		if !r.eachPending(func(i int, replica *ReplicaReport) { r.poll(ctx, replica, &states[i], pause) }) {
			break
		}
		progress(r.report)
	}
	// A repeated mark commits the entry twice. A replica that has got the first one in a snapshot stops at the second.
	for _, s := range states {
		if s.index != 0 && (r.report.Index == 0 || s.index < r.report.Index) {
			r.report.Index = s.index
		}
	}
	for i, s := range states {
		if s.index > r.report.Index {
			r.report.Replicas[i].giveUp("it was catching up")
		}
	}
}

// pollState is what a coordinator knows of one replica, besides its report.
type pollState struct {
	marked, heard time.Time
	index         uint64
}

// poll updates the report of a replica after a pause.
func (r *run) poll(ctx context.Context, replica *ReplicaReport, state *pollState, pause time.Duration) {
	select {
	case <-time.After(pause):
	case <-ctx.Done():
	}
	var reply pollReply
	body, err := r.call(ctx, replica.Node, request{Op: opPoll})
	if err == nil {
		err = json.Unmarshal(body, &reply)
	}
	if err != nil {
		if _, failed := errors.AsType[*transport.RemoteError](err); failed || time.Since(state.heard) > silenceLimit {
			replica.giveUp(describeFailure(err))
		}
		return
	}
	state.heard, state.index = time.Now(), reply.Index
	replica.Percent, replica.Rows = reply.Percent, reply.Rows
	switch {
	case reply.Percent == 100:
		replica.Checksum = fmt.Sprintf("%016x", reply.Sum)
	case reply.Index == 0 && time.Since(state.marked) > lagLimit:
		replica.giveUp("it is behind, or has caught up from a snapshot")
	}
}

// cancel ends the jobs of the replicas. One that does not get the call lets its job expire.
func (r *run) cancel(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, cluster.CallTimeout)
	defer cancel()
	var calls sync.WaitGroup
	for _, node := range r.prepared {
		calls.Go(func() { _, _ = r.call(ctx, node, request{Op: opCancel}) })
	}
	calls.Wait()
}
