package move

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jobs/erasure"
	"github.com/holdfast-mq/holdfast/ingress/jobs/restored"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tasklimits"
	"github.com/holdfast-mq/holdfast/ingress/jobs/tenants"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/ingress/ports/scope"
	"github.com/holdfast-mq/holdfast/replication/command"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// This file stores what a restored queue needs to catch up, and reports when it has done so; see package restored.

const (
	// settingsPerPage is how many settings of tenants or limits are read at once.
	settingsPerPage = 256
	// catchUpPoll is the time in which a queue must advance, or the command starts to count its --timeout.
	catchUpPoll = 50 * time.Millisecond
)

// storeQueueRows commits rows of the restored queue.
func (r *restore) storeQueueRows(ctx context.Context, rows []restored.Row) error {
	for len(rows) > 0 {
		count := 0
		for size := 0; count < len(rows) && size < rowsPerPage; count++ {
			size += len(rows[count].Key) + len(rows[count].Value)
		}
		page := rows[:count]
		err := r.write(ctx, func(p *plan.Planner) {
			for _, row := range page {
				p.Builder().JobRow(r.queueID(), command.JobPut, string(restored.StoredKey(row.Key)), row.Value)
			}
		})
		if err != nil {
			return err
		}
		rows = rows[count:]
	}
	return nil
}

// storeErasures adds the marks that come with the backup to those of the cluster.
func (r *restore) storeErasures(ctx context.Context) error {
	marks := make(erasure.Marks)
	marks.AddRow(r.queue.Erasures)
	return erasure.Store(ctx, r.m.cfg.Meta, r.Account, r.queue.Name, marks)
}

// prepareCatchUp stores the limits of the replaced queue and its tenants' settings, and the state that makes the queue catch
// up.
func (r *restore) prepareCatchUp(ctx context.Context) error {
	if err := r.copyTenants(ctx); err != nil {
		return err
	}
	if err := r.copyLimits(ctx); err != nil {
		return err
	}
	saved, err := r.m.readRestored(r.queueID())
	if err != nil {
		return err
	}
	state := restored.State{
		Options: r.queue.Options, Backup: r.queue.Created, BackupTime: r.queue.Time, UndoneUpTo: saved.UndoneUpTo,
		Phase: restored.CaughtUp.Next(),
	}
	if r.queue.IncludeErased {
		for _, at := range erasure.Read(r.m.cfg.Meta, r.Account, r.queue.Name) {
			state.UndoneUpTo = max(state.UndoneUpTo, at)
		}
	}
	return r.storeQueueRows(ctx, []restored.Row{state.Row()})
}

func (r *restore) copyTenants(ctx context.Context) error {
	from, to := tenants.SettingsKeys()
	return r.eachPageOfReplaced(from, to, func(rows []restored.Row) error {
		for i, row := range rows {
			var settings jsapi.TenantSettings
			if err := json.Unmarshal(row.Value, &settings); err != nil {
				return fmt.Errorf("reading the tenants of the existing queue: %w", err)
			}
			rows[i] = restored.TenantRow(&settings)
		}
		return r.storeQueueRows(ctx, rows)
	})
}

// copyLimits replaces the limits of the backup with those of the existing queue, if that has any. A mixture could give a
// task two limits.
func (r *restore) copyLimits(ctx context.Context) error {
	from, to := tasklimits.Keys()
	deleteSaved := sync.OnceValue(func() error {
		return r.write(ctx, func(p *plan.Planner) {
			p.Builder().JobRow(r.queueID(), command.JobDeleteRange, string(restored.StoredKey(from)), restored.StoredKey(to))
		})
	})
	return r.eachPageOfReplaced(from, to, func(rows []restored.Row) error {
		if err := deleteSaved(); err != nil {
			return err
		}
		return r.storeQueueRows(ctx, rows)
	})
}

// eachPageOfReplaced visits the rows of the existing queue in a range, if there is such a queue. No page is empty.
func (r *restore) eachPageOfReplaced(from, to []byte, visit func([]restored.Row) error) error {
	id, prefix := r.queueStream().replaces.id, len(restored.StoredKey(nil))
	from, to = restored.StoredKey(from), restored.StoredKey(to)
	for id != 0 && from != nil {
		var rows []restored.Row
		resume, err := r.m.cfg.Store.JobRows(id, from, to, settingsPerPage, func(key, value []byte) bool {
			rows = append(rows, restored.Row{Key: bytes.Clone(key[prefix:]), Value: bytes.Clone(value)})
			return true
		})
		if err != nil {
			return fmt.Errorf("reading the settings of the existing queue: %w", err)
		}
		from = bytes.Clone(resume)
		if len(rows) == 0 {
			continue
		}
		if err := visit(rows); err != nil {
			return err
		}
	}
	return nil
}

// readRestored returns the zero value for a queue that was never restored.
func (m *Mover) readRestored(queue record.StreamID) (restored.State, error) {
	value, _, err := m.cfg.Store.JobRow(queue, restored.StoredKey(restored.StateKey()))
	return restored.ParseState(value), err
}

// awaitCatchUp returns errRestored, and what was omitted, once a restored queue has caught up.
func (m *Mover) awaitCatchUp(ctx context.Context, queue *SavedQueue) (restored.Omitted, error) {
	if err := m.catchUp(ctx); err != nil {
		return restored.Omitted{}, err
	}
	row, _ := m.cfg.Dir.Row(queue.Account, queue.Name)
	if row.Group != m.cfg.Group {
		return restored.Omitted{}, fmt.Errorf("group %d does not have the queue", m.cfg.Group)
	}
	before, err := m.readRestored(row.ID)
	now := before
	if err == nil && before.Phase != restored.CaughtUp && scope.Sleep(ctx, catchUpPoll) {
		now, err = m.readRestored(row.ID)
	}
	switch {
	case err != nil:
	case now.Phase == restored.CaughtUp:
		err = errRestored
	case now != before:
		err = errUnfinished
	default:
		err = waitError("the cluster is removing the erased data from the queue")
	}
	return now.Omitted, err
}
