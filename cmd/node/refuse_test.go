package node

import "testing"

func TestReasonsAreToldApart(t *testing.T) {
	t.Parallel()
	first := withoutDigits("n4/a is not a voter yet: it is 83722 entries behind")
	next := "n4/a is not a voter yet: it is 9 entries behind"
	if first != withoutDigits(next) {
		t.Errorf("%q and %q are two reasons", first, withoutDigits(next))
	}
	if other := withoutDigits("n4/a is not a voter yet: it is receiving a snapshot"); other == first {
		t.Errorf("%q is the same reason", other)
	}
}
