package main

import (
	"context"
	"fmt"
	"io"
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
	commands := map[string]func(context.Context) error{
		"jobs":         bind(measureJobs, &cli.Jobs),
		"applications": bind(measureApplications, &cli.Applications),
		"workflows":    bind(measureWorkflows, &cli.Workflows),
		"agents":       bind(measureAgents, &cli.Agents),
		"output":       bind(measureOutput, &cli.Output),
		"http":         bind(measureHTTP, &cli.HTTP),
		"failover":     bind(failover, &cli.Failover),
		"routine":      bind(checkRoutine, &cli.Routine),
		"noisy":        bind(measureNoisy, &cli.Noisy),
		"scale":        bind(measureScale, &cli.Scale),
		"steady":       bind(measureSteady, &cli.Steady),
		"verify":       bind(measureVerify, &cli.Verify),
		"growth":       bind(measureGrowth, &cli.Growth),
		"scale-out":    bind(measureScaleOut, &cli.ScaleOut),
		"cluster":      bind(measureCluster, &cli.Cluster),
		"compare":      bind(compare, &cli.Compare),
	}
	err := commands[parsed.Command()](ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1) //nolint:forbidigo // main
	}
}

// bind gives a benchmark its settings and the standard streams.
func bind[C any](run func(context.Context, *C, io.Writer, io.Writer) error, config *C) func(context.Context) error {
	return func(ctx context.Context) error { return run(ctx, config, os.Stdout, os.Stderr) }
}
