package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/testenv/poll"
)

func TestWorkURLTurnsStatusesIntoOutcomes(t *testing.T) {
	t.Parallel()
	key := []byte(strings.Repeat("k", 32))
	secret := filepath.Join(t.TempDir(), "secret")
	w := startWorkTest(t, "--max-deliver 2")
	w.must(os.WriteFile(secret, []byte("whsec_"+base64.StdEncoding.EncodeToString(key)+"\n"), 0o600))

	var mu sync.Mutex
	requests := map[string][]http.Header{}
	endpoint := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(r.Header.Get("webhook-id") + "." + r.Header.Get("webhook-timestamp") + "." + string(body)))
		if r.Header.Get("webhook-signature") != "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)) ||
			r.Method != http.MethodPost || r.URL.Path != "/hidden" {
			t.Errorf("%s %s is unsigned or redirected: %v", r.Method, r.URL, r.Header)
		}
		mu.Lock()
		requests[string(body)] = append(requests[string(body)], r.Header)
		mu.Unlock()
		switch string(body) {
		case "good":
			out.WriteHeader(http.StatusCreated)
			_, _ = io.WriteString(out, "receipt")
		case "busy":
			out.Header().Set("Retry-After", "3600")
			out.WriteHeader(http.StatusTooManyRequests)
		case "malformed":
			http.Error(out, "no recipient", http.StatusUnprocessableEntity)
		case "broken":
			http.Error(out, "database down", http.StatusInternalServerError)
		case "moved":
			http.Redirect(out, r, "/elsewhere", http.StatusTemporaryRedirect)
		case "dropped":
			panic(http.ErrAbortHandler)
		case "endless":
			for err := error(nil); err == nil; {
				_, err = out.Write(make([]byte, 4096))
			}
		}
	}))
	t.Cleanup(endpoint.Close)
	w.publish("good", nats.Header{
		"Holdfast-Id": {"order-7"}, "Holdfast-Tenant": {"acme"}, "Holdfast-Key": {"k"}, "traceparent": {"00-1-2-01"},
		"Content-Type": {"text/plain"}, "Authorization": {"Bearer mine"},
	})
	for _, payload := range []string{"busy", "malformed", "broken", "moved", "dropped", "endless"} {
		w.publish(payload, nil)
	}
	p := w.start("--concurrency 3 --url " + endpoint.URL + "/hidden --secret-file " + secret)
	w.awaitStored("Q_HISTORY", 6)
	p.awaitLog("returned to the queue: HTTP 429", 1)
	p.stop()

	for seq, texts := range map[string][]string{
		"1": {"State done", "Result receipt"},
		"2": {"State delayed", "Attempts 0/2"},
		"3": {"State dead", "Attempts 1/2", "term: HTTP 422 Unprocessable Entity: no recipient"},
		"4": {"State dead", "Attempts 2/2", "nak: HTTP 500 Internal Server Error: database down"},
		"5": {"State dead", "HTTP 307 Temporary Redirect (redirects are not followed"},
		"6": {"State dead", "Attempts 2/2", "EOF"},
	} {
		if out := w.wantOf("job", shell.ExitOK, "info Q "+seq, texts...) + p.log(); strings.Contains(out, "/hidden") {
			t.Errorf("the URL is shown:\n%s", out)
		}
	}
	if job := w.job(jsapi.VerbJobInfo, 7); job.State != jsapi.JobDone || len(job.Result) != jsapi.MaxJobValue || !job.ResultTruncated {
		t.Errorf("after an endless reply, the job is %s with %d bytes", job.State, len(job.Result))
	}
	mu.Lock()
	defer mu.Unlock()
	good, broken := requests["good"][0], requests["broken"]
	for name, want := range map[string]string{
		"Holdfast-Queue": "Q", "Holdfast-Seq": "1", "Holdfast-Subject": "q.run", "Holdfast-Attempt": "1",
		"Holdfast-Id": "order-7", "Holdfast-Tenant": "acme", "Traceparent": "00-1-2-01", "Content-Type": "text/plain",
		"Holdfast-Key": "k", "Authorization": "",
	} {
		if got := good.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if id := broken[0].Get("Webhook-Id"); id != broken[1].Get("Webhook-Id") || id == good.Get("Webhook-Id") {
		t.Errorf("Webhook-Id must be the same in each attempt, and differ between jobs: %v, %v", broken, good)
	}
}

func TestWorkURLTurnsA429IntoAHold(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 1")
	var rejected atomic.Int64
	endpoint := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Holdfast-Tenant") != "" {
			rejected.Add(1)
			out.Header().Set("Retry-After", "3600")
			out.WriteHeader(http.StatusTooManyRequests)
		}
	}))
	t.Cleanup(endpoint.Close)
	w.wantOf("work", shell.ExitUsage, "Q true --hold-on-429 tenant", "needs --url")
	w.wantOf("work", shell.ExitUsage, "Q --hold-on-429 all --url "+endpoint.URL, "give tenant, limit or queue")

	for _, tenant := range []string{"a", "b", "a", "b"} {
		w.publish("", nats.Header{"Holdfast-Tenant": {tenant}})
	}
	p := w.start("--hold-on-429 tenant --url " + endpoint.URL)
	p.awaitLog("with a hold", 2) // without the flag, these two would pause the worker
	w.publish("", nil)
	w.awaitStored("Q_HISTORY", 1)
	p.stop()
	w.wantOf("job", shell.ExitOK, "info Q 1", "State delayed", "Attempts 0/1")
	if rejected.Load() != 2 || strings.Contains(p.log(), "ignored") {
		t.Errorf("%d requests were rejected, want 2 and no warning:\n%s", rejected.Load(), p.log())
	}

	w.publish("", nats.Header{"Holdfast-Tenant": {"c"}})
	p = w.start("--hold-on-429 queue --url " + endpoint.URL)
	p.awaitLog("with a hold", 1)
	p.stop()
	w.publish("", nil)
	if job := w.job(jsapi.VerbJobInfo, 7); job.HeldBy != "hold" {
		t.Errorf("after a hold of the queue, another tenant's job waits for %q", job.HeldBy)
	}
}

func TestWorkURLEndsRequestsThatHang(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "--max-deliver 1")
	arrived := make(chan struct{}, 8)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		<-r.Context().Done()
	}))
	t.Cleanup(endpoint.Close)

	w.publish("", nil)
	p := w.start("--grace 0s --request-timeout 1h --url " + endpoint.URL)
	poll.Until(t, func(ctx context.Context) error {
		select {
		case <-arrived:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	p.awaitLog("requests are not signed", 1)
	p.stop()
	w.wantOf("job", shell.ExitOK, "info Q 1", "Attempts 0/1")

	w.start("--request-timeout 50ms --url " + endpoint.URL)
	w.wantOf("job", 5, "wait Q 1", "no complete reply within 50ms (--request-timeout)")
}

func TestWorkURLKeepsAttemptsThroughAnOutage(t *testing.T) {
	t.Parallel()
	const jobs = 20
	w := startWorkTest(t, "--max-deliver 1")
	var back atomic.Bool
	endpoint := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, _ *http.Request) {
		if !back.Load() {
			out.WriteHeader(http.StatusBadGateway)
		}
	}))
	t.Cleanup(endpoint.Close)
	for range jobs {
		w.publish("", nil)
	}
	p := w.start("--concurrency 4 --url " + endpoint.URL)
	p.awaitLog("the endpoint is down", 1)
	back.Store(true)
	w.awaitStored("Q", 0)
	p.stop()
	if n := strings.Count(p.log(), ": done\n"); n != jobs {
		t.Errorf("%d jobs are done, want %d", n, jobs)
	}
}

func TestWorkURLRejectsBadFlags(t *testing.T) {
	t.Parallel()
	w := startWorkTest(t, "")
	dir, url := t.TempDir(), "http"+strings.TrimPrefix(w.url, "nats")
	for name, text := range map[string]string{"empty": "\n", "short": "aHVudGVyMg==", "plain": "hunter2, and a much longer phrase!"} {
		w.must(os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
		w.wantOf("work", shell.ExitUsage, "Q --url "+url+" --secret-file "+filepath.Join(dir, name), "at least 24 bytes in base64")
	}
	w.wantOf("work", shell.ExitUsage, "Q --url "+url+" --secret-file "+filepath.Join(dir, "missing"), "no such file")
	w.wantOf("work", shell.ExitUsage, "Q --url "+w.url, "--url is not valid")
	w.wantOf("work", shell.ExitUsage, "Q true --url "+url, "either a program or --url")
	w.wantOf("work", shell.ExitUsage, "Q true --request-timeout 1s", "need --url")
}
