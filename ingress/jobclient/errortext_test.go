package jobclient

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-mq/holdfast/ingress/jsapi/errortext"
)

func TestErrorSummaryLeavesOutStacks(t *testing.T) {
	t.Parallel()
	const python = "Traceback (most recent call last):\n  File \"a.py\", line 3, in f\n    g()"
	for _, c := range [][2]string{
		{"KeyError: 'to'\n" + python + "\nOSError: its cause", "KeyError: 'to'"},
		{python + "\nsmtp.SendError: full", "smtp.SendError: full"},
		{"exit status 1: " + python + "\nKeyError: 'to'", "exit status 1: KeyError: 'to'"},
		{"Error: failed at noon\n    at f (a.js:1:2)", "Error: failed at noon"},
		{"panic: boom\n\ngoroutine 7 [running]:\nmain.f()", "panic: boom"},
		{"java.io.IOException: x\n\tat a.B.c(B.java:1)", "java.io.IOException: x"},
	} {
		for _, text := range []string{c[0], strings.NewReplacer("\n", " ", "\t", " ").Replace(c[0])} {
			if got := errortext.Summary(text); got != c[1] {
				t.Errorf("%q: got %q, want %q", text, got, c[1])
			}
		}
	}
}

func TestHTTPStatusesHaveTheirOwnErrorGroups(t *testing.T) {
	t.Parallel()
	for pattern, apart := range map[string]bool{
		"HTTP #": true, "HTTP/1.1 #": true, "HTTPError: HTTP Error #: x": true, "Request failed with status code #": true,
		`{"statusCode":#}`: true, "status=#": true, "GET https://a.example/x: #": true, "the API responded with #.": true,
		"# from the API": true, "HTTP_#": true,
		"order # not found": false, "user# is gone": false, "GET https://a.example/code/#": false, "HTTP 1#": false,
	} {
		id := func(status, order int) string {
			return ErrorGroupID("nak", fmt.Sprint(strings.Replace(pattern, "#", fmt.Sprint(status), 1), " in job ", order))
		}
		if missing := id(http.StatusNotFound, 1); missing != id(http.StatusNotFound, 500) ||
			apart != (missing != id(http.StatusInternalServerError, 1)) {
			t.Errorf("%q: want a group for each status: %v", pattern, apart)
		}
	}
}
