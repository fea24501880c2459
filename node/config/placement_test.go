package config

import (
	"strings"
	"testing"
	"time"
)

func TestPlacementSettingsAreValidated(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		setting, problem string
		change           func(*Config)
	}{
		{"", "", func(c *Config) { c.Copies, c.Zone, c.MoveRate = 5, "eu-west_1.a", minMoveRate }},
		{"--copies", "is 1", func(c *Config) { c.Copies = 1 }},
		{"--copies", "is 4", func(c *Config) { c.Copies = 4 }},
		{"--copies", "is -3", func(c *Config) { c.Copies = -3 }},
		{"--copies", "--peers", func(c *Config) { c.Copies, c.Peers = 3, []string{"n1=" + c.RaftListen} }},
		{"--copies", "--max-voters is 3", func(c *Config) { c.Copies, c.MaxVoters = 5, 3 }},
		{"--zone", "not a valid zone", func(c *Config) { c.Zone = "rack\n1" }},
		{"--zone", "not a valid zone", func(c *Config) { c.Zone = strings.Repeat("z", 64) }},
		{"--move-rate", "is 32 bytes", func(c *Config) { c.MoveRate = 32 }},
		{"--move-rate", "is -1 bytes", func(c *Config) { c.MoveRate = -1 }},
		{"--placement-tuning", "stabel=1s", func(c *Config) { c.PlacementTuning = "stabel=1s" }},
		{"--placement-tuning", "rest=0", func(c *Config) { c.PlacementTuning = "stable=1s,rest=0" }},
	} {
		cfg := valid()
		c.change(&cfg)
		errs := settingErrors(cfg.Validate())
		if c.setting == "" && len(errs) == 0 {
			continue
		}
		if len(errs) != 1 || errs[0].Setting != c.setting || !strings.Contains(errs[0].Problem, c.problem) {
			t.Errorf("got %v, want %s with %q", errs, c.setting, c.problem)
		}
	}
}

func TestTuningKeepsTheOtherDefaults(t *testing.T) {
	t.Parallel()
	s := Settings{Config: Config{PlacementTuning: "stable=2s,min-rate=5"}}
	if rules := s.PlacementRules(); rules.Stable != 2*time.Second || rules.MinRate != 5 || rules.Retire != 10*time.Minute {
		t.Errorf("got %+v", rules)
	}
}
