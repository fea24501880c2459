package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/poll"
)

// wantReply sends a request until its reply contains all the texts.
func (c *client) wantReply(t *testing.T, m *nats.Msg, texts ...string) {
	t.Helper()
	poll.For(t, c.name+", sending to "+m.Subject, func() error {
		reply, err := c.js.Conn().RequestMsg(m, nats.DefaultTimeout)
		if err != nil {
			return err
		}
		for _, text := range texts {
			if !strings.Contains(string(reply.Data), text) {
				return fmt.Errorf("the reply lacks %s: %s", text, reply.Data)
			}
		}
		return nil
	})
}

func historyRequest() *nats.Msg {
	return &nats.Msg{
		Subject: "$JS.API.STREAM.CREATE.MAIL_HISTORY",
		Data:    []byte(`{"name":"MAIL_HISTORY","metadata":{"holdfast.history_for":"MAIL"}}`),
	}
}

// checkJobControlGated expects an upgraded leader to reject job control while an old node runs. It uses the queues of
// writeJobs.
func (c *client) checkJobControlGated(t *testing.T) {
	t.Helper()
	const remedy = "upgrade every node"
	c.wantReply(t, historyRequest(), "10052", remedy)
	for _, verb := range []string{"INFO", "LIST", "CANCEL", "RUN"} {
		c.wantReply(t, &nats.Msg{Subject: "$JS.API.JOB." + verb + ".MAIL", Data: []byte(`{"seq":7}`)}, "10003", remedy)
	}
	for name, value := range map[string]string{"Holdfast-Max-Attempts": "2", "Holdfast-Timeout": "1m"} {
		c.wantReply(t, &nats.Msg{Subject: "MAIL.jobs", Header: nats.Header{name: {value}}}, "10003", remedy)
	}
}

// checkJobControl expects job control to work on the jobs that the old release stored.
func (c *client) checkJobControl(t *testing.T) {
	t.Helper()
	c.wantReply(t, historyRequest(), `"did_create":true`)
	c.wantReply(t, &nats.Msg{Subject: "$JS.API.JOB.INFO.MAIL", Data: []byte(`{"seq":7}`)}, `"state":"ready"`)
	for state, text := range map[string]string{"running": `"attempts":1`, "blocked": `"held_by":"key"`} {
		c.wantReply(t, &nats.Msg{Subject: "$JS.API.JOB.LIST.MAIL", Data: fmt.Appendf(nil, `{"state":%q}`, state)}, text)
	}
}
