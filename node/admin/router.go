package admin

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-mq/holdfast/node/admin/console"
	"github.com/holdfast-mq/holdfast/node/config"
)

// router has the routes of the listener. The read-only token reaches only those that were added with handleRead.
type router struct {
	mux *http.ServeMux
	// readable has every pattern, and whether the read-only token may use it.
	readable map[string]bool
}

func newRouter() *router { return &router{mux: http.NewServeMux(), readable: make(map[string]bool)} }

// handle adds a route that needs the admin token.
func (t *router) handle(pattern string, h http.HandlerFunc) {
	t.mux.Handle(pattern, h)
	t.readable[pattern] = false
}

// handleRead adds a GET route that changes nothing, reveals no credential and puts little load on the node.
func (t *router) handleRead(path string, h http.HandlerFunc) {
	t.mux.Handle("GET "+path, h)
	t.readable["GET "+path] = true
}

// serve serves a request that may use its route.
func (t *router) serve(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.URL.Path, "/v1/") { // holdfast dev serves these routes on the same port
		http.Error(w, "404 page not found: this is a node's admin port; for the HTTP API, run holdfast http "+
			"and use its port, which is 8080 by default", http.StatusNotFound)
		return
	}
	t.mux.ServeHTTP(w, r)
}

// needsAdminToken reports whether a request is for a route that the read-only token cannot use.
func (t *router) needsAdminToken(r *http.Request) bool {
	_, pattern := t.mux.Handler(r)
	return pattern != "" && !t.readable[pattern] // without a pattern, the mux replies that there is no such route
}

// serveReadOnly serves a request that has the read-only token.
func (t *router) serveReadOnly(w http.ResponseWriter, r *http.Request) {
	if t.needsAdminToken(r) {
		replyJSON(w, http.StatusForbidden, Problem{Error: fmt.Sprintf(
			"this token is read-only, so nothing was done; %s %.64s needs the token in the node's %s",
			r.Method, r.URL.EscapedPath(), config.TokenFlag)})
		return
	}
	t.serve(w, r.WithContext(console.WithReadOnly(r.Context())))
}
