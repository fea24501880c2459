package timeline

import (
	"math/rand/v2"
	"testing"
	"time"
)

const tolerance = int64(5 * time.Second)

// A clock suffers wrong boots and jumps. Each stored time must keep its true age.
func TestShiftGivesTheTrueAge(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 1))
		length := func() int64 { return 2*tolerance + rng.Int64N(int64(time.Hour)) }
		var line *Timeline
		now, elapsed := int64(time.Hour), int64(0)
		storedAt := map[int64]int64{}
		for range maxGaps {
			storedAt[now] = elapsed
			running, wrong := length(), length()
			now, elapsed = now+running, elapsed+running
			if rng.IntN(2) == 0 {
				line, now = line.Jumped(0, now, wrong), now+wrong
			} else {
				down := length()
				line = line.Restarted(now, now+down+wrong).Overshot(wrong, tolerance)
				now, elapsed = now+down+wrong, elapsed+down
			}
		}
		for stored, at := range storedAt {
			shifted := line.Shift(stored)
			if now-shifted != elapsed-at {
				t.Fatalf("seed %d: an age of %d, want %d", seed, now-shifted, elapsed-at)
			}
			if line.Unshift(shifted-1) >= stored {
				t.Fatalf("seed %d: Unshift includes a time that is too young", seed)
			}
		}
	}
}

func TestOnlyAJumpCanHaveOvershot(t *testing.T) {
	t.Parallel()
	const minute = int64(time.Minute)
	booted := (*Timeline)(nil).Restarted(10*minute, 15*minute)
	if got := booted.Overshot(60*minute, tolerance).Skipped(10 * minute); got != 5*minute {
		t.Errorf("skipped %v, want the five minutes of the jump", time.Duration(got))
	}
	// A second boot with corrected clocks finds the cluster clock ahead, and does not jump.
	corrected := booted.Restarted(16*minute, 16*minute).Overshot(2*minute, tolerance)
	if corrected.Skipped(10*minute) != 2*minute || corrected.Skipped(15*minute) != 0 {
		t.Errorf("after a second boot: %+v", corrected)
	}
	if corrected.Overshot(2*minute+tolerance, tolerance) != corrected {
		t.Error("a known gap was recorded again")
	}
}

func TestTheOldestGapIsDroppedAtTheLimit(t *testing.T) {
	t.Parallel()
	var line *Timeline
	for i := range int64(maxGaps + 1) {
		line = line.Jumped(0, (i+1)*int64(time.Hour), int64(time.Minute))
	}
	if got := time.Duration(line.Skipped(1)); len(line.Gaps) != maxGaps || got != maxGaps*time.Minute {
		t.Errorf("%d gaps skip %v", len(line.Gaps), got)
	}
}
