package main

import (
	"context"
	"math/rand/v2"
	"os"
	"os/exec"
	"sync"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

const (
	// quickSlots and the script's 9 s, which exceed two leases, agree with testenv/internal/jobload.
	quickSlots   = 2
	freezeScript = `kill -STOP $PPID; sleep 9; echo event thawed - - -; kill -CONT $PPID`
	freezeEvery  = 150
)

// workQuick runs the quick jobs in a service of their own, because the other handlers are too slow for leasing ahead.
// It reports each start under the worker's name, and calls then afterwards.
func workQuick(ctx context.Context, c *holdfast.Client, worker string, then func()) error {
	run := func(_ context.Context, job *holdfast.Job, _ string) error {
		report("began", job.Key, worker, job.Seq)
		then()
		return nil
	}
	return c.Work(ctx, holdfast.Worker{Service: "quick", Concurrency: quickSlots}, handle(quick, run))
}

// workAndFreeze freezes its process during one of freezeEvery jobs, and so in the middle of a backlog.
func workAndFreeze(ctx context.Context, c *holdfast.Client) error {
	var freezing sync.Mutex
	return workQuick(ctx, c, "freezing", func() {
		if rand.N(freezeEvery) > 0 || !freezing.TryLock() {
			return
		}
		go func() {
			defer freezing.Unlock()
			script := exec.CommandContext(ctx, "sh", "-c", freezeScript)
			script.Stdout = os.Stdout
			if err := script.Run(); err != nil {
				report("rejected", "freeze", "-", err)
			}
		}()
	})
}
