package main

import (
	"slices"

	"github.com/alecthomas/kong"
)

// conventionalArgs rewrites the usual ways of asking for the version or for help into those the parser knows.
func conventionalArgs(root *kong.Node, args []string) []string {
	if len(args) == 1 && slices.Contains([]string{"--version", "-version", "-v", "-V"}, args[0]) {
		return []string{"version"}
	}
	command := root
	for n, arg := range args {
		if arg == "help" && len(command.Children) > 0 {
			return slices.Concat(args[:n], args[n+1:], []string{"--help"})
		}
		i := slices.IndexFunc(command.Children, func(c *kong.Node) bool { return c.Name == arg })
		if i < 0 {
			return args
		}
		command = command.Children[i]
	}
	if len(command.Children) > 0 { // a group of commands, such as cluster, or no command at all
		return append(slices.Clone(args), "--help")
	}
	return args
}
