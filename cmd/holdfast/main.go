package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/shell"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	var stops <-chan os.Signal = signals
	// SIGHUP has its own channel, so that it never counts as a second request to stop. It still ends other commands.
	reloads := make(chan os.Signal, 1)
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		signal.Notify(reloads, syscall.SIGHUP)
	}
	if len(os.Args) > 1 && os.Args[1] == "work" {
		signal.Notify(signals, syscall.SIGQUIT) // the runtime would exit at once, which kills the running jobs
		stops = shell.WithoutCopies(signals)
		if !signal.Ignored(syscall.SIGHUP) { // as under nohup
			signal.Notify(reloads, syscall.SIGHUP)
		}
		// Writing to a closed log then returns an error. Ignoring the signal would be inherited by the jobs.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	}
	if len(os.Args) > 1 && os.Args[1] == "dev" {
		stops = shell.WithoutCopies(signals)
		if !signal.Ignored(syscall.SIGHUP) {
			signal.Notify(signals, syscall.SIGHUP)
		}
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // a test runner may close the output
	}
	os.Exit(run(&shell.Env{
		Context: context.Background(), Signals: stops, Reloads: reloads,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Args: os.Args[1:],
	}))
}
