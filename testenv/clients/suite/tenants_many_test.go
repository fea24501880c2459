package suite

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/testenv/internal/processtest"
	"github.com/holdfast-mq/holdfast/testenv/process"
)

const (
	manyTenants      = 10_000
	changingTenants  = 50 // these follow the others, and get new settings all the time
	offeredPerTenant = 6
)

// A plan is the settings of one of the tenants that do not change.
type plan struct {
	maxRunning, maxJobs int
	paused              bool
	// hourly allows two starts at once, and then one per hour, so that no clock is needed to check the rate.
	hourly bool
}

func planOf(tenant int) plan {
	return plan{maxRunning: 1 + tenant%2, maxJobs: 2 + tenant%4, paused: tenant%100 == 7, hourly: tenant%100 == 11}
}

// mayStart returns how many of the tenant's jobs may start before its pause and its rate are lifted.
func (p plan) mayStart() int {
	switch {
	case p.paused:
		return 0
	case p.hourly:
		return 2
	}
	return p.maxJobs
}

func tenantName(tenant int) string { return fmt.Sprint("t", tenant) }

// A crowd is a queue with many tenants on three nodes, and a ledger of what its worker has seen.
type crowd struct {
	queue
	cluster *process.Cluster
	client  *holdfast.Client
	task    *holdfast.Task[int, int] // its argument is the tenant times offeredPerTenant, plus the number of the job
	group   int                      // that serves the queue

	mu              sync.Mutex
	confirmed, ran  map[int]bool
	running, starts map[int]int // by tenant
	lifted          bool
}

func TestManyTenantsKeepTheirLimitsThroughFaults(t *testing.T) {
	if os.Getenv("MANY_TENANTS") == "" {
		t.Skip("`make many-tenants` runs it")
	}
	c := &crowd{
		cluster: startCluster(t, 3, "--groups", "2"), confirmed: map[int]bool{}, ran: map[int]bool{}, running: map[int]int{},
		starts: map[int]int{},
	}
	c.queue = newQueueOn(t, c.cluster)
	var err error
	c.client, err = holdfast.Connect(c.url, holdfast.WithRequestTimeout(patience), holdfast.WithLogger(slog.New(slog.DiscardHandler)))
	check(t, err)
	defer c.client.Close()
	c.task = holdfast.NewTask[int, int](c.name, "count")
	check(t, c.client.Queue(c.name).Pause(t.Context()))
	c.move(1)
	c.configureAll(func(p plan) object {
		settings := object{"max_running": p.maxRunning, "max_jobs": p.maxJobs, "weight": p.maxJobs, "paused": p.paused}
		if p.hourly {
			settings["rate"], settings["burst"] = "1/1h", 2
		}
		return settings
	})
	c.fill()

	ctx, stop := context.WithCancel(t.Context())
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	background.Go(func() {
		if err := c.client.Work(ctx, holdfast.Worker{Concurrency: 128}, c.task.Handle(c.run)); ctx.Err() == nil {
			t.Errorf("the worker has stopped: %v", err)
		}
	})
	stopChanges := c.changeTenants()
	defer stopChanges()
	c.runThroughFaults()
	stopChanges()
	c.drain()
	c.eraseOneTenant()
}

// operate runs a command for the admin listener.
func (c *crowd) operate(args ...string) {
	c.t.Helper()
	if out, err := exec.CommandContext(bounded(c.t), binary, append(args, "--admin", c.cluster.Nodes[0].Admin)...).CombinedOutput(); err != nil {
		c.t.Fatalf("%v: %v\n%s", args, err, out)
	}
}

func (c *crowd) move(group int) {
	c.t.Helper()
	c.operate("cluster", "move", c.name, "--to", fmt.Sprint(group))
	c.group = group
}

func (c *crowd) killLeader() {
	c.t.Helper()
	leader, err := c.cluster.Leader(bounded(c.t), c.group)
	check(c.t, err)
	check(c.t, leader.Kill())
	check(c.t, processtest.Boot(c.t.Context(), c.cluster))
}

// configureAll sends a patch for each tenant that does not change.
func (c *crowd) configureAll(patch func(plan) object) {
	c.t.Helper()
	for first := 0; first < manyTenants; first += 250 {
		tenants := object{}
		for tenant := first; tenant < first+250; tenant++ {
			tenants[tenantName(tenant)] = patch(planOf(tenant))
		}
		c.request("$JS.API.JOB.CONFIGURE."+c.name, encode(c.t, object{"tenants": tenants}))
	}
}

// enqueue offers jobs, and notes those that are stored.
func (c *crowd) enqueue(ctx context.Context, jobs ...int) {
	var offers sync.WaitGroup
	for _, job := range jobs {
		offers.Go(func() {
			_, err := c.task.Enqueue(ctx, c.client, job, holdfast.Tenant(tenantName(job/offeredPerTenant)),
				holdfast.ID(fmt.Sprint(job)))
			c.mu.Lock()
			defer c.mu.Unlock()
			if err == nil {
				c.confirmed[job] = true
			} else if !errors.Is(err, holdfast.ErrTenantFull) {
				c.t.Errorf("job %d: %v", job, err)
			}
		})
	}
	offers.Wait()
}

// fill offers every tenant more jobs than it may store, through a leader kill.
func (c *crowd) fill() {
	c.t.Helper()
	var producer sync.WaitGroup
	halfway := make(chan struct{})
	producer.Go(func() {
		for i, jobs := range slices.Collect(slices.Chunk(rand.New(rand.NewPCG(1, 1)).Perm(manyTenants*offeredPerTenant), 2000)) {
			if i == 15 {
				close(halfway)
			}
			c.enqueue(c.t.Context(), jobs...)
		}
	})
	<-halfway
	c.killLeader()
	producer.Wait()
	accepted := map[int]int{}
	for job := range c.confirmed {
		accepted[job/offeredPerTenant]++
	}
	for tenant := range manyTenants {
		equal(c.t, "the jobs accepted of "+tenantName(tenant), accepted[tenant], planOf(tenant).maxJobs)
	}
	equal(c.t, "stored jobs", c.state("").Messages, uint64(len(c.confirmed)))
	c.t.Logf("%d of %d enqueues were accepted", len(c.confirmed), manyTenants*offeredPerTenant)
}

// run is the handler. It checks the limits of the tenants that do not change.
func (c *crowd) run(_ context.Context, _ *holdfast.Job, job int) (int, error) {
	tenant := job / offeredPerTenant
	c.mu.Lock()
	c.running[tenant]++
	if !c.ran[job] {
		c.starts[tenant]++
	}
	c.ran[job] = true
	p := planOf(tenant)
	tooMany := c.running[tenant] > p.maxRunning || (c.starts[tenant] > p.mayStart() && !c.lifted)
	if tenant < manyTenants && tooMany {
		c.t.Errorf("tenant %d with %+v runs %d jobs, and has started %d", tenant, p, c.running[tenant], c.starts[tenant])
	}
	c.mu.Unlock()
	<-time.After(100 * time.Millisecond) // so that the jobs of a tenant would overlap, and the faults fall into the run
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running[tenant]--
	return job, nil
}

// changeTenants gives further tenants jobs and random settings until the result is called.
func (c *crowd) changeTenants() (stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var changer sync.WaitGroup
	changer.Go(func() {
		rng, changes := rand.New(rand.NewPCG(2, 2)), 0
		for ; ctx.Err() == nil; <-time.After(20 * time.Millisecond) {
			tenant := manyTenants + rng.IntN(changingTenants)
			patch := object{
				"max_running": rng.IntN(3), "rate": []string{"", "1/1h", "5/s"}[rng.IntN(3)], "weight": rng.IntN(9),
				"max_jobs": rng.IntN(4), "paused": rng.IntN(3) == 0,
			}
			body := encode(c.t, object{"tenants": object{tenantName(tenant): patch}})
			if reply, err := c.nc.Request("$JS.API.JOB.CONFIGURE."+c.name, []byte(body), time.Second); err == nil {
				changes += bytes.Count(reply.Data, []byte(`"success":true`))
			}
			c.enqueue(context.WithoutCancel(ctx), tenant*offeredPerTenant+rng.IntN(offeredPerTenant))
		}
		c.t.Logf("%d live changes", changes)
	})
	return func() {
		cancel()
		changer.Wait()
	}
}

// awaitRuns waits until a number of different jobs have run.
func (c *crowd) awaitRuns(count int) {
	c.t.Helper()
	eventually(c.t, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		return expect(min(len(c.ran), count), count)
	})
}

func (c *crowd) runThroughFaults() {
	c.t.Helper()
	check(c.t, c.client.Queue(c.name).Resume(c.t.Context()))
	c.awaitRuns(3000)
	c.killLeader()
	c.awaitRuns(12_000)
	c.move(2)
	c.awaitRuns(21_000)
	c.killLeader()
	eventually(c.t, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		for tenant := range manyTenants {
			if p := planOf(tenant); !p.hourly && c.starts[tenant] != p.mayStart() {
				return fmt.Errorf("tenant %d with %+v has started %d jobs", tenant, p, c.starts[tenant])
			}
		}
		return nil
	})
}

// drain lifts the pauses and rates, and requires that every confirmed job runs and that every count returns to zero.
func (c *crowd) drain() {
	c.t.Helper()
	c.mu.Lock()
	c.lifted = true
	c.mu.Unlock()
	c.configureAll(func(plan) object { return object{"paused": false, "rate": nil, "burst": nil} })
	for tenant := manyTenants; tenant < manyTenants+changingTenants; tenant++ {
		handle := c.client.Queue(c.name).Tenant(tenantName(tenant))
		check(c.t, handle.Configure(c.t.Context(), holdfast.TenantSettings{Rate: "default", MaxJobs: 1}))
		check(c.t, handle.Resume(c.t.Context()))
	}
	eventually(c.t, func() error { return expect(c.state("").Messages, 0) })
	c.mu.Lock()
	defer c.mu.Unlock()
	for job := range c.confirmed {
		equal(c.t, fmt.Sprint("job ", job, " has run"), c.ran[job], true)
	}
	equal(c.t, "jobs that have run", len(c.ran), len(c.confirmed))
	listed := decode[struct {
		Tenants []struct{ Running, Queued, Jobs *int }
	}](c.t, []byte(c.holdfast("tenant ls", "--json", "--limit", "unlimited"))).Tenants
	equal(c.t, "listed tenants", len(listed), manyTenants+changingTenants)
	for _, tenant := range listed {
		equal(c.t, "the counts of a tenant", encode(c.t, tenant), `{"Running":0,"Queued":0,"Jobs":0}`)
	}
	c.t.Logf("all %d confirmed jobs have run", len(c.ran))
}

// eraseOneTenant erases a tenant during a leader kill, and searches a later backup for its values. It then restores the queue.
func (c *crowd) eraseOneTenant() {
	c.t.Helper()
	planted := holdfast.NewWorkflow[string, string](c.name, "planted")
	ctx, stop := context.WithCancel(c.t.Context())
	var worker sync.WaitGroup
	defer worker.Wait()
	defer stop()
	worker.Go(func() {
		_ = c.client.Work(ctx, holdfast.Worker{Service: "planter"}, planted.Handle(plantValue)) // a failure shows below
	})
	eventually(c.t, func() error { return expect(strings.Contains(c.holdfast("queue info"), "planter"), true) })
	for _, tenant := range []string{"leaving", "staying"} {
		for _, end := range []string{"done", "dead", "sleep"} {
			job, err := planted.Enqueue(ctx, c.client, markOf(tenant)+end, holdfast.Tenant(tenant))
			check(c.t, err)
			c.await(job.Seq, strings.Replace(end, "sleep", "delayed", 1))
		}
		c.holdfast("schedule add", tenant, "@yearly", markOf(tenant), "-H", "Holdfast-Tenant:"+tenant)
	}
	file := filepath.Join(c.t.TempDir(), "backup")
	before := c.countInBackup(file + ".before")
	var eraser sync.WaitGroup
	eraser.Go(func() {
		if err := c.client.Queue(c.name).Tenant("leaving").Erase(ctx); err != nil {
			c.t.Errorf("erasing: %v", err)
		}
	})
	c.killLeader()
	eraser.Wait()
	after := c.countInBackup(file)
	c.t.Logf("planted values in a backup: %v before the erase, and %v after it", before, after)
	equal(c.t, "both tenants have planted values", min(before["leaving"], before["staying"]) >= 8, true)
	equal(c.t, "the values after the erase", fmt.Sprint(after), fmt.Sprint(map[string]int{"leaving": 0, "staying": before["staying"]}))

	stop()
	c.holdfast("queue rm", "--force", "--permanent")
	c.operate("queue", "restore", c.name, file, "--replace-empty", "--no-skip-ended")
	contains(c.t, c.holdfast("tenant info", tenantName(3), "--json"), `"max_running": 2`, `"max_jobs": 5`)
}

// markOf returns a text that consists of one repeated letter, so that its base64 is easy to find at any offset.
func markOf(tenant string) string { return strings.Repeat(tenant[:1], 24) }

// plantValue leaves its argument in a step, the output, and the result or the error.
func plantValue(ctx context.Context, job *holdfast.Job, value string) (string, error) {
	_, err := holdfast.Step(ctx, job, "save", func() (string, error) { return value, job.Emit("token", value) })
	switch {
	case err != nil:
		return "", err
	case strings.HasSuffix(value, "dead"):
		return "", holdfast.Permanent(errors.New(value))
	case strings.HasSuffix(value, "sleep"):
		return "", holdfast.Sleep(ctx, job, "wait", time.Hour)
	}
	return value, nil
}

// countInBackup takes a backup, and counts the marks of the two tenants in it, as text and as base64.
func (c *crowd) countInBackup(file string) map[string]int {
	c.t.Helper()
	c.operate("backup", file)
	content, err := os.ReadFile(file)
	check(c.t, err)
	counts := map[string]int{}
	for _, tenant := range []string{"leaving", "staying"} {
		mark := []byte(markOf(tenant))
		counts[tenant] = bytes.Count(content, mark) + bytes.Count(content, []byte(base64.StdEncoding.EncodeToString(mark[:18])))
	}
	return counts
}
