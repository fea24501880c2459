package ingress

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-mq/holdfast/ingress/engine/directory"
	"github.com/holdfast-mq/holdfast/ingress/ports"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// unlistAtOnce is how many rows UnlistStreams deletes at a time. The directory writes them together.
const unlistAtOnce = 64

// UnlistStreams removes streams from the directory, which frees their names and subjects. It is for a group that no longer
// exists: any other group's leader removes a stream itself, after deleting it.
func UnlistStreams(ctx context.Context, meta ports.Meta, streams []record.StreamRow) error {
	dir := directory.New(meta)
	var all errgroup.Group
	all.SetLimit(unlistAtOnce)
	for _, row := range streams {
		all.Go(func() error {
			err := dir.Change(ctx, row, func(*record.StreamRow) (*record.StreamRow, error) {
				return nil, nil //nolint:nilnil // it removes the row
			})
			if errors.Is(err, record.ErrNotFound) {
				return nil
			}
			return err
		})
	}
	return all.Wait()
}
