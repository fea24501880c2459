package logbuffer

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const patience = 10 * time.Millisecond

// sink is a log that calls before ahead of each write. If that fails, it takes one byte.
type sink struct {
	before func() error
	mu     sync.Mutex
	text   strings.Builder
}

func (s *sink) Write(p []byte) (int, error) {
	err := s.before()
	if err != nil {
		p = p[:1]
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.text.Write(p)
	return len(p), err
}

func (s *sink) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

func slowSink(perWrite time.Duration) *sink {
	return &sink{before: func() error { <-time.After(perWrite); return nil }}
}

const floodLines = 3000

func flood(b *Buffer) {
	for i := range floodLines {
		_, _ = fmt.Fprintf(b, "%1000d\n", i)
	}
}

func TestAStalledReaderDelaysOneWriteAndLearnsWhatItMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resume := make(chan error)
		out := &sink{before: func() error { return <-resume }}
		b, began := New(out, patience), time.Now()
		flood(b)
		b.Flush(time.Second)
		if waited := time.Since(began); waited != patience+time.Second {
			t.Errorf("the writes and the flush took %v", waited)
		}
		flood(b)
		close(resume)
		synctest.Wait()
		lines := strings.Split(strings.TrimSpace(out.String()), "\n")
		lost := 2*floodLines - (len(lines) - 1)
		if !strings.Contains(lines[1], fmt.Sprintf("dropped %d log lines", lost)) || b.Dropped() != uint64(lost) {
			t.Errorf("%d lines were lost and %d counted; the notice is %q", lost, b.Dropped(), lines[1])
		}
		if size := len(out.String()); size < capacity/2 || size > capacity+2000 {
			t.Errorf("%d bytes were kept", size)
		}
	})
}

func TestAWorkingReaderHasEveryLineWithoutAFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := slowSink(patience / 2)
		flood(New(out, patience))
		if got := strings.Count(out.String(), "\n"); got != floodLines {
			t.Errorf("%d lines", got)
		}
	})
}

func TestASlowReaderGetsTheLastLineBeforeTheExit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := slowSink(2 * patience)
		b := New(out, patience)
		flood(b)
		_, _ = fmt.Fprintln(b, "fatal")
		b.Flush(time.Second)
		if !strings.HasSuffix(out.String(), "2999\nfatal\n") {
			t.Error("the last lines are missing")
		}
	})
}

func TestAFullLogContinuesOnANewLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var failure error = syscall.ENOSPC
		out := &sink{before: func() error { return failure }}
		b := New(out, patience)
		if _, err := fmt.Fprint(b, "one\ntwo\n"); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("while it is full: %v", err)
		}
		failure = nil
		_, err := fmt.Fprintln(b, "three")
		want := "o\nWarning: dropped 2 log lines, because the log was stalled, closed or full.\nthree\n"
		if err != nil || out.String() != want {
			t.Errorf("%q, %v", out, err)
		}
	})
}
