package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	// SIGHUP has its own channel, so that it never counts as a request to stop. It still ends other commands.
	reloads := make(chan os.Signal, 1)
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		signal.Notify(reloads, syscall.SIGHUP)
	}
	os.Exit(run(&environment{
		ctx: context.Background(), signals: signals, reloads: reloads,
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, args: os.Args[1:],
	}))
}
