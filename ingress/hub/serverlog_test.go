package hub

import (
	"net"
	"syscall"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestWriteToARouteThatThePeerClosedIsNoError(t *testing.T) {
	t.Parallel()
	core, logs := observer.New(zap.ErrorLevel)
	h := start(t, Config{Log: zap.New(core)})
	for errno, want := range map[syscall.Errno]int{syscall.ECONNRESET: 0, syscall.EPIPE: 0, syscall.ENOBUFS: 1} {
		serverLog{logger: h.out, hub: h}.Errorf("127.0.0.1:1 - rid:16 - Error flushing: %v", &net.OpError{Op: "writev", Err: errno})
		if got := len(logs.TakeAll()); got != want {
			t.Errorf("%v: %d errors were logged, want %d", errno, got, want)
		}
	}
}
