package integration

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// A counter adds up those of its sources and its own increments, and stores what JetStream stores.
func TestCountersAggregateThroughSources(t *testing.T) {
	t.Parallel()
	want := []string{
		`{"val":"5"} 5 {"EU":{"eu.hits":"5"}}`,
		`{"val":"12"} 7 {"EU":{"eu.hits":"5"},"US":{"us.hits":"7"}}`,
		`{"val":"112"} 100 {"EU":{"eu.hits":"5"},"US":{"us.hits":"7"}}`,
		`{"val":"110"} -2 {"EU":{"eu.hits":"3"},"US":{"us.hits":"7"}}`,
	}
	servers := map[string]string{
		"JetStream": startJetStream(t, "jetstream {}").ClientURL(), "Holdfast": startWithFile(t, 1, "jetstream {}").Nodes[0].URL(),
	}
	for name, url := range servers {
		js, ctx := testcluster.Connect(t, url), bounded(t)
		cfg := jetstream.StreamConfig{Name: "ALL", Subjects: []string{"all.*"}, AllowMsgCounter: true}
		for region, prefix := range map[string]string{"EU": "eu", "US": "us"} {
			createStream(t, js, jetstream.StreamConfig{Name: region, Subjects: []string{prefix + ".*"}, AllowMsgCounter: true})
			cfg.Sources = append(cfg.Sources, &jetstream.StreamSource{
				Name: region, SubjectTransforms: []jetstream.SubjectTransformConfig{{Source: prefix + ".>", Destination: "all.>"}},
			})
		}
		all := createStream(t, js, cfg)
		var got []string
		for i, add := range [][2]string{{"eu.hits", "+5"}, {"us.hits", "7"}, {"all.hits", "100"}, {"eu.hits", "-2"}} {
			_, err := js.PublishMsg(ctx, &nats.Msg{Subject: add[0], Header: nats.Header{jsapi.HdrIncr: {add[1]}}})
			noError(t, err)
			awaitMessages(t, all, uint64(i+1))
			m, err := all.GetLastMsgForSubject(ctx, "all.hits")
			noError(t, err)
			got = append(got, fmt.Sprintf("%s %s %s", m.Data, m.Header.Get(jsapi.HdrIncr), m.Header.Get(jsapi.HdrCounterSources)))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}
