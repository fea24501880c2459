package jsapi

import (
	"testing"
	"time"
)

func TestParseDuration(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"90s": 90 * time.Second, "0": 0, "0d": 0, "2d": 48 * time.Hour, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour,
		"1d1ms": 24*time.Hour + time.Millisecond, "30": 30 * time.Second, "5min": 5 * time.Minute, "1.5 Hours": 90 * time.Minute,
		"1 day 12 hours": 36 * time.Hour, "-5 secs": -5 * time.Second, "250 MS": 250 * time.Millisecond,
		"-1d1h": -25 * time.Hour, "106751d": 106751 * 24 * time.Hour,
	} {
		if got, err := ParseDuration(text); got != want || err != nil {
			t.Errorf("%q is %v (%v), want %v", text, got, err, want)
		}
	}
	for _, text := range []string{
		"", " ", "d", "-d", "min", "1h2d", "1d2d", "1d-1h", "1d5", "1 30", "1 30s", "inf", "1e3", "5 months", "106752d", "106751d24h",
	} {
		if got, err := ParseDuration(text); err == nil {
			t.Errorf("%q is accepted as %v", text, got)
		}
	}
}

func TestJobDurationsAreStoredAsOlderReleasesReadThem(t *testing.T) {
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
		{MetaRate, "5/0", ""},
		{MetaRate, "5/", ""},
		{MetaRate, "5/10", "5/10s"},
		{MetaRate, "5/minute", "5/1m"},
		{MetaRetryMax, "2 hours", "2h"},
		{MetaTenantRate, "5/d", "5/d"},
		{MetaTenantRate, "5/min", "5/m"},
		{MetaTenantRate, "5/10 secs", "5/10s"},
		{MetaRetryMax, "367d", ""},
	} {
		cfg := &ConsumerConfig{Durable: "w", Metadata: map[string]string{tc.key: tc.value}}
		err := normalizeJobConsumer(cfg, new(ConsumerEnv))
		wrongValue := err == nil && cfg.Metadata[tc.key] != tc.stored
		if (err != nil) != (tc.stored == "") || wrongValue {
			t.Errorf("%s=%s is stored as %q (%v), want %q", tc.key, tc.value, cfg.Metadata[tc.key], err, tc.stored)
		}
	}
}
