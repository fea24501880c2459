package directory

import (
	"slices"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// Mirrors returns the live streams of an account that mirror a stream of this name, in any domain, sorted by name.
func (d *Directory) Mirrors(account, origin string) (rows []record.StreamRow) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.refresh()
	a := d.mu.accounts[account]
	if a == nil {
		return nil
	}
	for _, name := range a.mirrors[origin] {
		if row := a.rows[name].row; row.Phase == record.StreamLive {
			rows = append(rows, row)
		}
	}
	return rows
}

// mirrorIndex maps the name of an origin to the sorted names of its mirrors.
type mirrorIndex map[string][]string

func (x mirrorIndex) add(name, origin string) {
	if origin != "" {
		i, _ := slices.BinarySearch(x[origin], name)
		x[origin] = slices.Insert(x[origin], i, name)
	}
}

func (x mirrorIndex) remove(name, origin string) {
	if i, found := slices.BinarySearch(x[origin], name); found {
		x[origin] = slices.Delete(x[origin], i, i+1)
		if len(x[origin]) == 0 {
			delete(x, origin)
		}
	}
}
