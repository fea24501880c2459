package republish

import "testing"

func TestNothingIsRepublishedToReservedSubjects(t *testing.T) {
	t.Parallel()
	for subject, want := range map[string]bool{
		"a.b": true, "$KV.b.key": true, "$JS.mine": true, "a.*": false, "a..b": false, "a b": false, "_R_.x": false,
		"$JS.API.STREAM.DELETE.S": false, "$JS.hub.API.INFO": false, "$JS.ACK.S.C.1": false,
	} {
		if got := republishable(subject); got != want {
			t.Errorf("%s: %t", subject, got)
		}
	}
}
