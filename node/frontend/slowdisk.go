package frontend

import (
	"context"
	"encoding/json"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/host/slowdisk"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/replication"
)

// slowDiskPause is the least time between two attempts to move groups off a slow disk. Each holds up their requests.
const slowDiskPause = 3 * time.Second

// diskReadings are the disks of the nodes that have just replied, by node ID.
type diskReadings map[string]slowdisk.Reading

// fasterVoters returns the voters whose disks are much faster than the leader's. It returns none unless they are a
// majority, because every commit would otherwise still wait for a slow disk.
func (d diskReadings) fasterVoters(members []replication.Member, leader slowdisk.Reading) (faster []string) {
	voters := 0
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if r, known := d[m.Node]; known && r.MuchFasterThan(leader) {
			faster = append(faster, m.Node)
		}
	}
	if len(faster) <= voters/2 {
		return nil
	}
	return faster
}

// SlowDisk reports whether another node's disk is slow, or may be becoming slow. That is known only while this node
// leads a group.
func (t *Transfers) SlowDisk(node string) bool {
	readings := t.disks.Load()
	return readings != nil && (*readings)[node].Unfit()
}

func (t *Transfers) onDiskSpeed(context.Context, string, uint32, []byte) ([]byte, error) {
	return json.Marshal(t.ownDisk())
}

// WatchDisks follows the other nodes' disks while this node leads a group, and transfers its groups while its own disk
// is slow. It is no part of the controller's rounds, which may wait for that disk.
func (t *Transfers) WatchDisks(ctx context.Context) {
	var (
		attempts    int
		lastAttempt time.Time
	)
	task.Every(ctx, time.Second, func() bool {
		led := slices.DeleteFunc(slices.Clone(t.host.Groups()), func(g *replication.Group) bool { return g.Term() == nil })
		readings := t.askDisks(ctx, led)
		t.disks.Store(&readings)
		if !t.ownDisk().Slow || len(led) == 0 || time.Since(lastAttempt) < slowDiskPause {
			return true
		}
		var transfers sync.WaitGroup
		for _, g := range led {
			transfers.Go(func() { t.leaveSlowDisk(ctx, g, readings, attempts) })
		}
		transfers.Wait()
		attempts++
		lastAttempt = time.Now()
		return true
	})
}

// askDisks asks the other voters of the groups for the state of their disks.
func (t *Transfers) askDisks(ctx context.Context, groups []*replication.Group) diskReadings {
	var (
		mu    sync.Mutex
		calls sync.WaitGroup
	)
	readings, asked := diskReadings{}, map[string]bool{t.cfg.NodeID: true}
	for _, g := range groups {
		for _, m := range g.Status().Members {
			if !m.Voter || asked[m.Node] {
				continue
			}
			asked[m.Node] = true
			calls.Go(func() {
				var r slowdisk.Reading
				b, err := t.view.Ask(ctx, m.Node, cluster.CallDiskSpeed, nil)
				if err == nil && json.Unmarshal(b, &r) == nil {
					mu.Lock()
					defer mu.Unlock()
					readings[m.Node] = r
				}
			})
		}
	}
	calls.Wait()
	return readings
}

// leaveSlowDisk transfers a group to a voter with a faster disk, if there is one. Groups and attempts take the targets in
// turn. A voter that is low on disk space is no target, because it would return the group.
func (t *Transfers) leaveSlowDisk(ctx context.Context, g *replication.Group, readings diskReadings, attempt int) {
	faster := readings.fasterVoters(g.Status().Members, t.ownDisk())
	targets := t.AttachedAmong(ctx, slices.DeleteFunc(t.PreferredSuccessors(g), func(id string) bool {
		low, _ := t.LowDisk(id)
		return low || t.view.Leaving(id) || !slices.Contains(faster, id)
	}))
	if len(targets) == 0 {
		return
	}
	slices.Sort(targets)
	to := targets[(int(g.ID())+attempt)%len(targets)]
	t.log.Info("slow disk; transferring leadership", zap.Uint32("group", g.ID()), zap.String("to", to))
	t.TryTransfer(ctx, g, to)
}
