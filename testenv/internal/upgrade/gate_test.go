package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

func gatedStream() jetstream.StreamConfig {
	return jetstream.StreamConfig{Name: "GATED", Subjects: []string{"gated"}, AllowMsgTTL: true}
}

// checkGated expects an upgraded leader to reject a feature that the first release lacks, with the remedy.
func (c *client) checkGated(t *testing.T) {
	t.Helper()
	c.retry(t, "asking for a new feature", func(ctx context.Context) error {
		_, err := c.js.CreateStream(ctx, gatedStream())
		if err == nil {
			t.Fatal("a stream with allow_msg_ttl was created while an old node runs")
		}
		if text := err.Error(); strings.Contains(text, "allow_msg_ttl") && strings.Contains(text, "upgrade every node") {
			return nil
		}
		return err
	})
}

// checkUngated expects the same feature to work.
func (c *client) checkUngated(t *testing.T) {
	t.Helper()
	var s jetstream.Stream
	c.retry(t, "using a new feature", func(ctx context.Context) (err error) {
		if s, err = c.js.CreateStream(ctx, gatedStream()); err == nil {
			_, err = c.js.Publish(ctx, "gated", nil, jetstream.WithMsgTTL(time.Second))
		}
		return err
	})
	c.retry(t, "waiting for a TTL", func(ctx context.Context) error {
		if _, err := s.GetMsg(ctx, 1); !errors.Is(err, jetstream.ErrMsgNotFound) {
			return errors.Join(fmt.Errorf("message 1 of %s has not expired", gatedStream().Name), err)
		}
		return nil
	})
}
