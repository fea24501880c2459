package frontend

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

func TestTransferTriesTheNextVoterWhileThisNodeLeads(t *testing.T) {
	t.Parallel()
	embargo := errors.New("failed to make TimeoutNow RPC: vote embargo")
	results := map[string]error{"restarted": embargo, "behind": record.ErrRefused, "deposed": record.ErrNotLeader}
	for _, tc := range []struct {
		targets []string
		tries   int
		want    error
	}{
		{[]string{"restarted", "behind", "healthy", "spare"}, 3, nil},
		{[]string{"deposed", "healthy"}, 1, record.ErrNotLeader},
		{[]string{"behind", "restarted"}, 2, embargo},
	} {
		var tried []string
		err := transferToAny(t.Context(), tc.targets, func(_ context.Context, id string) error {
			tried = append(tried, id)
			return results[id]
		})
		if !errors.Is(err, tc.want) || !slices.Equal(tried, tc.targets[:tc.tries]) {
			t.Errorf("targets %q: tried %q with result %v, want %d tries and %v", tc.targets, tried, err, tc.tries, tc.want)
		}
	}
}

func TestTransferIsRepeatedForAShortTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		reconnected := errors.New("failed to make TimeoutNow RPC: not from the current leader")
		for _, tc := range []struct {
			results []error // the last one repeats
			want    error
			took    time.Duration
		}{
			{[]error{nil}, nil, 0},
			{[]error{record.ErrNotLeader}, record.ErrNotLeader, 0},
			{[]error{reconnected, record.ErrRefused, nil}, nil, 2 * retryInterval},
			{[]error{reconnected, record.ErrNotLeader}, reconnected, retryInterval},
			{[]error{record.ErrRefused}, record.ErrRefused, retryWindow},
		} {
			start := time.Now()
			tries := 0
			err := retryTransfer(t.Context(), func() error {
				tries++
				return tc.results[min(tries, len(tc.results))-1]
			})
			if !errors.Is(err, tc.want) || time.Since(start) != tc.took {
				t.Errorf("results %v: %v after %v, want %v after %v", tc.results, err, time.Since(start), tc.want, tc.took)
			}
		}
	})
}

func TestLinkIsUnstableOnlyWhileItKeepsBeingLost(t *testing.T) {
	t.Parallel()
	var w lossWindow
	if w.recordTotal(unstableLosses - 1) {
		t.Error("unstable too early")
	}
	for second := range unstableSeconds - 1 {
		if !w.recordTotal(unstableLosses) {
			t.Errorf("stable after %d s", second)
		}
	}
	if w.recordTotal(unstableLosses) {
		t.Error("still unstable")
	}
}
