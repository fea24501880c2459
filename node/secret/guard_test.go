package secret

import (
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
)

const testTimeout = 5 * time.Second

func guard(t *testing.T, secrets ...string) *Guard {
	t.Helper()
	return NewGuard(Raft, keyring(t, secrets...), NewRejections(zap.NewNop()))
}

// fromHost is one end of a pipe with a chosen remote address.
type fromHost struct {
	net.Conn

	host string
}

func (c fromHost) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.host), Port: 1} }

// inbound opens an in-memory connection from host to g, which echoes what it receives after the handshake.
func inbound(t *testing.T, g *Guard, host string) net.Conn {
	t.Helper()
	client, server := net.Pipe()
	t.Cleanup(func() { _ = client.Close() })
	go func() {
		defer server.Close()
		_ = server.SetDeadline(time.Now().Add(testTimeout))
		if c, err := g.Secure(fromHost{server, host}, false); err == nil {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	synctest.Wait()
	return client
}

func echo(c net.Conn) error {
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := c.Read(make([]byte, 1))
	return err
}

func TestSecurityStalledHandshakesAreBoundedAndDoNotBlockPeers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := guard(t, secretA)
		const noisy = "192.0.2.1"
		slowPeer := inbound(t, g, "192.0.2.2") // the oldest pending handshake
		for range 3 * maxPending {
			inbound(t, g, noisy)
		}
		if len(g.pending) != maxPending {
			t.Errorf("%d pending handshakes, want %d", len(g.pending), maxPending)
		}
		for _, raw := range []net.Conn{inbound(t, g, noisy), slowPeer} {
			c, err := guard(t, secretA).Secure(raw, true)
			if err != nil || echo(c) != nil {
				t.Fatalf("a peer was locked out: %v", err)
			}
		}
		<-time.After(testTimeout + time.Second)
		synctest.Wait() // orders the closed connections before the reads below
		stalled, displaced := g.rejections.Count(Raft, Stalled), g.rejections.Count(Raft, Overloaded)
		if stalled != maxPending-2 || stalled+displaced != 3*maxPending || len(g.pending)+len(g.open) != 0 {
			t.Errorf("%d stalled, %d displaced, %d pending, %d open", stalled, displaced, len(g.pending), len(g.open))
		}
	})
}

func TestSecurityRemovingASecretClosesOnlyItsConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := guard(t, secretB, secretA)
		old, errOld := guard(t, secretA, secretB).Secure(inbound(t, g, "192.0.2.1"), true)
		current, errCurrent := guard(t, secretB).Secure(inbound(t, g, "192.0.2.2"), true)
		if err := errors.Join(errOld, errCurrent); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(echo(old), g.keyring.Replace(secretB)); err != nil {
			t.Fatal(err)
		}
		g.CloseUntrusted()
		errOld, errCurrent = echo(old), echo(current)
		if errOld == nil || errCurrent != nil {
			t.Errorf("removed secret: %v; current secret: %v", errOld, errCurrent)
		}
	})
}

// In TLS 1.3 the dialer's handshake succeeds before the listener has checked the dialer's certificate.
func TestSecurityDialerLearnsThatItsSecretWasRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dialer := guard(t, secretB, secretA)
		c, err := dialer.Secure(inbound(t, guard(t, secretA), "192.0.2.1"), true)
		if err == nil {
			_, err = c.Read(make([]byte, 1))
		}
		if err == nil || !strings.Contains(dialer.Mismatch(), "different cluster secret") {
			t.Errorf("error %v, mismatch %q", err, dialer.Mismatch())
		}
		<-time.After(mismatchAge)
		if got := dialer.Mismatch(); got != "" {
			t.Errorf("still reported later: %s", got)
		}
	})
}
