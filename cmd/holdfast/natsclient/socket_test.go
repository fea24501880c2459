package natsclient

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestASocketClosesAfterSilenceButNotDuringASlowTransfer(t *testing.T) {
	for name, tc := range map[string]struct{ download, upload, closesAfter time.Duration }{
		"idle":        {closesAfter: 8 * time.Second},
		"downloading": {download: time.Minute, closesAfter: 68 * time.Second},
		"uploading":   {upload: time.Minute, closesAfter: time.Minute},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			client, server := net.Pipe()
			go func() {
				for ; time.Since(began) <= tc.download; <-time.After(5 * time.Second) {
					_, _ = server.Write([]byte("x"))
				}
			}()
			_, err := io.ReadAll(newSocket(client, time.Second, func() bool { return time.Since(began) < tc.upload }))
			if !errors.Is(err, errSilent) || time.Since(began) != tc.closesAfter {
				t.Errorf("%s: %v after %s, want %s", name, err, time.Since(began), tc.closesAfter)
			}
		})
	}
}
