package main

import (
	"context"
	"fmt"
	"maps"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
)

// manageLimit takes the name of a limit, and optionally one of its values.
func manageLimit(ctx context.Context, queue *holdfast.Queue, names []any, call string, with arguments) (any, error) {
	limit := queue.Limit(fmt.Sprint(names[0]))
	if len(names) > 1 {
		limit = limit.Value(fmt.Sprint(names[1]))
	}
	switch call {
	case "configure":
		return nil, limit.Configure(ctx, limitSettings(with))
	case "pause":
		return nil, limit.Pause(ctx)
	case "resume":
		return nil, limit.Resume(ctx)
	case "remove":
		return nil, limit.Remove(ctx)
	case "info":
		info, err := limit.Info(ctx)
		found := describeSettings(&holdfast.TenantSettings{MaxRunning: info.MaxRunning, Rate: info.Rate, Burst: info.Burst})
		maps.Copy(found, object{
			"tasks": info.Tasks, "by": info.By, "paused": info.Paused, "running": info.Running, "waiting": info.Waiting,
		})
		return found, err
	}
	return nil, fmt.Errorf("unknown call %q", call)
}

func limitSettings(with arguments) holdfast.LimitSettings {
	numbers := tenantSettings(with)
	settings := holdfast.LimitSettings{MaxRunning: numbers.MaxRunning, Rate: numbers.Rate, Burst: numbers.Burst}
	tasks, _ := with["tasks"].([]any)
	for _, task := range tasks {
		settings.Tasks = append(settings.Tasks, fmt.Sprint(task))
	}
	if by, given := with["by"].(string); given {
		settings.By = &by
	}
	return settings
}
