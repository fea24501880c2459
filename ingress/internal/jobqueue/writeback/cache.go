package writeback

import (
	"bytes"
	"slices"
)

const (
	// A seek that has to read takes minAhead rows. While one range is read again and again, that grows to maxAhead.
	minAhead = 8
	maxAhead = 256
	// Of the keys that the cache knows nothing about, one in scanEvery starts a scan of scanRows rows. If there are
	// few rows of that kind, the cache soon knows them all; otherwise the scans add little to the lookups.
	scanEvery = 16
	scanRows  = 16
)

// cache holds the dirty rows and a part of the Store's rows.
type cache struct {
	table

	store             Store
	pool              *Pool
	bytes, dirtyBytes int

	misses  int
	hand    []byte // the key at which the eviction continues
	aheadTo []byte // the end of the range that a seek read last
	ahead   int    // how many rows it read
}

func (c *cache) account(bytes int) {
	c.bytes += bytes
	c.pool.bytes += bytes
}

// knows reports whether the result of floor tells if the key has a row.
func (c *cache) knows(at cursor, exact bool) bool { //nolint:revive // flag-parameter: a result of floor
	if exact {
		return c.row(at).presence != unknown
	}
	return c.row(at).linked
}

// ensure takes the result of floor, and returns the position of the key. If it adds a row, that has room for a value.
func (c *cache) ensure(at cursor, exact bool, key []byte, room int) cursor { //nolint:revive // flag-parameter: as above
	if exact {
		return at
	}
	r := &row{keyLen: int32(len(key)), linked: c.row(at).linked}
	if r.data = append(slices.Grow(r.data, len(key)+room), key...); r.linked {
		r.presence = absent
	}
	c.account(r.size())
	return c.insertAfter(at, r)
}

func (c *cache) locate(key []byte, room int) cursor {
	at, exact := c.floor(key)
	return c.ensure(at, exact, key, room)
}

func (c *cache) setValue(r *row, value []byte) {
	before := r.size()
	r.data, r.presence, r.used = append(r.data[:r.keyLen], value...), present, true
	if c.account(r.size() - before); r.dirty() {
		c.dirtyBytes += r.size() - before
	}
}

// clean takes a row out of the dirty ones.
func (c *cache) clean(r *row) {
	if r.dirty() {
		r.unlist()
		r.record, r.unrecorded = 0, false
		c.dirtyBytes -= r.size()
	}
}

// drop removes a clean row and what was known around it. It returns the position before that row.
func (c *cache) drop(at cursor) cursor {
	c.account(-c.row(at).size())
	at = c.remove(at)
	c.row(at).linked = false
	return at
}

// tidy removes an absent key if its neighbours say the same. It returns the position of that row or the one before.
func (c *cache) tidy(at cursor) cursor {
	if r := c.row(at); r.presence != absent || !r.linked || at == (cursor{}) || !c.row(c.previous(at)).linked {
		return at
	}
	at = c.drop(at)
	c.row(at).linked = true
	return at
}

func (c *cache) get(key []byte) (value []byte, ok bool) {
	at, exact := c.floor(key)
	if !c.knows(at, exact) {
		if !c.missed(key) {
			c.read(key)
		}
		at, exact = c.floor(key)
	}
	r := c.row(at)
	if r.used = true; !exact || r.presence != present {
		return nil, false
	}
	return r.value(), true
}

// read looks up a key that the cache knows nothing about.
func (c *cache) read(key []byte) {
	c.evict()
	value, ok := c.store.Get(key)
	r := c.row(c.locate(key, len(value)))
	if r.presence, r.stored = absent, ok; ok {
		c.setValue(r, value)
	}
}

// missed counts a key that the cache knows nothing about, and reports whether it has scanned from there.
func (c *cache) missed(key []byte) bool {
	if c.misses++; c.misses%scanEvery != 0 || key[0] >= kindHead {
		return false
	}
	c.fill(key, []byte{key[0] + 1}, scanRows)
	return true
}

func (c *cache) seek(from, to []byte) (key, value []byte, ok bool) {
	for bytes.Compare(from, to) < 0 {
		at, exact := c.floor(from)
		r := c.row(at)
		switch r.used = true; {
		case exact && r.presence == present:
			return r.key(), r.value(), true
		case !r.linked || !c.knows(at, exact):
			c.readAhead(from, to)
			continue
		}
		r = c.row(c.next(at))
		if from = r.key(); r.presence == present && bytes.Compare(from, to) < 0 {
			r.used = true
			return from, r.value(), true
		}
	}
	return nil, nil, false
}

func (c *cache) readAhead(from, to []byte) {
	if c.ahead = min(4*c.ahead, maxAhead); !bytes.Equal(to, c.aheadTo) {
		c.ahead, c.aheadTo = minAhead, append(c.aheadTo[:0], to...)
	}
	c.fill(from, to, c.ahead)
}

// fill reads the Store from a key on, and links the rows of the range that it has covered.
func (c *cache) fill(from, to []byte, limit int) {
	c.evict()
	end := c.store.Scan(from, to, limit, func(key, value []byte) {
		if r := c.row(c.locate(key, len(value))); r.presence != present {
			r.stored = true
			c.setValue(r, value)
		}
	})
	last := c.row(c.locate(end, 0))
	last.used = true
	at := c.locate(from, 0)
	for r := c.row(at); r != last; r = c.row(at) {
		if r.linked, r.used = true, true; r.presence == unknown {
			r.presence, r.stored = absent, false
		}
		at = c.next(c.tidy(at))
	}
	c.tidy(at)
}

// evict drops clean rows while the cache exceeds its share. Dirty rows beyond their half wait for their retirement.
func (c *cache) evict() {
	limit := max(c.pool.share(c.bytes), 2*c.dirtyBytes)
	if c.bytes <= limit {
		return
	}
	at, _ := c.floor(c.hand)
	for c.bytes > limit {
		at = c.next(at)
		switch r := c.row(at); {
		case at == cursor{} || r.dirty():
		case r.used:
			r.used = false
		default:
			at = c.drop(at)
		}
	}
	c.hand = c.row(at).key()
}
