package main

import (
	"strings"
	"testing"
	"time"
)

func TestRecoveryWaitTakesADuration(t *testing.T) {
	for text, want := range map[string]time.Duration{"2m": 2 * time.Minute, "0": time.Nanosecond, "0s": time.Nanosecond} {
		file := writeSettings(t, t.TempDir(), "holdfast.yaml", "recovery-wait: "+text+"\n")
		for _, arg := range []string{"--recovery-wait=" + text, "--config=" + file} {
			if c, err := parsed(t, arg); err != nil || c.RecoveryWait != want {
				t.Errorf("%s (%s): got %v, %v; want %v", arg, text, c.RecoveryWait, err, want)
			}
		}
	}
	for _, text := range []string{"-1s", "soon"} {
		t.Setenv("HOLDFAST_RECOVERY_WAIT", text)
		if _, err := parsed(t); err == nil || !strings.Contains(err.Error(), "such as 30s") {
			t.Errorf("%s: got %v, want an error with an example", text, err)
		}
	}
}
