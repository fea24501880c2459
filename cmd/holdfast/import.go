package main

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/migrate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
)

type importCmd struct {
	Options migrate.Options `embed:""`
}

// Run copies streams from a JetStream server.
func (c *importCmd) Run(env *shell.Env) error {
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	return migrate.Import(ctx, &c.Options, env.Stdout, env.Stderr)
}
