package backup

import (
	"context"
	"strconv"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// lastBackupKey is the row of group 0 with the time of the last complete backup, in seconds since 1970.
	lastBackupKey = "last-backup"
)

// RecordSuccess stores that a backup has just been completed.
func (s *Source) RecordSuccess(ctx context.Context) error {
	now := time.Now().Unix()
	ctx, cancel := context.WithTimeout(ctx, captureTimeout)
	defer cancel()
	return s.view.Meta.Write(ctx, nil, []record.MetaWrite{{Key: lastBackupKey, Value: strconv.AppendInt(nil, now, 10)}})
}

// LastSuccess returns when any node last completed a backup, in seconds since 1970, or 0.
func (s *Source) LastSuccess() int64 {
	row, _ := s.view.Meta.Get(lastBackupKey)
	stored, _ := strconv.ParseInt(string(row.Value), 10, 64) // 0 without a row
	return stored
}
