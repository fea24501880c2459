package plan

import (
	"errors"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/storage/record"
)

const (
	// filterAfter is how many lookups must have found nothing before a filter is loaded.
	filterAfter = 4096
	// rowsPerLookup is how many rows a load reads in about the time of one lookup.
	rowsPerLookup = 128
	// minFilterKeys is the fewest keys between two loads, each of which also passes the deleted rows.
	minFilterKeys = 1 << 16
	// A filter is sized for bitsPerKey, and abandoned if the load leaves it fewer than minBitsPerKey.
	bitsPerKey    = 10
	minBitsPerKey = 8
)

// A keyFilter is a Bloom filter over the message IDs, the subjects or some job rows of a stream. It saves the lookup of
// a new key, which would search every level of the store. It holds every key that is stored or planned, so a rebuild
// leaves it valid. Removed keys stay until it is loaded again, in the background, when the number of its keys has doubled.
type keyFilter struct {
	words    bloom // nil until it is loaded
	keys     int
	reloadAt int

	misses, loadAfter int // lookups that found nothing while there was no filter

	loading bool
	planned []uint64 // hashes of the keys that the running load may miss
}

// keySource lists keys until the callback returns false.
type keySource struct {
	count   int // keys that are known to exist
	planned func(each func(key string) bool)
	stored  func(store Store, each func(key string) bool) error // called on another goroutine
}

// bloom sets four bits of one word for each key, so that a lookup costs one cache miss.
type bloom []uint64

func (b bloom) locate(hash uint64) (word *uint64, mask uint64) {
	i, _ := bits.Mul64(hash, uint64(len(b)))
	return &b[i], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63)
}

// add returns 1 if the key is new, and 0 otherwise.
func (b bloom) add(hash uint64) int {
	word, mask := b.locate(hash)
	if *word&mask == mask {
		return 0
	}
	*word |= mask
	return 1
}

// excludes reports that the key is neither stored nor planned.
func (f *keyFilter) excludes(p *Planner, key string) bool {
	if f.words == nil {
		return false
	}
	word, mask := f.words.locate(maphash.String(p.filterSeed, key))
	return *word&mask != mask
}

// add records a key that is planned.
func (f *keyFilter) add(p *Planner, key string) {
	if f.words == nil && !f.loading {
		return
	}
	hash := maphash.String(p.filterSeed, key)
	if f.loading {
		f.planned = append(f.planned, hash)
	}
	if f.words != nil {
		f.keys += f.words.add(hash)
	}
}

// countMiss counts a lookup that found nothing, and reports whether to load the filter now. keys estimates its size.
func (f *keyFilter) countMiss(keys int) bool {
	if f.words != nil {
		return f.keys >= f.reloadAt && !f.loading
	}
	f.misses++
	return f.misses >= max(f.loadAfter, filterAfter, keys/rowsPerLookup) && !f.loading
}

// loadFilter fills a filter in the background. The rows that it reads are bounded by the lookups that it would have saved.
func (s *Stream) loadFilter(f *keyFilter, source keySource) {
	p := s.planner
	if p.notify.Background == nil {
		return
	}
	f.loading, f.loadAfter = true, 2*f.misses
	source.planned(func(key string) bool {
		f.planned = append(f.planned, maphash.String(p.filterSeed, key))
		return true
	})
	size := min(2*max(f.keys, source.count, 4*f.misses, minFilterKeys)*bitsPerKey/64, p.filterBudget())
	store, release := s.openSnapshot()
	seed, stopped := p.filterSeed, p.stopped
	var words bloom
	var keys int
	p.notify.Background(func() {
		loaded, complete := make(bloom, size), true
		err := source.stored(store, func(key string) bool {
			loaded.add(maphash.String(seed, key))
			keys++
			select {
			case <-stopped:
				complete = false
			default:
				complete = complete && keys <= size*64/minBitsPerKey
			}
			return complete
		})
		if errors.Join(err, release()) == nil && complete { // the lookups report a store that cannot be read
			words = loaded
		}
	}, func() {
		planned := f.planned
		f.loading, f.planned = false, nil
		p.dropFilter(f)
		if words == nil || p.streams[s.ID] != s {
			return
		}
		for _, hash := range planned {
			keys += words.add(hash)
		}
		*f = keyFilter{words: words, keys: keys, reloadAt: max(2*keys, minFilterKeys)}
		p.trackFilter(f)
	})
}

// openSnapshot returns the store for a long read on another goroutine.
func (s *Stream) openSnapshot() (store Store, release func() error) { //nolint:ireturn // a view, or the store itself
	if view, err := s.planner.store.ReadSnapshot(s.planner.stopped); !s.fatalIf(err) {
		return viewStore{view, unviewed{s.planner.store}}, view.Close
	}
	return s.planner.store, func() error { return nil }
}

// filterBudget bounds the words of all filters of the group: half as many bytes as its tails.
func (p *Planner) filterBudget() int { return max(p.cfg.TailsBytes/2/8, 1) }

// trackFilter counts a loaded filter, and drops the oldest ones while all together are too large.
func (p *Planner) trackFilter(f *keyFilter) {
	p.filters = append(p.filters, f)
	p.filterWords += len(f.words)
	for p.filterWords > p.filterBudget() {
		p.dropFilter(p.filters[0])
	}
}

func (p *Planner) dropFilter(f *keyFilter) {
	if f.words != nil {
		p.filters = slices.DeleteFunc(p.filters, func(kept *keyFilter) bool { return kept == f })
		p.filterWords -= len(f.words)
		f.words, f.keys = nil, 0
	}
}

// keyFilters are the filters of a stream.
type keyFilters struct {
	ids, subjects, jobRows keyFilter
	jobPrefixes            []string // of the keys in jobRows; see JobRows.Filter
}

func (s *Stream) idKeys() keySource {
	g := s.idGenerations()
	return keySource{
		count: int(g.countIDs()),
		planned: func(each func(string) bool) {
			g.planned.All(func(id string, _ dedupEntry) bool { return each(id) })
			s.dedup.All(func(id string, _ dedupEntry) bool { return each(id) })
		},
		stored: func(store Store, each func(string) bool) error {
			eachRow := func(row record.DedupRow) bool { return each(row.ID) }
			err := store.DedupUntil(s.ID, math.MinInt64, math.MaxInt64, eachRow)
			if err != nil {
				return err
			}
			return store.IDs(s.ID, each)
		},
	}
}

func (s *Stream) subjectKeys() keySource {
	return keySource{
		count: int(s.state.Subjects),
		planned: func(each func(string) bool) {
			s.subjects.All(func(subject string, _ record.SubjectStat) bool { return each(subject) })
		},
		stored: func(store Store, each func(string) bool) error {
			return store.Subjects(s.ID, "", "", func(subject string, _ record.SubjectStat) bool { return each(subject) })
		},
	}
}

// filtersJobRow reports whether a key of the job index belongs in the filter.
func (f *keyFilters) filtersJobRow(key string) bool {
	return slices.ContainsFunc(f.jobPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}

// jobRowKeys lists the rows of JobRows.Filter. It reads the store itself, which is at least as new as the snapshot.
func (s *Stream) jobRowKeys() keySource {
	const page = 1 << 14
	prefixes := s.filters.jobPrefixes
	return keySource{
		count: int(s.state.Messages),
		planned: func(each func(string) bool) {
			s.jobIndex.points.All(func(key string, _ []byte) bool { return !s.filters.filtersJobRow(key) || each(key) })
		},
		stored: func(store Store, each func(string) bool) (err error) {
			more := true
			for _, prefix := range prefixes {
				from, to := []byte(prefix), []byte(prefix)
				to[len(to)-1]++
				for from != nil && more && err == nil {
					from, err = store.JobRows(s.ID, from, to, page, func(key, _ []byte) bool {
						more = each(string(key))
						return more
					})
				}
			}
			return err
		},
	}
}

// storedStat returns the row of a subject that has no change in flight; a Count of 0 means none.
func (s *Stream) storedStat(subject string) record.SubjectStat {
	p := s.planner
	key := memoKey{s.ID, subject}
	filter := &s.filters.subjects
	st, ok := p.subjectMemo.get(key)
	if ok {
		return st
	}
	if !filter.excludes(p, subject) {
		var err error
		st, ok, err = p.store.SubjectStat(s.ID, subject)
		if s.fatalIf(err) {
			return record.SubjectStat{}
		}
		p.subjectMemo.add(key, st)
	}
	if !ok && filter.countMiss(int(s.state.Subjects)) {
		s.loadFilter(filter, s.subjectKeys())
	}
	return st
}

// storedID is findID, but skips the lookup if the filter excludes the ID.
func (s *Stream) storedID(id string) dedupEntry {
	filter := &s.filters.ids
	if !filter.excludes(s.planner, id) {
		if e := s.findID(id); e.seq != 0 {
			return e
		}
	}
	if filter.countMiss(int(s.generations.countIDs())) {
		s.loadFilter(filter, s.idKeys())
	}
	return dedupEntry{}
}
