package main

import (
	"errors"
	"slices"
	"syscall"

	"github.com/alecthomas/kong"
)

// printHelp prints the help of the selected command, or the list of all commands.
func printHelp(options kong.HelpOptions, ctx *kong.Context) error {
	if command := ctx.Selected(); command != nil {
		// The parser's own printer would show hidden arguments.
		command.Positional = slices.DeleteFunc(command.Positional, func(arg *kong.Positional) bool { return arg.Tag.Hidden })
	} else {
		groupCommands(ctx.Model.Node, "")
	}
	err := kong.DefaultHelpPrinter(options, ctx)
	if errors.Is(err, syscall.EPIPE) { // a program such as head has read enough
		return nil
	}
	return err
}

// groupCommands gives each command its own heading or that of its parent. A group tag would regroup the flags too.
func groupCommands(parent *kong.Node, prefix string) {
	for _, command := range parent.Children {
		name := prefix + command.Name
		if heading := commandHeading(name); heading != "" {
			command.Group = &kong.Group{Key: heading, Title: heading}
		}
		groupCommands(command, name+" ")
	}
}

func commandHeading(name string) string {
	switch name {
	case "serve", "dev", "queue add", "work", "job add", "job info", "demo":
		return "Get started:"
	case "queue", "tenant", "limit":
		return "Manage queues:"
	case "job", "schedule":
		return "Manage jobs and schedules:"
	case "outbox", "http", "link", "import":
		return "Connect other systems:"
	case "cluster", "health", "leave", "secret":
		return "Operate a cluster:"
	case "backup", "archive", "restore", "check", "dump", "salvage":
		return "Back up and recover:"
	case "version", "completion":
		return "Other commands:"
	}
	return ""
}
