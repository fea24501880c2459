package integration

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/testenv"
	"github.com/holdfast-mq/holdfast/testenv/internal/harness"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

func createStream(t *testing.T, js jetstream.JetStream, cfg jetstream.StreamConfig) jetstream.Stream {
	t.Helper()
	s, err := js.CreateStream(bounded(t), cfg)
	noError(t, err)
	return s
}

// awaitInfo polls a stream until its info satisfies a condition, and returns that info.
func awaitInfo(ctx context.Context, t *testing.T, s jetstream.Stream, holds func(*jetstream.StreamInfo) bool) (info *jetstream.StreamInfo) {
	t.Helper()
	noError(t, harness.Until(ctx, 5*time.Millisecond, func() (err error) {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		info, err = s.Info(ctx)
		if err != nil || holds(info) {
			return err
		}
		text := fmt.Sprintf("stream %s: %+v", info.Config.Name, info.State)
		for _, origin := range append(info.Sources, info.Mirror) {
			text += fmt.Sprintf("\n%+v", origin)
		}
		return fmt.Errorf("%s", text)
	}))
	return info
}

func awaitMessages(t *testing.T, s jetstream.Stream, n uint64) *jetstream.StreamInfo {
	t.Helper()
	return awaitInfo(bounded(t), t, s, func(info *jetstream.StreamInfo) bool { return info.State.Msgs == n })
}

func publishAll(t *testing.T, js jetstream.JetStream, subjects ...string) {
	t.Helper()
	for _, subject := range subjects {
		_, err := js.Publish(bounded(t), subject, []byte(subject))
		noError(t, err)
	}
}

// Each side mirrors a log and drains a work queue of the other, with more data than one flow control window.
func TestCopiesCrossALeafnodeInBothDirections(t *testing.T) {
	t.Parallel()
	addr, err := testenv.NewPorts(t).Address()
	noError(t, err)
	theirs := startJetStream(t, fmt.Sprintf("jetstream { domain: old }\nleafnodes { listen: %q }", addr))
	ours := startWithFile(t, 1, fmt.Sprintf("jetstream { domain: hf }\nleafnodes { remotes: [{ url: \"nats://%s\" }] }", addr))
	sides := map[string]jetstream.JetStream{"old": testcluster.Connect(t, theirs.ClientURL()), "hf": testcluster.Connect(t, ours.Nodes[0].URL())}
	for from, to := range map[string]string{"old": "hf", "hf": "old"} {
		t.Run(from+" to "+to, func(t *testing.T) {
			t.Parallel()
			ctx, js := bounded(t), sides[from]
			log := createStream(t, js, jetstream.StreamConfig{Name: "LOG", Subjects: []string{from + ".log"}, FirstSeq: 100})
			work := createStream(t, js, jetstream.StreamConfig{
				Name: "WORK", Subjects: []string{from + ".work"}, Retention: jetstream.WorkQueuePolicy,
			})
			const count = 40
			for range count {
				for _, subject := range []string{from + ".log", from + ".work"} {
					_, err := js.Publish(ctx, subject, make([]byte, 100<<10))
					noError(t, err)
				}
			}
			noError(t, log.DeleteMsg(ctx, 110))
			remote, err := jetstream.NewWithDomain(sides[to].Conn(), from)
			noError(t, err)
			poll.For(t, "the link is up", func() bool { _, err := remote.Stream(ctx, "LOG"); return err == nil })

			mirror := createStream(t, sides[to], jetstream.StreamConfig{
				Name: "MIRROR", Mirror: &jetstream.StreamSource{Name: "LOG", Domain: from},
			})
			source := createStream(t, sides[to], jetstream.StreamConfig{
				Name: "SOURCE", Sources: []*jetstream.StreamSource{{Name: "WORK", Domain: from}},
			})
			got, want := awaitMessages(t, mirror, count-1).State, awaitMessages(t, log, count-1).State
			if got.FirstSeq != want.FirstSeq || got.LastSeq != want.LastSeq || !got.LastTime.Equal(want.LastTime) || want.Consumers != 0 {
				t.Errorf("the mirror is %+v, its origin %+v", got, want)
			}
			awaitMessages(t, source, count)
			awaitMessages(t, work, 0)
			noError(t, sides[to].DeleteStream(ctx, "SOURCE"))
			awaitInfo(ctx, t, work, func(info *jetstream.StreamInfo) bool { return info.State.Consumers == 0 })
		})
	}
}

func TestPromotedMirrorContinuesTheSourcesOfItsOrigin(t *testing.T) {
	t.Parallel()
	n := testenv.Start(t, func(cfg *node.Config) { cfg.Groups, cfg.AdminListen = 2, "127.0.0.1:0" })
	ctx, js := bounded(t), testcluster.Connect(t, n.URL())
	sources := []*jetstream.StreamSource{
		{Name: "A", SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: "a.*", Destination: "all.{{ wildcard(1) }}"}}},
	}
	createStream(t, js, jetstream.StreamConfig{Name: "A", Subjects: []string{"a.>"}})
	createStream(t, js, jetstream.StreamConfig{Name: "ALL", Sources: sources, AllowDirect: true})
	mirror := createStream(t, js, jetstream.StreamConfig{Name: "COPY", Mirror: &jetstream.StreamSource{Name: "ALL"}})
	publishAll(t, js, "a.x", "a.not.wanted", "a.y")
	awaitMessages(t, mirror, 2)
	for info := range js.ListStreams(ctx).Info() {
		if info.Config.Name == "COPY" && (info.Mirror == nil || info.Mirror.Active < 0) {
			t.Errorf("the list shows the mirror as %+v", info.Mirror)
		}
	}

	noError(t, js.DeleteStream(ctx, "ALL"))
	reply, err := js.Conn().RequestWithContext(ctx, "$JS.API.DIRECT.GET.ALL.all.y", nil)
	if noError(t, err); string(reply.Data) != "a.y" || reply.Header.Get(nats.JSStream) != "COPY" {
		t.Errorf("a direct get of the origin returns %q, %v", reply.Data, reply.Header)
	}
	awaitInfo(ctx, t, mirror, func(info *jetstream.StreamInfo) bool { return info.Mirror.Error != nil })
	running, err := n.Running()
	noError(t, err)
	metrics, err := harness.Request(ctx, "GET", running.AdminURL()+"/metrics")
	if noError(t, err); !strings.Contains(string(metrics), `holdfast_source_errors{account="$G",origin="ALL",stream="COPY"} 1`) {
		t.Error("the metrics do not show the error")
	}

	_, err = js.UpdateStream(ctx, jetstream.StreamConfig{Name: "COPY", Subjects: []string{"own"}, Sources: sources})
	noError(t, err)
	publishAll(t, js, "own", "a.z")
	info := awaitInfo(ctx, t, mirror, func(info *jetstream.StreamInfo) bool { return info.Sources[0].Seq == 4 })
	if info.State.Msgs != 4 || info.Mirror != nil {
		t.Errorf("after the promotion: %+v", info)
	}
	if _, err := js.Conn().RequestWithContext(ctx, "$JS.API.DIRECT.GET.ALL.all.y", nil); err == nil {
		t.Error("the promoted stream still replies for its origin")
	}
}

func TestJobQueueCannotBeCopied(t *testing.T) {
	t.Parallel()
	ctx, js := bounded(t), testcluster.Connect(t, testenv.Start(t).URL())
	origin := &jetstream.StreamSource{Name: "JOBS"}
	createStream(t, js, jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{"holdfast.jobs": "true"}})
	for _, cfg := range []jetstream.StreamConfig{{Name: "M", Mirror: origin}, {Name: "S", Sources: []*jetstream.StreamSource{origin}}} {
		if _, err := js.CreateStream(ctx, cfg); err == nil || !strings.Contains(err.Error(), "holdfast backup") {
			t.Errorf("stream %s: %v", cfg.Name, err)
		}
	}
	early := createStream(t, js, jetstream.StreamConfig{Name: "EARLY", Mirror: &jetstream.StreamSource{Name: "LATE"}})
	createStream(t, js, jetstream.StreamConfig{Name: "LATE", Retention: jetstream.WorkQueuePolicy, Metadata: map[string]string{"holdfast.jobs": "true"}})
	awaitInfo(ctx, t, early, func(info *jetstream.StreamInfo) bool {
		return info.Mirror.Error != nil && strings.Contains(info.Mirror.Error.Description, "holdfast backup")
	})
}
