package replication

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/storage/record"
)

// wantNoService checks that none of these nodes serves group 1 for a while, although they have elected a leader.
func (p *placedWorld) wantNoService(nodes ...*node) {
	p.t.Helper()
	elected := false
	for range 100 {
		p.pause(100 * time.Millisecond)
		for _, n := range nodes {
			elected = elected || n.group().Status().Role == RoleLeader
			if n.group().Term() != nil {
				p.t.Fatalf("%s serves", n.name)
			}
		}
	}
	if !elected {
		p.t.Error("they elected no leader")
	}
}

func TestAnEmptyReplicaDoesNotCountAsHeld(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		p.whole("a", "b", "c")
		d := p.node("d")
		d.down()
		cfg := d.config()
		h, _, err := newRecoveryHost(cfg)
		if err == nil {
			err = cfg.FS.MkdirAll(h.groupConfig(1).Dir, 0o750) // as when a copy has just begun
		}
		if err != nil {
			p.t.Fatal(err)
		}
		if _, err := Recover(cfg); !errors.Is(err, ErrPartial) || !errors.Is(err, errNotMember) {
			p.t.Errorf("a recovery of all groups: %v", err)
		}
	})
}

func TestEvictedReplicasNeverServeAndAreReplaced(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		a, b, c := p.node("a"), p.node("b"), p.node("c")
		p.whole("a", "b", "c")
		a.down()
		p.node("d").down()
		p.put("the survivor lacks this")
		b.down()
		c.down()
		if _, err := Recover(p.node("d").config()); !errors.Is(err, ErrPartial) {
			p.t.Errorf("a recovery of all groups on a node without group 1: %v", err)
		}
		got, err := RecoverGroups(a.config(), []uint32{1})
		if err != nil || len(got) != 1 || len(got[0].Before) != 3 {
			p.t.Fatalf("%+v, %v", got, err)
		}
		p.fabric.Isolate("a", "b", "c")
		p.fabric.Isolate("d", "b", "c")
		p.node("d").up()
		a.up()
		b.up()
		c.up()
		p.wantNoService(b, c)
		p.fabric.Rejoin("a", "b", "c")
		p.fabric.Rejoin("d", "b", "c")
		p.until(func() string {
			for _, n := range []*node{b, c} {
				names, _ := n.host().cfg.FS.List("data/groups/1")
				if !slices.ContainsFunc(names, func(name string) bool { return strings.HasPrefix(name, quarantinePrefix) }) {
					return n.name + " has not quarantined its replica"
				}
			}
			return ""
		})
		p.settle(1, "a", "b", "c")
		p.acked[p.put("after")] = "after"
		p.whole("a", "b", "c")
		if len(a.host().GivenUp()) > 0 || b.host().Group(Metadata).Damage() != nil {
			p.t.Error("the recovery of group 1 has evicted nodes")
		}
	})
}

func TestDroppedReplicasThatReturnAreKept(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		c := p.node("c")
		c.down()
		p.write(func(*Host) []record.MetaWrite {
			return []record.MetaWrite{{Key: PlacementKey(1)}, {Key: GroupKey(1)}, {Key: DroppedKey(1), Value: []byte("1")}}
		})
		c.up()
		p.settle(1)
		p.wantQuarantined(c, "/group-1/log/SEGMENTS")
	})
}

func TestAPinnedReplicaIsDeletedOnlyAfterwards(t *testing.T) {
	withPlacement(t, nil, func(p *placedWorld) {
		g := p.node("c").group()
		unpin := g.Pin()
		p.retire(1)
		p.pause(5 * time.Second)
		if p.node("c").group() != g || p.node("a").group() != nil {
			p.t.Error("only the pinned replica should be left")
		}
		unpin()
		p.settle(1)
	})
}
