package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/alecthomas/kong"
)

func main() {
	var cli struct {
		Compare  Config         `cmd:"" default:"withargs" help:"Measure throughput and CPU (the default)."`
		Jobs     jobsConfig     `cmd:"" help:"Measure job queues: speed beside other systems, memory and timing."`
		Failover failoverConfig `cmd:"" help:"Measure how long clients pause when a leader changes."`
		Routine  routineConfig  `cmd:"" help:"Check that running jobs survive deploys, kills, restarts and disk stalls."`
		Noisy    noisyConfig    `cmd:"" help:"Measure how operations on a large stream delay a publisher on another."`
		Scale    scaleConfig    `cmd:"" help:"Measure memory, disk use and outages with many queues or messages."`
		Steady   steadyConfig   `cmd:"" help:"Measure the delay and the cost of jobs that arrive at a steady rate."`
		Verify   verifyConfig   `cmd:"" help:"Measure the delay of a steady load while the replicas are verified."`
		Growth   growthConfig   `cmd:"" help:"Measure how much of its rate each work keeps at ten times its size."`

		Applications applicationsConfig `cmd:"" help:"Measure ordinary Python and Node applications beside four peers."`

		Workflows workflowsConfig `cmd:"" help:"Measure durable workflows beside Restate and DBOS."`
		Agents    agentsConfig    `cmd:"" help:"Measure Pydantic AI's agents beside the same agents on DBOS."`
		Output    outputConfig    `cmd:"" help:"Measure the delay of streamed tokens beside an ordinary stream and DBOS."`
		HTTP      httpConfig      `cmd:"" help:"Measure the HTTP gateway beside Restate's ingress and the Go library."`
		Cluster   clusterConfig   `cmd:"" help:"Measure replicated systems on a slow disk, and Holdfast against a baseline."`
		ScaleOut  scaleOutConfig  `cmd:"" help:"Measure the busiest node's cost with three and nine nodes, and moves."`
	}
	parsed := kong.Parse(&cli, kong.Name("bench"), kong.UsageOnError(),
		kong.Description("Compares Holdfast with JetStream on this machine."))
	base := context.Background() //nolint:forbidigo // main has no caller
	ctx, stop := signal.NotifyContext(base, os.Interrupt, syscall.SIGTERM)
	var err error
	switch parsed.Command() {
	case "jobs":
		err = measureJobs(ctx, &cli.Jobs, os.Stdout, os.Stderr)
	case "applications":
		err = measureApplications(ctx, &cli.Applications, os.Stdout, os.Stderr)
	case "workflows":
		err = measureWorkflows(ctx, &cli.Workflows, os.Stdout, os.Stderr)
	case "agents":
		err = measureAgents(ctx, &cli.Agents, os.Stdout, os.Stderr)
	case "output":
		err = measureOutput(ctx, &cli.Output, os.Stdout, os.Stderr)
	case "http":
		err = measureHTTP(ctx, &cli.HTTP, os.Stdout, os.Stderr)
	case "failover":
		err = failover(ctx, &cli.Failover, os.Stdout, os.Stderr)
	case "routine":
		err = checkRoutine(ctx, &cli.Routine, os.Stdout, os.Stderr)
	case "noisy":
		err = measureNoisy(ctx, &cli.Noisy, os.Stdout, os.Stderr)
	case "scale":
		err = measureScale(ctx, &cli.Scale, os.Stdout, os.Stderr)
	case "steady":
		err = measureSteady(ctx, &cli.Steady, os.Stdout, os.Stderr)
	case "verify":
		err = measureVerify(ctx, &cli.Verify, os.Stdout, os.Stderr)
	case "growth":
		err = measureGrowth(ctx, &cli.Growth, os.Stdout, os.Stderr)
	case "scale-out":
		err = measureScaleOut(ctx, &cli.ScaleOut, os.Stdout, os.Stderr)
	case "cluster":
		err = measureCluster(ctx, &cli.Cluster, os.Stdout, os.Stderr)
	default:
		err = compare(ctx, &cli.Compare, os.Stdout, os.Stderr)
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1) //nolint:forbidigo // main
	}
}
