package holdfast

import (
	"errors"
	"maps"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestSignedLinksEqualTheSharedVectors(t *testing.T) {
	cases := must(decode[[]struct {
		Secret, Method, Link string
		Segments             []string
		Parameters           map[string]string
		Issued, Expires      int64
	}](must(os.ReadFile("../../testenv/cases/links.json"))))
	equal(t, len(cases) > 0, true)
	for _, c := range cases {
		synctest.Test(t, func(t *testing.T) {
			<-time.After(time.Until(time.Unix(c.Issued, 9e8)))
			query := url.Values{}
			for name, value := range c.Parameters {
				query.Set(name, value)
				if name == "topics" || name == "headers" {
					query[name] = strings.Split(value, ",")
				}
			}
			signer := must(NewLinkSigner("https://example.com/jobs/", c.Secret+"\nthe-older-secret\n"))
			link := must(signer.Sign(c.Method, c.Segments, time.Duration(c.Expires-c.Issued)*time.Second, query))
			equal(t, link, "https://example.com/jobs"+c.Link)
		})
	}
}

func TestSignedLinksRejectMistakes(t *testing.T) {
	rejects := func(want string) func(any, error) {
		return func(_ any, err error) {
			t.Helper()
			if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want an error about %q", err, want)
			}
		}
	}
	secret, job := strings.Repeat("s", 32), []string{"Q", "jobs", "1"}
	for _, gateway := range []string{"", "example.com", "https://", "https://u:p@example.com", "https://example.com?a", ":"} {
		rejects("URL")(NewLinkSigner(gateway, secret))
	}
	rejects("secret new")(NewLinkSigner("https://example.com", ""))
	rejects("secret new")(NewLinkSigner("https://example.com", secret[1:]+"\n"))
	rejects("NewLinkSigner")(new(LinkSigner).Sign("GET", job, time.Hour, nil))

	signer := must(NewLinkSigner("https://example.com", secret))
	rejects("method")(signer.Sign("get", job, time.Hour, nil))
	rejects("lifetime")(signer.Sign("GET", job, 3600, nil))
	for _, path := range [][]string{{"Q/jobs/1"}, {"v1", "queues", "Q"}, {"Q", "ids", ""}, {"Q", "ids", ".."}} {
		rejects("path")(signer.Sign("GET", path, time.Hour, nil))
	}
	for name, values := range (url.Values{"expires": {"1"}, "tenant": {""}, "headers": nil, "topics": {"a,log"}, "value": {"1", "2"}}) {
		rejects(name)(signer.Sign("GET", job, time.Hour, url.Values{name: values}))
	}
}

func TestTheLinkOfATaskHasItsOptions(t *testing.T) {
	signer := must(NewLinkSigner("https://example.com", strings.Repeat("s", 32)))
	refund := NewTask[int, any]("PAY", "refund")
	charge := NewTask[int, any]("PAY", "charge", MaxAttempts(1), Key("ledger"), TTL(30*time.Second), Header("A", "b"), OnFailure(refund))
	link := must(charge.SignLink(signer, time.Hour, url.Values{"key": {"other"}, "reuse_id": {"true"}}))
	if !strings.Contains(link, "/v1/queues/PAY/tasks/charge?failure_task=true&fixed_headers=%7B%22A%22%3A%22b%22%7D&key=other&max_attempts=1&reuse_id=true&ttl=30s&issued=") {
		t.Errorf("the link is %s", link)
	}
	_, err := NewTask[int, any]("PAY", "once", ID("a")).SignLink(signer, time.Hour, nil)
	wantError(t, err, ErrInvalid, "id_field")
}

func TestALinkHasOnlyTheRoutesAndParametersOfTheGateway(t *testing.T) {
	routes := must(decode[map[string][]string](must(os.ReadFile("../../testenv/cases/link_routes.json"))))
	signer := must(NewLinkSigner("https://jobs.example.com", strings.Repeat("s", minLinkSecret)))
	sign := func(route string, query url.Values) error {
		method, path, _ := strings.Cut(route, " ")
		_, err := signer.Sign(method, strings.Split("Q/"+path, "/"), time.Hour, query)
		return err
	}
	for route, known := range routes {
		for _, name := range slices.Concat(slices.Collect(maps.Values(routes))...) {
			equal(t, sign(route, url.Values{name: {"true"}}) == nil, slices.Contains(known, name))
		}
	}
	for _, route := range []string{"GET tasks/t", "POST jobs/1", "POST ids/a/signal/go"} {
		wantError(t, sign(route, nil), ErrInvalid, "no route")
	}
	_, err := numberTask.SignLink(signer, time.Hour, url.Values{"id_feild": {"id"}})
	wantError(t, err, ErrInvalid, "no parameter id_feild")
}
