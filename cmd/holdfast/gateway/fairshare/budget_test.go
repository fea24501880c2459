package fairshare

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestTheLargestHolderGivesWayUntilTheSharesAreEqual(t *testing.T) {
	t.Parallel()
	b := New(4)
	var claims []*Claim
	var granted, evicted []int
	for i, name := range []string{"a", "a", "a", "a", "a", "b", "b", "b", "a"} {
		claims = append(claims, b.NewClaim(name, func() { evicted = append(evicted, i) }))
		if claims[i].Take(1) {
			granted = append(granted, i)
		}
	}
	if !slices.Equal(granted, []int{0, 1, 2, 3, 5, 6}) || !slices.Equal(evicted, []int{0, 1}) || b.Used() != 6 {
		t.Errorf("granted %v, evicted %v, used %d", granted, evicted, b.Used())
	}
	for _, claim := range claims {
		claim.Release()
	}
	if b.Used() != 0 || len(b.holders) != 0 {
		t.Errorf("%d are still used, by %d holders", b.Used(), len(b.holders))
	}
}

func TestUnreleasedEvictionsStayWithinTwiceTheLimit(t *testing.T) {
	t.Parallel()
	b := New(10)
	first := b.NewClaim("a", func() {})
	if !first.Take(10) || !b.NewClaim("b", func() {}).Take(9) {
		t.Fatal("a claim was rejected")
	}
	if first.Take(1) || b.NewClaim("c", func() {}).Take(8) {
		t.Errorf("%d are used", b.Used())
	}
}

func TestOnlyASmallerHolderPassesTheWaiters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(10)
		newClaim := func(name string) *Claim { return b.NewClaim(name, func() { t.Error("a claim was evicted") }) }
		first := newClaim("a")
		first.Take(8)
		granted := make(chan bool)
		go func() { granted <- newClaim("a").Await(t.Context(), 5) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if newClaim("a").Await(ctx, 1) || !newClaim("b").Take(1) {
			t.Error("the wrong holder has passed the waiter")
		}
		first.Release()
		if !<-granted || b.Used() != 6 {
			t.Errorf("%d are used after the release", b.Used())
		}
	})
}
