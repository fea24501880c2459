package console

import (
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi"
)

func TestAddedJobGoesOnlyToASubjectOfItsQueue(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ subjects, tenantToken, fields, subject, reply string }{
		{"q.>", "", `"task":"send"`, "q.send", `"seq":"7"`},
		{"q.>", "", `"task":"q.send"`, "q.send", `"seq":"7"`},
		{"mail.*", "", `"task":"mail.send"`, "mail.send", `"seq":"7"`},
		{"q.*.>", "2", `"task":"send","tenant":"acme"`, "q.acme.send", `"seq":"7"`},
		{"q.*.>", "2", `"task":"send"`, "", "give a tenant"},
		{"mail.*", "", `"task":"orders.new"`, "", "matches mail.*"},
		{"q.>", "", `"task":"a b"`, "", "not a task"},
		{"q.>", "", `"task":"send","key":"k\r\nNats-Rollup: all"`, "", "control character"},
	} {
		b := newRecordingBackend()
		queue := b.report.Streams[0].Config
		queue.Subjects, queue.Metadata[jsapi.MetaTenantToken] = []string{c.subjects}, c.tenantToken
		w := serve(t.Context(), b, http.MethodPost, "add", `{"account":"A","stream":"Q",`+c.fields+`}`)
		if got := strings.Join(b.subjects, " "); got != c.subject || !strings.Contains(w.Body.String(), c.reply) {
			t.Errorf("%+v: published to %q, and replied %s", c, got, w.Body)
		}
	}
}
