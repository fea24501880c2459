package directory

import (
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// RowWithCond is Row with the condition that the row, or its absence, is still current.
func (d *Directory) RowWithCond(account, name string) (record.StreamRow, record.MetaCond) {
	row, version := d.Row(account, name)
	return row, record.MetaCond{Key: streamKey(account, name), Version: version}
}

// Rewrite returns a write of group 0 that changes several rows of an account at once. It fails with record.ErrConflict if
// any stream of the account has changed since the call began. change gets the index of each name and its row, which is
// zero if there is none.
func (d *Directory) Rewrite(
	account string, names []string, change func(int, *record.StreamRow) error,
) ([]record.MetaCond, []record.MetaWrite, error) {
	var entry metaEntry
	lock, _ := d.meta.Get(accountKey(account))
	entry.put(accountKey(account), lock.Version, jsapi.MustMarshal(readJournal(lock).with(names...)))
	for i, name := range names {
		row, version := d.Row(account, name)
		if err := change(i, &row); err != nil {
			return nil, nil, err
		}
		entry.put(streamKey(account, name), version, jsapi.MustMarshal(&row))
	}
	return entry.conds, entry.writes, nil
}
