package console

import (
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestOnlyTheCausesThatOccurredAreNamed(t *testing.T) {
	t.Parallel()
	causes := map[string]jsapi.RedriveSkips{
		"unique name": {Duplicate: 1}, "no longer accepts": {NotAccepted: 1},
		"cancelled": {BatchCancelled: 1}, "forgotten": {BatchForgotten: 1},
	}
	for want, skips := range causes {
		for cause := range causes {
			if got := whySkipped(&jsapi.RedriveResponse{SkippedFor: skips}); strings.Contains(got, cause) != (cause == want) {
				t.Errorf("%+v: %q", skips, got)
			}
		}
	}
	if got := whySkipped(&jsapi.RedriveResponse{}); got != "" {
		t.Errorf("without a skip: %q", got)
	}
}
