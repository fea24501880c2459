package main

import (
	"slices"
	"strings"

	"github.com/alecthomas/kong"
)

// conventionalArgs rewrites the usual ways of asking for the version or for help into those the parser knows.
// It also moves --server from before the command to after it.
func conventionalArgs(root *kong.Node, args []string) []string {
	if len(args) == 1 && slices.Contains([]string{"--version", "-version", "-v", "-V"}, args[0]) {
		return []string{"version"}
	}
	command := root
	for n, arg := range args {
		if next := n + serverFlagLen(arg); next > n && next < len(args) && childNamed(command, args[next]) != nil {
			return conventionalArgs(root, slices.Concat(args[:n], args[next:next+1], args[n:next], args[next+1:]))
		}
		if arg == "help" && len(command.Children) > 0 {
			return slices.Concat(args[:n], args[n+1:], []string{"--help"})
		}
		command = childNamed(command, arg)
		if command == nil {
			return args
		}
	}
	if len(command.Children) > 0 { // a group of commands, such as cluster, or no command at all
		return append(slices.Clone(args), "--help")
	}
	return args
}

// childNamed returns the subcommand with a name or alias, or nil.
func childNamed(command *kong.Node, name string) *kong.Node {
	for _, child := range command.Children {
		if child.Name == name || slices.Contains(child.Aliases, name) {
			return child
		}
	}
	return nil
}

// serverFlagLen returns how many arguments the flag --server takes up, or 0 if arg is something else.
func serverFlagLen(arg string) int {
	switch {
	case arg == "-s" || arg == "--server":
		return 2
	case strings.HasPrefix(arg, "--server="):
		return 1
	}
	return 0
}
