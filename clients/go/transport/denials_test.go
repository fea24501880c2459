package transport

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
)

func TestADenialEndsOnlyTheNewestRequestOfItsSubject(t *testing.T) {
	const api = "$JS.hub.API."
	var requests openRequests
	var denied []int
	for i, subject := range []string{"q.a", "q.a", "q.ab", api + "JOB.INFO.Q", "q.a"} {
		remove := requests.add(subject, func(cause error) {
			if !errors.Is(cause, ErrPermission) {
				t.Errorf("request %d ended with %v", i, cause)
			}
			denied = append(denied, i)
		})
		if i == 4 {
			remove() // it has been answered
		}
	}
	for _, subject := range []string{"q.a", "$JS.API.JOB.INFO.Q", "q.other"} {
		requests.deny(fmt.Errorf("%w: Permissions Violation for Publish to %q", nats.ErrPermissionViolation, subject), api)
	}
	if !slices.Equal(denied, []int{1, 3}) {
		t.Errorf("the requests %v were ended, want 1 and 3", denied)
	}
}
