package main

import (
	"os"
	"slices"

	"github.com/alecthomas/kong"
)

// AfterApply completes the settings with what depends on whether a value was given or is the default.
func (c *serveCmd) AfterApply(ctx *kong.Context) error {
	for _, flag := range []string{"raft-listen", "serf-listen", "route-listen"} {
		if c.Node.Bind != "" && given(ctx, flag) {
			c.Node.ExplicitListeners = append(c.Node.ExplicitListeners, flag)
		}
	}
	return nil
}

// given reports whether the command line, the environment or the configuration file sets a flag.
func given(ctx *kong.Context, name string) bool {
	if slices.ContainsFunc(ctx.Path, func(p *kong.Path) bool { return p.Flag != nil && p.Flag.Name == name }) {
		return true
	}
	return slices.ContainsFunc(ctx.Flags(), func(f *kong.Flag) bool {
		return f.Name == name && slices.ContainsFunc(f.Envs, func(env string) bool { return os.Getenv(env) != "" })
	})
}
