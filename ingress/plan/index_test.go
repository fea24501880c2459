package plan

import (
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestSkippingPassesNoMatch(t *testing.T) {
	t.Parallel()
	grow := func(tokens ...string) (all []string) {
		last := tokens
		for range 2 {
			all = append(all, last...)
			var next []string
			for _, head := range last {
				for _, token := range tokens {
					next = append(next, head+"."+token)
				}
			}
			last = next
		}
		return append(all, last...)
	}
	subjects, skips := grow("a", "b", "b-", "b0", "\xff"), 0
	for _, filter := range grow("*", ">", "b", "\xff") {
		for _, from := range subjects {
			if !jsapi.ValidSubject(filter) || jsapi.SubjectMatches(filter, from) {
				continue
			}
			to := skipTarget(filter, from)
			for _, subject := range subjects {
				if subject <= from || subject > to {
					continue
				}
				skips++
				if jsapi.SubjectMatches(filter, subject) {
					t.Fatalf("%q: from %q to %q passes %q", filter, from, to, subject)
				}
			}
		}
	}
	if skips == 0 {
		t.Fatal("nothing is skipped")
	}
}
