package proxy

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startServer returns the address of a server that replies to each byte with a text.
func startServer(t *testing.T, text string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { l.Close() })
	go func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			go func() {
				defer c.Close()
				for {
					if _, err := c.Read(make([]byte, 1)); err != nil {
						return
					}
					_, _ = io.WriteString(c, text)
				}
			}()
		}
	}()
	return l.Addr().String()
}

func TestFaults(t *testing.T) {
	t.Parallel()
	p := Start(t, startServer(t, "one"))
	ask := func(c net.Conn) net.Conn {
		_, err := c.Write([]byte{0})
		check(t, err)
		return c
	}
	dial := func() net.Conn {
		c, err := net.Dial("tcp", p.Addr())
		check(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	read := func(c net.Conn, wait time.Duration, want string, wantErr error) {
		t.Helper()
		check(t, c.SetReadDeadline(time.Now().Add(wait)))
		got := make([]byte, 3)
		if n, err := io.ReadFull(c, got); string(got[:n]) != want || !errors.Is(err, wantErr) {
			t.Fatalf("got %q, %v; want %q, %v", got[:n], err, want, wantErr)
		}
	}
	const briefly = 50 * time.Millisecond

	p.Freeze()
	first := ask(dial())
	read(first, briefly, "", os.ErrDeadlineExceeded)
	p.Thaw()
	read(first, time.Minute, "one", nil)

	p.DropSilently()
	read(ask(first), briefly, "", os.ErrDeadlineExceeded)
	second := ask(dial())
	read(second, time.Minute, "one", nil)

	p.Redirect(startServer(t, "two"))
	read(second, time.Minute, "", io.EOF)
	read(ask(dial()), time.Minute, "two", nil)
	if up, down := p.Bytes(); up != 3 || down != 9 || p.Accepted() != 3 {
		t.Errorf("counted %d and %d bytes on %d connections, want 3 and 9 on 3", up, down, p.Accepted())
	}
}

func TestConnectionsShareTheRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var d direction
		d.rate.Store(1000)
		began := time.Now()
		var connections sync.WaitGroup
		for range 4 {
			connections.Go(func() { d.pace(t.Context(), 500) })
		}
		connections.Wait()
		if took, want := time.Since(began), 2*time.Second-catchUp; took != want {
			t.Errorf("2,000 bytes took %v, want %v", took, want)
		}
	})
}
