package handover

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func request(n int) Publish {
	return Publish{Account: "A", Stream: "S", Subject: "s.\xff", Reply: fmt.Sprint(n), Data: []byte("same")}
}

// successor is a running gate, and the reply subjects of what was submitted.
type successor struct {
	*Gate

	submitted []string
}

func newSuccessor(t *testing.T, limit int) *successor {
	t.Helper()
	s, serving := &successor{}, make(chan struct{})
	s.Gate = NewGate(limit, func(p Publish) { s.submitted = append(s.submitted, p.Reply) })
	close(serving)
	go s.Run(t.Context(), serving)
	return s
}

func (s *successor) receive(p Publish) {
	if !s.Intercept(p) {
		s.submitted = append(s.submitted, p.Reply)
	}
}

func (s *successor) send(b []byte) error {
	page, err := Decode(b)
	if err != nil {
		return err
	}
	return s.Accept(page)
}

func (s *successor) want(t *testing.T, replies ...string) {
	t.Helper()
	synctest.Wait()
	if !slices.Equal(s.submitted, replies) {
		t.Fatalf("submitted %q, want %q", s.submitted, replies)
	}
}

// The old leader receives a prefix of the publishes and the successor a suffix, of which any part may arrive late.
func TestEachPublishIsSubmittedOnceAndInOrder(t *testing.T) {
	for seed := range uint64(200) {
		synctest.Test(t, func(t *testing.T) {
			const total = 12
			rng := rand.New(rand.NewPCG(seed, 0))
			prefix := rng.IntN(total + 1)
			suffix := rng.IntN(prefix + 1)
			late := suffix + rng.IntN(total-suffix+1)
			var all []Publish
			var want []string
			for n := range total {
				all, want = append(all, request(n)), append(want, fmt.Sprint(n))
			}
			s := newSuccessor(t, 1<<20)
			for _, p := range all[suffix:late] {
				s.receive(p)
			}
			if n, err := Pass(1, all[:prefix], s.send); n != prefix || err != nil {
				t.Fatalf("seed %d: passed %d of %d: %v", seed, n, prefix, err)
			}
			<-time.After(CopyWindow - time.Second)
			for _, p := range all[late:] {
				s.receive(p)
			}
			s.want(t, want...)
		})
	}
}

func TestPassedPublishCancelsOneCopyWithinTheWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSuccessor(t, 1<<20)
		event := Publish{Subject: "e", Header: []byte("a"), Shared: true}
		if _, err := Pass(1, []Publish{request(1), request(2), event}, s.send); err != nil {
			t.Fatal(err)
		}
		traced := request(1)
		traced.Header = []byte("rewritten")
		s.receive(traced)
		s.want(t, "1", "2", "")
		s.receive(request(1))
		s.receive(Publish{Subject: "e", Header: []byte("b")})
		s.receive(event)
		s.want(t, "1", "2", "", "1", "")
		<-time.After(CopyWindow + time.Second)
		if s.Active() {
			t.Error("the gate is active after the window")
		}
	})
}

func TestGateRejectsPagesOnceItHasReleasedAPublish(t *testing.T) {
	for name, release := range map[string]func(*successor){
		"timeout":     func(s *successor) { s.receive(request(2)); <-time.After(HoldFor + 1) },
		"full buffer": func(s *successor) { s.receive(Publish{Reply: "2", Data: make([]byte, 1000)}) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSuccessor(t, 1000)
				s.receive(request(1))
				s.want(t)
				release(s)
				if n, err := Pass(1, []Publish{request(1)}, s.send); n != 0 || !errors.Is(err, ErrTooLate) {
					t.Errorf("passed %d: %v", n, err)
				}
				s.want(t, "1", "2")
			})
		})
	}
}

func TestPassReportsTheConfirmedPages(t *testing.T) {
	large := Publish{Data: bytes.Repeat([]byte("x"), pageBytes/2)}
	var pages []Page
	lost := errors.New("connection lost")
	n, err := Pass(7, slices.Repeat([]Publish{large}, 5), func(b []byte) error {
		page, err := Decode(b)
		pages = append(pages, page)
		if page.Last {
			return lost
		}
		return err
	})
	if n != 4 || !errors.Is(err, lost) || len(pages) != 3 || pages[0].Term != 7 {
		t.Errorf("confirmed %d publishes in %d pages: %v", n, len(pages), err)
	}
}

func TestOnlyTheAnnouncedTermWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var e Expected
		want := func(why string, group uint32, term uint64, waits bool) {
			t.Helper()
			if got := e.Begin(group, term); got != waits {
				t.Errorf("%s: waits = %v", why, got)
			}
		}
		e.Announce(1, 4)
		want("another group", 2, 5, false)
		want("the next term", 1, 5, true)
		e.Announce(1, 4)
		want("a second start in that term", 1, 5, false)
		e.Announce(1, 6)
		want("a later term", 1, 8, false)
		e.Announce(1, 9)
		<-time.After(announcementLife)
		want("long after the announcement", 1, 10, false)
		e.Announce(1, 11)
		<-time.After(announcementLife)
		e.Announce(1, 11)
		want("a second attempt to transfer", 1, 12, true)
	})
}
