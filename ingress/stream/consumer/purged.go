package consumer

import (
	"slices"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

// Hush implements api.Purged and publish.Purged. The removal of this message will cause no advisory.
func (st *Set) Hush(seq uint64) {
	if st.hushed == nil {
		st.hushed = make(map[uint64]struct{})
	}
	st.hushed[seq] = struct{}{}
}

// Purged implements api.Purged and publish.Purged. A consumer whose filters lie wholly within the purged subject continues
// at that subject's first remaining message. One whose filters overlap it continues at the stream's first sequence.
func (st *Set) Purged(subject string) {
	s := st.Plan()
	if s == nil || st.isJobQueue() {
		return
	}
	var within []*consumer
	for _, c := range st.consumers {
		if c.appliedCfg == nil {
			continue
		}
		switch all, some := c.filtersWithin(subject); {
		case all && subject != "":
			c.purges++
			within = append(within, c)
		case some:
			c.purgedTo(s.Applied().FirstSeq)
		}
	}
	if len(within) > 0 {
		skipPurged(s, subject, within)
	}
}

// skipPurged moves consumers whose filters lie within subject to its first remaining message.
func skipPurged(s *plan.Stream, subject string, consumers []*consumer) {
	var next uint64
	s.Read(&plan.Read{
		Run: func(s *plan.Stream) {
			next = s.Applied().LastSeq + 1
			if m := s.AppliedNext(1, subject); m != nil {
				next = m.Seq
			}
		},
		Done: func(err error) {
			for _, c := range consumers {
				c.purges--
				if all, _ := c.filtersWithin(subject); all && err == nil && !c.set.Gone {
					c.purgedTo(next)
				}
			}
		},
	})
}

// filtersWithin reports whether the consumer's filters lie wholly within subject, and whether they do at least in part.
func (c *consumer) filtersWithin(subject string) (all, some bool) {
	filters := c.appliedCfg.Filters()
	within := func(f string) bool { return jsapi.SubjectIsSubset(f, subject) }
	switch {
	case subject == "":
		return true, true
	case len(filters) == 0:
		return false, true
	}
	outside := slices.ContainsFunc(filters, func(f string) bool { return !within(f) })
	return !outside, slices.ContainsFunc(filters, func(f string) bool {
		return within(f) || jsapi.SubjectIsSubset(subject, f)
	})
}

func (c *consumer) purgedTo(first uint64) {
	c.syncMachine(c.set.scheduler)
	c.machine.PurgedTo(first)
	if c.cfg != c.appliedCfg { // the cursor may have passed messages that the planned filters match
		c.recount(c.set.scheduler)
	}
	c.afterCall(c.set.scheduler, nil)
}

// Hushed returns the number of messages that were passed to Hush and are not removed yet.
func (st *Set) Hushed() int { return len(st.hushed) }

// Unhush undoes all calls of Hush. It is called when the plan is rebuilt.
func (st *Set) Unhush() { clear(st.hushed) }
