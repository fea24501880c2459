package gateway

import (
	"encoding/json"
	"maps"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
)

func TestTheLinkCommandRejectsWhatTheGatewayWould(t *testing.T) {
	t.Parallel()
	for request, want := range map[string]string{
		"POST https://jobs.example.com/v1/queues/Q/tasks/push?id_field=id&reply=ok": "",
		"GET /v1/queues/Q/ids/a%2Fb/events?topics=token":                            "",
		"POST /v1/queues/Q/tasks/push?id_feild=id":                                  `"id_feild" is unknown`,
		"GET /v1/queues/Q/jobs/1?topics=token":                                      `"topics" is unknown`,
		"POST /v1/queues/Q/tasks/push?reuse_id=yes":                                 "can only be true",
		"POST /v1/queues/Q/jobs/1/signal/go":                                        "no route POST jobs/*/signal/*",
		"POST /v1/queues/Q/tasks/push?ttl=3M":                                       "minutes or months",
		"GET /v1/queues/Q/tasks/push":                                               "no route GET tasks/*",
	} {
		method, address, _ := strings.Cut(request, " ")
		if err := checkLink(method, address); (err == nil) != (want == "") || (err != nil && !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v, want %q", request, err, want)
		}
	}
}

// The libraries test their signers against the same table.
func TestTheTableOfLinkRoutesIsComplete(t *testing.T) {
	t.Parallel()
	data, err := os.ReadFile("../../../testenv/cases/link_routes.json")
	if err != nil {
		t.Fatal(err)
	}
	var table map[string][]string
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	want := map[string][]string{}
	for _, r := range routes {
		names := slices.Concat(r.parameters, []string{"ignore_parameters"})
		if r.method == http.MethodPost {
			names = append(names, replyParameters...)
		}
		if !r.public && !r.needsLogin {
			want[r.method+" "+r.pattern] = slices.Sorted(slices.Values(names))
		}
	}
	if !maps.EqualFunc(table, want, slices.Equal) {
		t.Errorf("the table is %v, but the gateway has %v", table, want)
	}
}
