package backup

import (
	"context"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node/backup/chain"
	"github.com/holdfast-mq/holdfast/node/backup/objectstore"
)

// Run accepts every cluster of an archive that has replaced another.
func (c *archiveAcceptCmd) Run(env *shell.Env) error {
	ctx, cancel := env.UntilSignal()
	defer cancel(nil)
	store, err := objectstore.Open(ctx, c.Place)
	if err != nil {
		return placeError(err)
	}
	defer store.Close()
	return placeError(acceptReplacements(ctx, env, chain.New(store)))
}

func acceptReplacements(ctx context.Context, env *shell.Env, archive *chain.Archive) error {
	catalogs, err := archive.Catalogs(ctx, "")
	if err != nil {
		return err
	}
	accepted := false
	for _, catalog := range catalogs {
		previous, err := archive.Replaced(ctx, catalog.Cluster)
		if err != nil {
			return err
		}
		if previous == "" {
			continue
		}
		if err := archive.AcceptReplacement(ctx, catalog.Cluster); err != nil {
			return err
		}
		accepted = true
		env.Line("Accepted cluster %s. The archive keeps the folder of cluster %.64s.", catalog.Cluster, previous)
	}
	if !accepted {
		env.Line("No cluster of this archive needs to be accepted.")
	}
	return nil
}
