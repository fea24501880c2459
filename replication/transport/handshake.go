package transport

import (
	"encoding/binary"
	"fmt"
)

// Protocol is the version of the wire protocol that this package speaks. Both
// sides must speak the same.
const Protocol = 1

// magic begins a handshake, so that a foreign client is recognized at once.
const magic = "HFRT"

// connKind says what a connection is for.
type connKind uint8

const (
	kindControl  connKind = 1 // everything but snapshots; a peer's new one replaces its previous one
	kindSnapshot connKind = 2 // one install; likewise, per peer and group
)

// handshake is the first frame of a connection, from its dialer.
type handshake struct {
	version uint16
	kind    connKind
	cluster string
	from    string
	to      string
	// boot is a random nonce of the dialer's process, and dial counts its dials. They order its connections, so that a
	// delayed one does not replace a newer one.
	boot, dial uint64
}

// welcome is the reply to a handshake.
type welcome struct {
	version     uint16
	cluster     string
	node        string
	boot        uint64 // of the acceptor's process
	duplicateAt string // the address of another process with the dialer's node ID, if that caused the rejection
	rejection   string // the reason, or empty if the connection is accepted
}

func appendHandshake(dst []byte, h handshake) []byte {
	dst = append(dst, magic...)
	dst = binary.BigEndian.AppendUint16(dst, h.version)
	dst = append(dst, byte(h.kind))
	dst = appendShort(dst, h.cluster)
	dst = appendShort(dst, h.from)
	dst = appendShort(dst, h.to)
	dst = binary.BigEndian.AppendUint64(dst, h.boot)
	return binary.BigEndian.AppendUint64(dst, h.dial)
}

func parseHandshake(b []byte) (handshake, error) {
	d := decoder{rest: b}
	if string(d.take(uint64(len(magic)))) != magic {
		return handshake{}, fmt.Errorf(
			"%w: not a peer: want a handshake that starts with %q",
			ErrProtocol,
			magic,
		)
	}
	h := handshake{version: d.u16()}
	if d.err == nil && h.version != Protocol {
		return h, fmt.Errorf("%w: peer speaks version %d, this node %d", ErrProtocol, h.version, Protocol)
	}
	h.kind = connKind(d.u8())
	h.cluster = string(d.short())
	h.from = string(d.short())
	h.to = string(d.short())
	h.boot, h.dial = d.u64(), d.u64()
	if d.err == nil && h.kind != kindControl && h.kind != kindSnapshot {
		d.fail("connection of kind %d, want %d or %d", h.kind, kindControl, kindSnapshot)
	}
	if err := d.end(); err != nil {
		return handshake{}, err
	}
	if err := checkNodeID(h.from); err != nil {
		return handshake{}, fmt.Errorf("%w: %w", ErrProtocol, err)
	}
	return h, nil
}

func (d *decoder) u16() uint16 {
	if b := d.take(2); b != nil {
		return binary.BigEndian.Uint16(b)
	}
	return 0
}

func appendWelcome(dst []byte, w welcome) []byte {
	dst = append(dst, magic...)
	dst = binary.BigEndian.AppendUint16(dst, w.version)
	dst = appendShort(dst, w.cluster)
	dst = appendShort(dst, w.node)
	dst = binary.BigEndian.AppendUint64(dst, w.boot)
	dst = appendShort(dst, truncate(w.duplicateAt, maxID))
	return appendShort(dst, truncate(w.rejection, maxID))
}

func parseWelcome(b []byte) (welcome, error) {
	d := decoder{rest: b}
	if string(d.take(uint64(len(magic)))) != magic {
		return welcome{}, fmt.Errorf("%w: not a peer: want a reply that starts with %q", ErrProtocol, magic)
	}
	w := welcome{
		version:     d.u16(),
		cluster:     string(d.short()),
		node:        string(d.short()),
		boot:        d.u64(),
		duplicateAt: string(d.short()),
		rejection:   string(d.short()),
	}
	return w, d.end()
}

func truncate(s string, n int) string { return s[:min(len(s), n)] }

// checkIdentity returns an error if the other side belongs to another cluster, or if the node that was reached is not
// the one that was meant. A side that does not know its cluster yet is accepted, and closes the connection when it
// learns it (conn.learnedClusterID).
func checkIdentity(ownCluster, theirCluster, meant, got string) error {
	if ownCluster != "" && theirCluster != "" && ownCluster != theirCluster {
		return fmt.Errorf("%w: the peer belongs to cluster %q, this node to %q",
			ErrOtherCluster, theirCluster, ownCluster)
	}
	if meant != got {
		return fmt.Errorf("%w: reached node %q instead of %q", ErrWrongNode, got, meant)
	}
	return nil
}
