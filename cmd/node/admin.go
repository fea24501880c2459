package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/config"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/console"
	"github.com/holdfast-mq/holdfast/cmd/node/internal/frontend"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/storage/record"
)

// Bounds of the admin listener.
const (
	adminMaxHeader     = 64 << 10
	adminHeaderTimeout = 5 * time.Second
	adminIdleTimeout   = time.Minute
	// adminCloseTimeout is how long an answer in progress may take when the node stops.
	adminCloseTimeout = time.Second
	// operateTimeout bounds what an operator's request may wait for.
	operateTimeout = time.Minute
)

// admin is the listener for people and machines that look after a node.
type admin struct {
	srv  *http.Server
	addr net.Addr
	done chan struct{}
	left chan struct{} // closed when the node has left its cluster
}

// startAdmin opens the admin listener, if there is to be one. It is the last part
// to start, so that whatever it asks is there.
func (n *Node) startAdmin(ctx context.Context) error {
	if n.cfg.AdminListen == "" {
		return nil
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", n.cfg.AdminListen)
	if err != nil {
		return fmt.Errorf("--admin-listen: %w", err)
	}
	a := &admin{addr: l.Addr(), done: make(chan struct{}), left: make(chan struct{})}
	a.srv = &http.Server{
		Handler:           n.adminHandler(a),
		ReadHeaderTimeout: adminHeaderTimeout,
		MaxHeaderBytes:    adminMaxHeader,
		IdleTimeout:       adminIdleTimeout,
		ErrorLog:          zap.NewStdLog(n.log.Named("admin")),
	}
	n.admin = a
	go func() {
		defer close(a.done)
		if err := a.srv.Serve(n.secureAdmin(l)); !errors.Is(err, http.ErrServerClosed) {
			n.log.Error("the admin listener has failed", zap.Error(err))
		}
	}()
	return nil
}

// close ends the listener; answers in progress get a moment.
func (a *admin) close() error {
	//nolint:forbidigo // bounded here; the node stops, whatever its caller's context says
	ctx, cancel := context.WithTimeout(context.Background(), adminCloseTimeout)
	defer cancel()
	err := a.srv.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = a.srv.Close()
	}
	<-a.done
	return err
}

func (n *Node) adminHandler(a *admin) http.Handler {
	mux := http.NewServeMux()
	get := func(path string, f func() any) {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) {
			answer(w, http.StatusOK, f())
		})
	}
	get("/raft", func() any { return n.view.RaftStatus() })
	get("/members", func() any { return n.view.MemberStatus() })
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { answerHealth(w, n.Health()) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		why := n.Readiness()
		answerHealth(w, Health{OK: len(why) == 0, Reasons: why})
	})
	handleMonitoring(mux, n)
	mux.HandleFunc("GET /availability", func(w http.ResponseWriter, r *http.Request) {
		answer(w, http.StatusOK, n.surveyor.Availability(r.Context()))
	})
	mux.HandleFunc("GET /ok-to-stop", n.onOKToStop)
	mux.HandleFunc("GET /hash", n.onHash)
	mux.HandleFunc("POST /backup", n.backupHandler())
	mux.HandleFunc("POST /transfer", n.onTransfer)
	mux.HandleFunc("POST /remove", n.onRemove)
	mux.HandleFunc("POST /accept-clock", n.onAccept)
	mux.HandleFunc("POST /leave", func(w http.ResponseWriter, r *http.Request) { n.onLeave(w, r, a) })
	consoleAPI := console.NewAPI(consoleBackend{n}, n.log.Named("console"))
	n.tasks.Go(consoleAPI.RecordHistory)
	mux.Handle(console.APIPrefix, consoleAPI)
	// A page in a browser on this machine must not be able to remove nodes.
	return n.withConsolePage(n.authorize(http.NewCrossOriginProtection().Handler(mux)))
}

func answer(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	enc := json.NewEncoder(w)
	enc.SetIndent("", "  ")
	_ = enc.Encode(v) // whoever asked has gone
}

// Problem is the body of every refused admin request.
type Problem struct {
	Error string `json:"error"`
	// Leader and Admin say who leads the group that was asked for, and its admin address, if another node
	// is to be asked.
	Leader string `json:"leader,omitempty"`
	Admin  string `json:"admin,omitempty"`
}

// Health is the body of /healthz and /readyz.
type Health struct {
	OK bool `json:"ok"`
	// Status is "ok", "degraded" (something here is out of service, the rest goes on) or "failed".
	Status string `json:"status,omitempty"`
	// Reasons say why not.
	Reasons []string `json:"reasons,omitempty"`
	// Notes are what somebody should know although nothing is broken.
	Notes []string `json:"notes,omitempty"`
}

func answerHealth(w http.ResponseWriter, h Health) {
	status := http.StatusOK
	if !h.OK {
		status = http.StatusServiceUnavailable
	}
	answer(w, status, h)
}

// Health says what is broken here, as opposed to what is not there yet.
func (n *Node) Health() Health {
	h := Health{Status: "ok", Notes: n.view.Notes()}
	degraded := func(reason string) {
		h.Status, h.Reasons = "degraded", append(h.Reasons, reason)
	}
	if s := n.disk.Status(); s.Refusing {
		degraded(s.Reason)
	}
	for _, g := range n.host.Groups() {
		switch st := g.Status(); {
		case st.Damage != nil:
			degraded(cluster.DescribeDamage(st.Damage))
		case st.Role == replication.RoleStopped:
			degraded(fmt.Sprintf("group %d is stopped", st.Group))
		}
	}
	h.Notes = append(h.Notes, n.front.Notes()...)
	if text := n.boot.Disagreement(); text != "" {
		h.Notes = append(h.Notes, text)
	}
	if err := n.host.Failed(); err != nil {
		h.Status, h.Reasons = "failed", append(h.Reasons, err.Error())
	}
	h.OK = len(h.Reasons) == 0
	return h
}

func (n *Node) onRemove(w http.ResponseWriter, r *http.Request) {
	id := r.URL.Query().Get("node")
	if id == "" {
		answer(w, http.StatusBadRequest, Problem{Error: "node: give the id of the node to remove"})
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	n.done(w, n.member.RemoveNode(ctx, id))
}

func (n *Node) onAccept(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	accepted, err := n.clocks.Accept(ctx)
	if err != nil {
		n.done(w, err)
		return
	}
	answer(w, http.StatusOK, accepted)
}

func (n *Node) onLeave(w http.ResponseWriter, r *http.Request, a *admin) {
	ctx, cancel := context.WithTimeout(r.Context(), operateTimeout)
	defer cancel()
	err := n.member.Leave(ctx)
	if err == nil {
		select {
		case <-a.left:
		default:
			close(a.left)
		}
	}
	n.done(w, err)
}

// done answers an operator's request.
func (n *Node) done(w http.ResponseWriter, err error) {
	status := http.StatusConflict
	switch {
	case err == nil:
		answer(w, http.StatusOK, Health{OK: true})
		return
	case errors.Is(err, record.ErrNotFound):
		status = http.StatusNotFound
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, record.ErrUnknownOutcome):
		status = http.StatusGatewayTimeout
	}
	answer(w, status, Problem{Error: err.Error()})
}

// Left is closed when an operator has taken the node out of its cluster: the process should stop then.
func (n *Node) Left() <-chan struct{} {
	if n.admin == nil {
		return nil
	}
	return n.admin.left
}

// Readiness says why the node does not serve yet, or not any more; nothing if it does.
func (n *Node) Readiness() []string {
	why := n.readiness()
	named := slices.ContainsFunc(why, func(s string) bool { return strings.Contains(s, config.SecretFlag) })
	if mismatch := n.auth.Mismatch(); len(why) > 0 && mismatch != "" && !named {
		return append([]string{mismatch}, why...)
	}
	return why
}

// ClientURL is where NATS clients connect.
func (n *Node) ClientURL() string { return n.front.Hub.ClientURL() }

// ClientListener describes how clients reach a node.
type ClientListener struct {
	// URL has the advertised address if there is one, and is ClientURL otherwise.
	URL string
	// Addr is the address that the listener is bound to, which may be unspecified (0.0.0.0).
	Addr string
	// Open is true if clients from the network need no credentials.
	Open bool
}

// ClientListener describes the node's client listener.
func (n *Node) ClientListener() ClientListener {
	scheme, _, _ := strings.Cut(n.ClientURL(), "://")
	l := ClientListener{URL: scheme + "://" + n.front.Hub.AdvertisedClientAddr(), Addr: n.front.Hub.ListenAddr()}
	l.Open = !config.IsLoopback(l.Addr) && n.front.Hub.AcceptsAnonymous()
	return l
}

// Attachment describes a node that serves the clients of existing NATS servers.
type Attachment struct {
	// Domain is the JetStream domain under which those clients reach the node.
	Domain string
	// Exclusive is true if the node's own client listener rejects everybody.
	Exclusive bool
}

// Attachment reports whether the node has an uplink and a domain, and describes them.
func (n *Node) Attachment() (Attachment, bool) {
	return Attachment{Domain: n.front.Hub.Domain(), Exclusive: n.front.Hub.RejectsClients()}, frontend.DependsOnUplinks(n.front.Hub)
}

// AdminURL is where operators connect; empty without an admin listener.
func (n *Node) AdminURL() string {
	if n.admin == nil {
		return ""
	}
	return n.adminScheme() + "://" + n.admin.addr.String()
}
