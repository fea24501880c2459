package freeport

import (
	"errors"
	"testing"
)

func TestPorts(t *testing.T) {
	t.Parallel()
	var p Ports
	seen := map[int]bool{}
	for range 100 {
		port, err := p.Reserve()
		if err != nil {
			t.Fatal(err)
		}
		if seen[port] || port < portLow || port >= portHigh {
			t.Errorf("port %d", port)
		}
		seen[port] = true
	}
	p.mu.Lock()
	for port := portLow; port < portHigh; port++ {
		p.used[port] = true
	}
	p.mu.Unlock()
	if _, err := p.Address(); !errors.Is(err, ErrNoPort) {
		t.Errorf("no port is left: %v, want %v", err, ErrNoPort)
	}
	p.Release(portLow + 1)
	if _, err := p.Reserve(); err != nil && !errors.Is(err, ErrNoPort) { // it may be taken by somebody else
		t.Error(err)
	}
}

// Two Ports share no block, so that a port of a node that is down is not given to another test.
func TestPortsOfOthers(t *testing.T) {
	t.Parallel()
	blocks := func(p *Ports) map[int]bool {
		out := make(map[int]bool)
		for range 2 * portBlock {
			port, err := p.Reserve()
			if err != nil {
				t.Fatal(err)
			}
			out[port-port%portBlock] = true
		}
		return out
	}
	var a, b Ports
	of, others := blocks(&a), blocks(&b)
	for block := range of {
		if others[block] {
			t.Errorf("both have ports of the block at %d", block)
		}
	}
	if len(of) < 3 || len(of) != len(a.blocks) {
		t.Errorf("%d ports are of %d blocks, %d are held", 2*portBlock, len(of), len(a.blocks))
	}
}

func TestReservationsEndWithTheTest(t *testing.T) {
	t.Parallel()
	var p *Ports
	t.Run("user", func(t *testing.T) {
		p = New(t)
		if _, err := p.Reserve(); err != nil {
			t.Fatal(err)
		}
	})
	if len(p.blocks) != 0 {
		t.Error("after the test, its ports are still reserved")
	}
}
