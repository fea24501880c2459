package main

import (
	"testing"

	"github.com/holdfast-mq/holdfast/node"
)

func TestOnlyAContainersDefaultWithoutALoginGetsAWarning(t *testing.T) {
	t.Parallel()
	open := node.ClientListener{Addr: "0.0.0.0:4222", Open: true}
	for name, c := range map[string]struct {
		cfg      node.Config
		listener node.ClientListener
		want     bool
	}{
		"the default":      {node.Config{Container: true}, open, true},
		"only a port":      {node.Config{Container: true, Listen: ":4222"}, open, true},
		"a login":          {node.Config{Container: true}, node.ClientListener{Addr: open.Addr}, false},
		"a chosen host":    {node.Config{Container: true, Listen: open.Addr}, open, false},
		"a host in a file": {node.Config{Container: true}, node.ClientListener{Addr: "10.0.0.1:4222", Open: true}, false},
		"no container":     {node.Config{}, open, false},
	} {
		if got := isOpenByDefault(&c.cfg, c.listener); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
