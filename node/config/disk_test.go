package config

import (
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestAReserveThatCannotWorkIsRaised(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		memory, groups, copies int
		given, want            int // MiB
		warnings               int
	}{
		{8 << 30, 1, 0, 64, 192, 1},
		{8 << 30, 1, 0, 192, 192, 0},
		{8 << 30, 1, 0, 256, 256, 0},
		{8 << 30, 1, 0, 0, 0, 0},
		{256 << 20, 1, 0, 64, 75, 1},
		{8 << 30, 1, 3, 256, 320, 0},
		{8 << 30, 4, 0, 300, 384, 1},
	} {
		core, logs := observer.New(zap.WarnLevel)
		cfg := Default()
		cfg.Memory, cfg.Groups, cfg.Copies, cfg.DiskMinFree = c.memory, c.groups, c.copies, c.given<<20
		cfg.NodeID, cfg.Logger = "n1", zap.New(core)
		s, err := Load(cfg, "")
		if err != nil {
			t.Fatal(err)
		}
		if s.DiskMinFree != c.want<<20 || logs.Len() != c.warnings {
			t.Errorf("%+v: the reserve is %d MiB, with the warnings %v", c, s.DiskMinFree>>20, logs.All())
		}
	}
}
