package upgrade

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

// backUpStream returns the archive that "nats stream backup" would save.
func backUpStream(t *testing.T, js jetstream.JetStream, name string) (archive []byte) {
	sub, err := js.Conn().SubscribeSync(nats.NewInbox())
	must(t, err)
	request(t, js, "$JS.API.STREAM.SNAPSHOT."+name, fmt.Appendf(nil, `{"deliver_subject":%q}`, sub.Subject), new(jsapi.Response))
	for {
		m, err := sub.NextMsgWithContext(bounded(t))
		must(t, err)
		if status := m.Header.Get("Status"); status != "" && status != "204" {
			t.Fatalf("backup of %s: %v", name, m.Header)
		}
		if len(m.Data) == 0 {
			return archive
		}
		archive = append(archive, m.Data...)
		if m.Reply != "" {
			must(t, m.Respond(nil))
		}
	}
}

// checkStreamArchive restores the fixture's archived stream on an empty node, compares it, and drains its consumers.
func checkStreamArchive(t *testing.T, m *manifest, archive []byte) {
	js := connect(t, startNode(t, m, t.TempDir()).URL(), nats.NoReconnect())
	name, want := m.Archived, m.Streams[m.Archived]
	body, err := json.Marshal(map[string]any{"config": want.Config, "state": want.State})
	must(t, err)
	var begun jsapi.RestoreResponse
	request(t, js, "$JS.API.STREAM.RESTORE."+name, body, &begun)
	for _, chunk := range append(slices.Collect(slices.Chunk(archive, 64<<10)), nil) {
		request(t, js, begun.DeliverSubject, chunk, new(jsapi.Response))
	}

	got := readStreams(t, js)
	want.Created = got[name].Created // a restore sets it
	compareStreams(t, "after a stream restore", map[string]stream{name: want}, got)
	checkDuplicates(t, js, got)
	for key, messages := range m.Unacked {
		consumerName, ok := strings.CutPrefix(key, name+"/")
		if !ok {
			continue
		}
		var rest []unacked
		for _, u := range messages {
			if u.Deliveries > 1 { // an archive of 0.3.0 does not name the latest delivery, which a nak must match
				request(t, js, u.Reply, []byte("+ACK"), nil)
			} else {
				rest = append(rest, u)
			}
		}
		c, err := js.Consumer(bounded(t), name, consumerName)
		must(t, err)
		drain(t, js, c, rest)
	}
}
