package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/ingresstest"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/ingress/plan"
)

func TestAnInvalidRowOfABatchAffectsOnlyItsQueue(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]byte{"read by the load": 48, "read by a publish": 49} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{Resign: func(uint32) { t.Error("the leader resigned") }}, func(t *testing.T, n *node) {
				n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
				n.CreateConsumer("W", nil)
				ingresstest.MustRequest[jsapi.Response](n.Node, "STREAM.CREATE.T", m{"name": "T", "subjects": []string{"t"}})
				n.PublishJob("s.a", hdrBatch, "a")
				n.damage(func(s *plan.Stream) {
					key, _, _ := s.JobRows(0).Seek([]byte{kind}, []byte{kind + 1})
					s.JobRows(0).Put(key, []byte{0x80})
				})
				for range 2 {
					n.WantError(n.Publish("s.a", ingresstest.Header(hdrBatch, "a"), "x"), jsapi.CodeClusterNotAvail, "not stored")
					n.PublishJob("t")
					serving := n.Engine()
					n.WantError(n.Publish("s.a", "", "x"), jsapi.CodeClusterNotAvail, "is quarantined")
					n.WantError(n.Send("$JS.API.CONSUMER.INFO.S.W", "", ""), jsapi.CodeClusterNotAvail, "is quarantined")
					n.wantFaults(1, 0)
					info := ingresstest.MustRequest[jsapi.StreamInfoResponse](n.Node, "STREAM.INFO.S", nil)
					if info.State.Msgs != 1 || !strings.Contains(info.Holdfast.Warnings[0], "a row of a batch") {
						t.Errorf("%+v", info.StreamInfo)
					}
					ingresstest.MustRequest[jsapi.Response](n.Node, "STREAM.MSG.GET.S", m{"seq": 1})
					if list := ingresstest.MustRequest[jsapi.StreamListResponse](n.Node, "STREAM.LIST", nil); len(list.Streams) != 2 {
						t.Errorf("%+v", list)
					}
					ingresstest.Advance(20 * time.Second)
					if n.Engine() != serving {
						t.Error("the group was interrupted again")
					}
					n.FailOver()
				}
				n.Publish("s.a", ingresstest.Header(hdrBatch, "a"), "x")
				ingresstest.MustRequest[jsapi.Response](n.Node, "STREAM.DELETE.S", nil)
				n.wantFaults(0, 0)
				n.CreateJobQueue(nil, m{jsapi.MetaHistory: "H"})
				n.PublishJob("s.a", hdrBatch, "a")
			})
		})
	}
}
