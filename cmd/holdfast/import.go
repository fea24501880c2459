package main

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/migrate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/natsclient"
)

type importCmd struct {
	Options migrate.Options `embed:""`
}

// Run copies streams from a JetStream server.
func (c *importCmd) Run(env *environment) error {
	ctx, cancel := natsclient.UntilSignal(env.ctx, env.signals)
	defer cancel(nil)
	return migrate.Import(ctx, &c.Options, env.stdout, env.stderr)
}
