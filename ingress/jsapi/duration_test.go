package jsapi

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "0": 0, "0d": 0, "2d": 48 * time.Hour, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour,
		"1d1ms": 24*time.Hour + time.Millisecond, "-1d1h": -25 * time.Hour, "106751d": 106751 * 24 * time.Hour,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %v (%v), want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "30", "d", "-d", "1h2d", "1d2d", "1d-1h", "1d5", "1day", "1 d", "106752d", "106751d24h"} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

func TestJobDurationsAreStoredInGoSyntax(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct{ key, value, stored string }{
		{MetaRetryMax, "2d", "48h"},
		{MetaRetryMax, "1d30m", "24h30m"},
		{MetaRetryMax, "90s", "90s"},
		{MetaRetryBase, "0d", "0s"},
		{MetaRate, "100/s", "100/1s"},
		{MetaRate, "100/m", "100/1m"},
		{MetaRate, "5/d", "5/24h"},
		{MetaRate, "5/0.5d", "5/12h"},
		{MetaRate, "5/60s", "5/60s"},
		{MetaRate, "5/2d", ""},
		{MetaRate, "5/1", ""},
		{MetaRetryMax, "367d", ""},
	} {
		cfg := &ConsumerConfig{Durable: "w", Metadata: map[string]string{tc.key: tc.value}}
		if err := checkJobConsumer(cfg); (err != nil) != (tc.stored == "") || err == nil && cfg.Metadata[tc.key] != tc.stored {
			t.Errorf("%s=%s is stored as %q (%v), want %q", tc.key, tc.value, cfg.Metadata[tc.key], err, tc.stored)
		}
	}
}
