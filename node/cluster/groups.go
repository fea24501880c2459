package cluster

import (
	"context"
	"fmt"
	"strconv"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// wantedGroupsKey is the row with the number of stream groups that an operator has set. Backups keep it.
	wantedGroupsKey = "wanted-groups"
)

// SetGroups records how many stream groups the cluster should have. The metadata leader then opens or retires groups.
func SetGroups(ctx context.Context, v *View, count int) error {
	if err := v.ReadIndex(ctx, replication.Metadata); err != nil {
		return fmt.Errorf("reading the cluster's groups: %w", err)
	}
	row, _ := v.Meta.Get(wantedGroupsKey)
	return v.Meta.Write(ctx, []record.MetaCond{{Key: wantedGroupsKey, Version: row.Version}},
		[]record.MetaWrite{{Key: wantedGroupsKey, Value: []byte(strconv.Itoa(count))}})
}
