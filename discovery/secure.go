package discovery

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// SetKeys replaces the gossip keys of a Discovery that was started with a SecretKey. The first key encrypts,
// and all of them decrypt.
func (d *Discovery) SetKeys(keys [][]byte) error {
	if d.keyring == nil || len(keys) == 0 {
		return fmt.Errorf("%w: gossip encryption cannot be turned on or off at run time", ErrConfig)
	}
	var errs []error
	for _, key := range keys {
		errs = append(errs, memberlist.ValidateKey(key))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrConfig, err)
	}
	// UseKey moves a key to the front. The old keys end up last, where RemoveKey does not have to modify the
	// slice that memberlist reads without a lock.
	for _, key := range slices.Backward(keys) {
		errs = append(errs, d.keyring.AddKey(key), d.keyring.UseKey(key))
	}
	for _, old := range slices.Backward(d.keyring.GetKeys()) {
		if !slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, old) }) {
			errs = append(errs, d.keyring.RemoveKey(old))
		}
	}
	return errors.Join(errs...)
}

// securedTransport passes memberlist's TCP streams through Config.Secure and screens its packets. memberlist
// itself accepts any number of streams and buffers up to 20 MiB of each before it authenticates them.
type securedTransport struct {
	*memberlist.NetTransport

	secure    func(net.Conn, bool) (net.Conn, error)
	timeout   time.Duration
	encrypted bool
	log       *libraryLog
	streams   chan net.Conn
	packets   chan *memberlist.Packet
	closed    chan struct{}
	once      sync.Once
}

func newSecuredTransport(
	inner *memberlist.NetTransport, c *Config, timeout time.Duration, log *libraryLog,
) *securedTransport {
	t := &securedTransport{
		NetTransport: inner, secure: c.Secure, timeout: timeout, encrypted: len(c.SecretKey) > 0, log: log,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), closed: make(chan struct{}),
	}
	if t.secure == nil {
		t.secure = func(conn net.Conn, _ bool) (net.Conn, error) { return conn, nil }
	}
	go t.forwardStreams()
	go t.forwardPackets()
	return t
}

// StreamCh implements memberlist.Transport.
func (t *securedTransport) StreamCh() <-chan net.Conn { return t.streams }

// PacketCh implements memberlist.Transport.
func (t *securedTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// DialTimeout implements memberlist.Transport.
func (t *securedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	deadline := time.Now().Add(timeout)
	raw, err := t.NetTransport.DialTimeout(addr, timeout)
	if err != nil {
		return nil, err
	}
	return t.handshake(raw, deadline, true)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *securedTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return t.DialTimeout(a.Addr, timeout)
}

// Shutdown implements memberlist.Transport.
func (t *securedTransport) Shutdown() error {
	err := t.NetTransport.Shutdown() // first: it waits for listeners that may be sending to the forwarders
	t.once.Do(func() { close(t.closed) })
	return err
}

// handshake passes a new stream through Config.Secure, and closes it if that fails.
func (t *securedTransport) handshake(raw net.Conn, deadline time.Time, dialer bool) (net.Conn, error) {
	_ = raw.SetDeadline(deadline) // fails only on a closed connection, as does the handshake then
	conn, err := t.secure(raw, dialer)
	if err != nil {
		_ = raw.Close() // the handshake's error matters
		return nil, err
	}
	return conn, nil
}

func (t *securedTransport) forwardStreams() {
	for {
		select {
		case raw := <-t.NetTransport.StreamCh():
			go t.accept(raw)
		case <-t.closed:
			return
		}
	}
}

func (t *securedTransport) accept(raw net.Conn) {
	conn, err := t.handshake(raw, time.Now().Add(t.timeout), false)
	if err != nil {
		return // Config.Secure reports its own rejections
	}
	select {
	case t.streams <- conn:
	case <-t.closed:
		_ = conn.Close() // it was never used
	}
}

// encryptionVersion is the first byte of an encrypted packet. memberlist also accepts version 0, but does not
// authenticate this byte, and can panic on a captured packet that is replayed with it set to 0.
const encryptionVersion = 1

var errNotEncrypted = errors.New("packet is not encrypted")

func (t *securedTransport) forwardPackets() {
	for {
		select {
		case p := <-t.NetTransport.PacketCh():
			if t.encrypted && p.Buf[0] != encryptionVersion { // NetTransport drops empty packets
				t.log.reportInvalid(p.From.String(), errNotEncrypted)
				continue
			}
			select {
			case t.packets <- p:
			case <-t.closed:
			}
		case <-t.closed:
			return
		}
	}
}

// parseRejection recognizes a memberlist log line about invalid input, and returns its source and cause. memberlist has
// no other way to report these, and writes one line per packet.
func parseRejection(line string) (addr string, cause error) {
	text, addr := line, "unknown"
	if i := strings.LastIndex(line, " from="); i >= 0 {
		text, addr = line[:i], line[i+len(" from="):]
	}
	text = strings.TrimPrefix(text, "memberlist: ")
	for _, prefix := range []string{
		"Decrypt packet failed", "UDP packet too short", "Got invalid checksum", "cannot decode label",
		"label header cannot", "discarding ", "missing message type", "msg type ", "Message type ",
		"Received invalid msgType", "failed to receive", "Failed to decode", "Failed to decompress",
		"Failed to read remote state", "Compound request had",
	} {
		if strings.HasPrefix(text, prefix) {
			return addr, errors.New(text)
		}
	}
	return "", nil
}
