package main

import (
	"slices"

	"github.com/alecthomas/kong"
)

// conventionalArgs rewrites the usual ways of asking for the version or for help into those the parser knows.
func conventionalArgs(root *kong.Node, args []string) []string {
	switch {
	case len(args) == 1 && slices.Contains([]string{"--version", "-version", "-v"}, args[0]):
		return []string{"version"}
	case len(args) > 0 && args[0] == "help":
		return append(slices.Clone(args[1:]), "--help")
	}
	command := root
	for _, arg := range args {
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
