package scenarios_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// The route to the metadata leader can be slower than the commits with which the stream's leader deletes the stream.
func TestADeleteThatArrivesAfterItsEffectDoesNotFail(t *testing.T) {
	t.Parallel()
	for name, seen := range map[string]record.StreamPhase{"being deleted": record.StreamDeleting, "gone": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inWorld(t, Config{}, func(t *testing.T, meta *node) {
				meta.CreateStream(nil)
				meta.EndTerm()
				leader := meta.addNode("n2", Config{})
				leader.Lead()
				if seen == record.StreamDeleting {
					leader.Term.Hold()
				}
				request := Msg{Subject: "$JS.API.STREAM.DELETE.S", Reply: meta.NewInbox()}
				leader.Hub.Client.Inject(request)
				pass(100 * time.Millisecond)
				if got := phase(meta); got != seen {
					t.Fatalf("the stream is %q", got)
				}
				meta.Hub.Client.Inject(request)
				meta.WantError(meta.Send(request.Subject, "", ""), jsapi.CodeStreamNotFound, "") // another request

				repliers := []*node{leader, meta}
				if seen == record.StreamDeleting {
					meta.WantNoReply(request.Reply, "the stream's leader replies")
					leader.Term.Release()
					repliers = repliers[:1]
				}
				for _, n := range repliers {
					if body := n.Reply(request.Reply).Body; !strings.Contains(body, `"success":true`) {
						t.Errorf("%s replied %s", n.Name, body)
					}
				}
			})
		})
	}
}
