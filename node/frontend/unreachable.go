package frontend

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/host/task"
)

// logUnreachableStreams logs each warning once, until ctx ends. The directory may arrive long after the start.
func (f *Frontend) logUnreachableStreams(ctx context.Context) {
	var logged []string
	task.Every(ctx, 5*time.Second, func() bool {
		warnings := f.Server.UnreachableStreams()
		for _, warning := range warnings {
			if !slices.Contains(logged, warning) {
				f.log.Warn("stored streams are unreachable", zap.String("cause", warning))
			}
		}
		logged = warnings
		return true
	})
}
