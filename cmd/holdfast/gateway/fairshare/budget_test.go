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
		newClaim := func(name string) *Claim { return b.NewClaim(name, func() {}) }
		first := newClaim("a")
		first.Take(8)
		granted := make(chan bool)
		go func() { granted <- newClaim("a").Await(t.Context(), 5) }()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if newClaim("a").Await(ctx, 1) || !newClaim("b").Take(1) || first.evicted {
			t.Error("the wrong holder has passed the waiter, or a claim was evicted")
		}
		first.Release()
		if !<-granted || b.Used() != 6 {
			t.Errorf("%d are used after the release", b.Used())
		}
	})
}

// serveWaiters lets the claims wait in the given order behind a full budget, and returns the order in which they get the one
// unit that becomes free.
func serveWaiters(t *testing.T, blocker *Claim, claims []*Claim, arrivals ...int) (served []int) {
	granted := make(chan int)
	for _, i := range arrivals {
		go func() {
			claims[i].Await(t.Context(), 1)
			granted <- i
		}()
		synctest.Wait()
	}
	blocker.Release()
	for range arrivals {
		i := <-granted
		served = append(served, i)
		claims[i].Release()
	}
	return served
}

func TestTheSmallestHolderIsServedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(2)
		var claims []*Claim
		for _, name := range []string{"a", "a", "b", "a", "a", "c"} {
			claims = append(claims, b.NewClaim(name, func() {}))
		}
		claims[4].Take(1)
		claims[5].Take(1)
		if served := serveWaiters(t, claims[5], claims, 0, 1, 2, 3); !slices.Equal(served, []int{2, 3, 0, 1}) {
			t.Errorf("served %v", served)
		}
	})
}

func TestTheNewestClaimAndTheLongestWaitTakeTurns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(1)
		var claims []*Claim
		for _, name := range []string{"a", "b", "c", "d", "e", "f", "g"} {
			claims = append(claims, b.NewClaim(name, func() {}))
		}
		claims[0].Take(1)
		if served := serveWaiters(t, claims[0], claims, 2, 1, 3, 6, 4, 5); !slices.Equal(served, []int{2, 6, 1, 5, 3, 4}) {
			t.Errorf("served %v", served)
		}
	})
}

func TestClaimsAreAskedToHurryOnlyWhileSomebodyWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := New(1)
		var claims []*Claim
		var hurried []string
		for _, name := range []string{"a", "b", "c"} {
			claims = append(claims, b.NewClaim(name, func() { hurried = append(hurried, name) }))
		}
		if claims[0].Take(1); len(hurried) > 0 {
			t.Errorf("%v were asked without a waiter", hurried)
		}
		serveWaiters(t, claims[0], claims, 1, 2)
		if !slices.Equal(hurried, []string{"a", "b"}) {
			t.Errorf("%v were asked", hurried)
		}
	})
}
