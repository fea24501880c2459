package holdfast

import (
	"container/list"
	"strings"
	"sync"
	"time"
)

const (
	// A journal of up to minCachedBytes comes with its delivery.
	minCachedBytes, maxCachedBytes = 16 << 10, 128 << 20
	// cacheTime bounds how long a worker keeps the values of a job that has ended elsewhere, or was erased.
	cacheTime = 10 * time.Minute
)

type journalKey struct {
	queue string
	seq   uint64
}

// journalLines are the first lines of a journal, in the pages in which the server has returned them.
type journalLines struct {
	pages        []string
	count, bytes int
}

func (l *journalLines) add(page string) {
	if page != "" {
		l.pages = append(l.pages, page)
		l.count += strings.Count(page, "\n")
		l.bytes += len(page)
	}
}

func (l *journalLines) last() string {
	page := l.pages[len(l.pages)-1]
	return page[strings.LastIndexByte(page[:len(page)-1], '\n')+1:]
}

// A journalCache keeps the journals of unfinished jobs, so that a job's next run in this process reads only the new entries.
// The zero value is ready.
type journalCache struct {
	mu     sync.Mutex
	byJob  map[journalKey]*list.Element
	oldest list.List // of *cachedJournal
	bytes  int
}

type cachedJournal struct {
	key    journalKey
	lines  journalLines
	expiry *time.Timer
}

// take removes the lines of a job, and returns them. They may be those of an earlier round, or of an earlier queue.
func (c *journalCache) take(key journalKey) journalLines {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.remove(c.byJob[key])
}

func (c *journalCache) remove(element *list.Element) journalLines {
	if element == nil {
		return journalLines{}
	}
	cached, _ := c.oldest.Remove(element).(*cachedJournal)
	cached.expiry.Stop()
	delete(c.byJob, cached.key)
	c.bytes -= cached.lines.bytes
	return cached.lines
}

// put keeps the lines of a job, and removes the oldest journals beyond the limit.
func (c *journalCache) put(key journalKey, lines journalLines) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(c.byJob[key])
	if c.byJob == nil {
		c.byJob = map[journalKey]*list.Element{}
	}
	cached := &cachedJournal{key: key, lines: lines}
	cached.expiry = time.AfterFunc(cacheTime, func() { c.take(key) })
	c.byJob[key] = c.oldest.PushBack(cached)
	c.bytes += lines.bytes
	for c.bytes > maxCachedBytes {
		c.remove(c.oldest.Front())
	}
}
