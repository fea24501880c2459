package inboxes

import (
	"maps"
	"slices"
	"strings"
)

// SeriesLength is how many inboxes of a series are remembered.
//
// A worker that asks for coalesced deliveries keeps one wildcard subscription, and gives each request a new last token. Its
// inboxes never lose their subscriber, so a busy one would fill the registry with requests that were served long ago.
// Requests are served in turn, so only the last few of a consumer can still be open.
const SeriesLength = 32

// series identifies the requests of one worker to one consumer.
type series struct{ account, prefix, pullSubject string }

// addToSeries records a new inbox, and forgets the oldest one of its series. The inbox inherits what Track has remembered.
func (r *Registry) addToSeries(in Inbox, e *entry, pullSubject string) {
	if pullSubject == "" || strings.Count(in.Subject, ".") < 2 { // all clients share the prefix of so short a subject
		return
	}
	key := series{in.Account, in.Subject[:strings.LastIndexByte(in.Subject, '.')], pullSubject}
	subjects := r.series[key]
	if len(subjects) > 0 {
		if last := r.entries[Inbox{in.Account, subjects[len(subjects)-1]}]; last != nil {
			e.subscription, e.replaced = last.subscription, last.replaced
		}
	}
	if len(subjects) == SeriesLength {
		delete(r.entries, Inbox{in.Account, subjects[0]})
		subjects = slices.Delete(subjects, 0, 1)
	}
	if r.series == nil {
		r.series = make(map[series][]string)
	}
	r.series[key] = append(subjects, in.Subject)
}

// sweepSeries forgets the series without a remembered inbox.
func (r *Registry) sweepSeries() {
	maps.DeleteFunc(r.series, func(key series, subjects []string) bool {
		remembered := func(subject string) bool { return r.entries[Inbox{key.account, subject}] != nil }
		return !slices.ContainsFunc(subjects, remembered)
	})
}
