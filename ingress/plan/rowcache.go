package plan

import (
	"cmp"
	"slices"
	"sort"
	"strings"
)

const (
	// A window first reads firstRead rows. Each time a seek reaches its end it reads readAheadGrowth times as many, up to
	// maxRead.
	firstRead = 4
	maxRead   = 256
	// maxWindows and maxCachedRows bound the cache of one stream.
	maxWindows    = 256
	maxCachedRows = 16 * maxRead
)

type jobRow struct {
	key   string
	value []byte
}

func compareRow(row jobRow, key string) int { return strings.Compare(row.key, key) }

// rowWindow holds all planned rows of a job index with from ≤ key < to.
type rowWindow struct {
	from, to string
	rows     []jobRow
	readSize int    // rows of the next read
	lastUse  uint64 // rowCache.uses at that time
}

func (w *rowWindow) search(key string) (int, bool) {
	return slices.BinarySearchFunc(w.rows, key, compareRow)
}

func (w *rowWindow) get(key string) ([]byte, bool) {
	if i, ok := w.search(key); ok {
		return w.rows[i].value, true
	}
	return nil, false
}

// rowCache caches ranges of a job index, so that most seeks need no iterator, which costs as much as dozens of rows. Every
// change is written through, so it is valid until the plan is rebuilt.
type rowCache struct {
	windows []*rowWindow // disjoint, in order
	rows    int
	uses    uint64
}

// indexAfter returns the position of the first window that ends above key.
func (c *rowCache) indexAfter(key string) int {
	return sort.Search(len(c.windows), func(i int) bool { return c.windows[i].to > key })
}

// windowOf returns the window of a key, or nil.
func (c *rowCache) windowOf(key string) *rowWindow {
	i := c.indexAfter(key)
	if i == len(c.windows) || c.windows[i].from > key {
		return nil
	}
	c.uses++
	c.windows[i].lastUse = c.uses
	return c.windows[i]
}

// openWindow takes a key that no window covers. It returns the window that ends at that key, creating an empty one if
// needed, and the key up to which it may be extended, at most limit.
func (c *rowCache) openWindow(key, limit string) (*rowWindow, string) {
	c.evict()
	i := c.indexAfter(key)
	if i < len(c.windows) {
		limit = min(limit, c.windows[i].from)
	}
	if i == 0 || c.windows[i-1].to != key {
		c.windows = slices.Insert(c.windows, i, &rowWindow{from: key, to: key, readSize: firstRead})
		return c.windows[i], limit
	}
	w := c.windows[i-1]
	w.readSize = min(w.readSize*readAheadGrowth, maxRead)
	if len(w.rows) >= maxRead { // the reader has passed these rows
		c.rows -= len(w.rows)
		w.from, w.rows = key, nil
	}
	return w, limit
}

func (c *rowCache) extendWindow(w *rowWindow, rows []jobRow, to string) {
	c.uses++
	c.rows += len(rows)
	w.rows = append(w.rows, rows...)
	w.to = to
	w.lastUse = c.uses
}

// evict drops the least recently used windows while the cache is too large.
func (c *rowCache) evict() {
	for len(c.windows) >= maxWindows || c.rows > maxCachedRows {
		oldest := slices.MinFunc(c.windows, func(a, b *rowWindow) int { return cmp.Compare(a.lastUse, b.lastUse) })
		i := slices.Index(c.windows, oldest)
		c.rows -= len(oldest.rows)
		c.windows = slices.Delete(c.windows, i, i+1)
	}
}

// set changes a row, or with a nil value deletes it.
func (c *rowCache) set(key string, value []byte) {
	w := c.windowOf(key)
	if w == nil {
		return
	}
	before := len(w.rows)
	switch i, found := w.search(key); {
	case found && value != nil:
		w.rows[i].value = value
	case found && i == 0:
		w.rows[0], w.rows = jobRow{}, w.rows[1:]
	case found:
		w.rows = slices.Delete(w.rows, i, i+1)
	case value != nil:
		w.rows = slices.Insert(w.rows, i, jobRow{key, value})
	}
	if len(w.rows) > 2*maxRead {
		w.to = w.rows[maxRead].key
		w.rows = slices.Delete(w.rows, maxRead, len(w.rows))
	}
	c.rows += len(w.rows) - before
	if c.rows > maxCachedRows {
		c.evict()
	}
}
