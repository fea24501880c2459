package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

// A signal that follows another within these times is its copy. The short one is for nodes, because scripts signal them
// twice to end them at once.
const nodeCopyWindow, copyWindow = 50 * time.Millisecond, time.Second

func main() {
	env := &shell.Env{
		Context: context.Background(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Args: os.Args[1:],
	}
	command := ""
	if len(env.Args) > 0 {
		command = env.Args[0]
	}
	env.Signals, env.Reloads = watchSignals(command)
	if isJournal(os.Stderr) {
		env.Stderr = journalWriter{os.Stderr}
	}
	flush := bufferLogs(env, command)
	code := run(env)
	flush(code)
	os.Exit(code)
}

// watchSignals returns the requests to stop and to reload a command.
func watchSignals(command string) (stops, reloads <-chan os.Signal) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	// SIGHUP has its own channel, so that it never counts as a second request to stop. It still ends other commands.
	hangups := make(chan os.Signal, 1)
	switch command {
	case "serve":
		signal.Notify(hangups, syscall.SIGHUP)
		return shell.WithoutRepeats(signals, nodeCopyWindow), hangups
	case "work":
		signal.Notify(signals, syscall.SIGQUIT) // the runtime would exit at once, which kills the running jobs
		if !signal.Ignored(syscall.SIGHUP) {    // as under nohup
			signal.Notify(hangups, syscall.SIGHUP)
		}
		return shell.WithoutCopies(signals, copyWindow), hangups
	case "http":
		return shell.WithoutCopies(signals, copyWindow), hangups
	case "dev":
		if !signal.Ignored(syscall.SIGHUP) {
			signal.Notify(signals, syscall.SIGHUP)
		}
		return shell.WithoutCopies(signals, copyWindow), hangups
	}
	return signals, hangups
}
