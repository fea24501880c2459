package main

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	holdfast "github.com/holdfast-mq/holdfast/clients/go"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/shell"
	"github.com/holdfast-mq/holdfast/node"
	"github.com/holdfast-mq/holdfast/node/secret"
	"github.com/holdfast-mq/holdfast/testenv/poll"
	"github.com/holdfast-mq/holdfast/testenv/testcluster"
)

// enqueueUntil enqueues with a token, through the library and through the gateway, until the call of stop. Each call of
// await waits for further jobs of both.
func enqueueUntil(g gatewayTest, token string) (await, stop func()) {
	client := value(holdfast.Connect(strings.Replace(g.url, "//", "//"+token+"@", 1)))(g.t)
	task := holdfast.NewTask[int, int]("SHOP", "a")
	var stopped atomic.Bool
	var producers sync.WaitGroup
	var direct, overHTTP atomic.Int64
	producers.Go(func() {
		for ; !stopped.Load() && g.t.Context().Err() == nil; direct.Add(1) {
			if _, err := task.Enqueue(g.t.Context(), client, 1); err != nil {
				g.t.Error(err)
			}
		}
	})
	producers.Go(func() {
		for ; !stopped.Load() && g.t.Context().Err() == nil; overHTTP.Add(1) {
			g.expect("POST /tasks/a", "1", "202", "Authorization: Bearer "+token)
		}
	})
	await = func() {
		a, b := direct.Load(), overHTTP.Load()
		poll.For(g.t, "further jobs", func() bool { return direct.Load() > a+5 && overHTTP.Load() > b+5 })
	}
	return await, func() {
		stopped.Store(true)
		producers.Wait()
		client.Close()
	}
}

func TestTokensAreRotatedWithoutAFailedRequest(t *testing.T) {
	t.Parallel()
	dir, old, next, oldAdmin, nextAdmin := t.TempDir(), secret.New(), secret.New(), secret.New(), secret.New()
	clientFile, adminFile := writeSettings(t, dir, "client", old), writeSettings(t, dir, "admin", oldAdmin)
	c := testcluster.Start(t, 1, testcluster.Options{Configure: func(cfg *node.Config) {
		cfg.ClientTokenFile, cfg.AdminTokenFile = clientFile, adminFile
	}})
	q := queueTest{t: t, url: c.Nodes[0].URL()}
	q.want(shell.ExitOK, "add SHOP --token "+old)
	g := startGateway(q, "--token", old+"\n"+next)
	wantStatus := func(code int, tokens string) {
		file := writeSettings(t, dir, "operator", tokens)
		wantRun(t, code, []string{"cluster", "status", "--admin", c.Running("n1").AdminURL(), "--admin-token-file", file})
	}

	awaitOld, stopOld := enqueueUntil(g, old)
	awaitOld()
	writeSettings(t, dir, "client", old+"\n"+next)
	writeSettings(t, dir, "admin", oldAdmin+"\n"+nextAdmin)
	q.must(c.Running("n1").Reload())
	awaitNext, stopNext := enqueueUntil(g, next)
	defer stopNext()
	awaitOld()
	awaitNext()
	wantStatus(shell.ExitOK, oldAdmin)
	wantStatus(shell.ExitOK, nextAdmin+"\n"+oldAdmin)
	stopOld()

	writeSettings(t, dir, "client", next)
	writeSettings(t, dir, "admin", nextAdmin)
	q.must(c.Running("n1").Reload())
	awaitNext()
	g.expect("POST /tasks/a", "1", "401", "Authorization: Bearer "+old)
	wantStatus(shell.ExitFailed, oldAdmin)
}
