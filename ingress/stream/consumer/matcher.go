package consumer

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/jsapi/subjecttree"
)

// matcher finds the consumers of a stream whose filters match a subject, each once. Its cost depends on the number of
// matches, not on the number of the stream's consumers.
type matcher struct {
	all     []*consumer            // no filter
	literal map[string][]*consumer // one filter without wildcards
	other   subjecttree.Tree[*consumer]
	// several are the consumers with more than one filter, of which a subject may match two: no filter of a
	// consumer covers another one, but a.* and *.b overlap.
	several map[*consumer]struct{}
	round   uint64 // counts the searches that had to skip duplicates
	matched int    // consumers with filters that matched the last subject
	lastHit uint64 // see probe
}

// isLiteral reports whether the filters are one subject without wildcards.
func isLiteral(filters []string) bool { return len(filters) == 1 && !jsapi.HasWildcards(filters[0]) }

func (m *matcher) add(c *consumer) {
	filters := c.cfg.Filters()
	switch {
	case len(filters) == 0:
		m.all = append(m.all, c)
	case isLiteral(filters):
		if m.literal == nil {
			m.literal = make(map[string][]*consumer)
		}
		m.literal[filters[0]] = append(m.literal[filters[0]], c)
	default:
		m.other.Add(c, filters)
		if len(filters) > 1 {
			if m.several == nil {
				m.several = make(map[*consumer]struct{})
			}
			m.several[c] = struct{}{}
		}
	}
}

// remove removes a consumer, whose filters must be those that it was added with.
func (m *matcher) remove(c *consumer) {
	is := func(o *consumer) bool { return o == c }
	filters := c.cfg.Filters()
	switch {
	case len(filters) == 0:
		m.all = slices.DeleteFunc(m.all, is)
	case isLiteral(filters):
		if left := slices.DeleteFunc(m.literal[filters[0]], is); len(left) > 0 {
			m.literal[filters[0]] = left
		} else {
			delete(m.literal, filters[0])
		}
	default:
		m.other.Remove(c, filters)
		delete(m.several, c)
	}
}

// fanout estimates how many consumers the next message will match.
func (m *matcher) fanout() int { return len(m.all) + m.matched }

func (m *matcher) each(subject string, f func(*consumer)) {
	for _, c := range m.all {
		f(c)
	}
	m.matched = 0
	m.eachFiltered(subject, func(c *consumer) {
		m.matched++
		f(c)
	})
}

func (m *matcher) eachFiltered(subject string, f func(*consumer)) {
	for _, c := range m.literal[subject] {
		f(c)
	}
	switch {
	case m.other.Empty():
	case len(m.several) == 0:
		m.other.Each(subject, f)
	default:
		m.round++
		round := m.round
		m.other.Each(subject, func(c *consumer) {
			if c.matchRound != round {
				c.matchRound = round
				f(c)
			}
		})
	}
}

// any reports whether f is true for any consumer that matches a subject.
func (m *matcher) any(subject string, f func(*consumer) bool) bool {
	probe := func(list []*consumer) bool { return m.probe(list, f) }
	return probe(m.all) || probe(m.literal[subject]) || m.other.Any(subject, probe)
}

// probeStride is a prime above any number of consumers, so that steps of it visit each position of a list once.
const probeStride = 2654435761

// probe is slices.ContainsFunc in a scattered order that begins at the last hit. With k hits among n consumers it
// takes about n/k calls, wherever they are in the list. Searching from the front would take n/2 calls for every ack when
// consumers ack in the order of their creation.
func (m *matcher) probe(list []*consumer, f func(*consumer) bool) bool {
	n := uint64(len(list))
	for i := range n {
		if at := (m.lastHit + i*probeStride) % n; f(list[at]) {
			m.lastHit = at
			return true
		}
	}
	return false
}
