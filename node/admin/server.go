package admin

import (
	"context"
	"errors"
	"fmt"
	"log" //nolint:depguard // the type of http.Server.ErrorLog
	"net"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/node/admin/console"
	"github.com/holdfast-mq/holdfast/node/backup"
	"github.com/holdfast-mq/holdfast/node/cluster"
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/frontend"
	"github.com/holdfast-mq/holdfast/node/host/task"
	"github.com/holdfast-mq/holdfast/node/recovery"
	"github.com/holdfast-mq/holdfast/node/verify"
)

// Bounds of the admin listener.
const (
	maxHeaderBytes = 64 << 10
	headerTimeout  = 5 * time.Second
	idleTimeout    = time.Minute
	// closeTimeout is how long a reply in progress may take when the node stops.
	closeTimeout = time.Second
	// operateTimeout bounds an operator's request.
	operateTimeout = time.Minute
)

// Node holds the parts of the node that the admin listener uses.
type Node struct {
	View     *cluster.View
	Surveyor *cluster.Surveyor
	Clocks   *cluster.Clocks
	Frontend *frontend.Frontend
	Backups  *backup.Source
	Verifier *verify.Verifier
	Recovery *recovery.Operator
	Metrics  *prometheus.Registry
	Limit    func(net.Listener) net.Listener // keeps the listener from using all file descriptors
	Member   interface {
		Leave(ctx context.Context) error
		RemoveNode(ctx context.Context, id string) error
	}
	Status interface {
		Health() Health
		// Readiness lists the reasons why the node does not serve.
		Readiness() []string
	}
	// CatchingUp lists the reasons why a rollout must wait for the node.
	CatchingUp func() []string
}

// Server is the admin listener.
type Server struct {
	cfg         *config.Settings
	log         *zap.Logger
	credentials *Credentials
	tasks       *task.Group
	node        *Node

	srv     *http.Server
	addr    net.Addr
	stopped chan struct{}
}

// Start listens on AdminListen. ctx bounds the start only.
func Start(ctx context.Context, cfg *config.Settings, c *Credentials, tasks *task.Group, node *Node) (*Server, error) {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", cfg.AdminListen)
	if err != nil {
		return nil, fmt.Errorf("--admin-listen: %w", err)
	}
	s := &Server{
		cfg: cfg, log: cfg.Logger, credentials: c, tasks: tasks, node: node,
		addr: l.Addr(), stopped: make(chan struct{}),
	}
	s.srv = &http.Server{
		Handler:           s.newHandler(),
		ReadHeaderTimeout: headerTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		IdleTimeout:       idleTimeout,
		ErrorLog:          log.New(errorLog{s.log.Named("admin")}, "", 0),
	}
	if cfg.AdminMiddleware != nil {
		s.srv.Handler = cfg.AdminMiddleware(s.srv.Handler)
	}
	go func() {
		defer close(s.stopped)
		if err := s.srv.Serve(c.wrapTLS(node.Limit(l))); !errors.Is(err, http.ErrServerClosed) {
			s.log.Error("the admin listener has failed", zap.Error(err))
		}
	}()
	return s, nil
}

// URL returns the URL at which operators connect.
func (s *Server) URL() string { return s.credentials.urlScheme() + "://" + s.addr.String() }

// Close stops the listener. Replies in progress get closeTimeout to finish.
func (s *Server) Close() error {
	//nolint:forbidigo // bounded here; the node stops, whatever its caller's context says
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	err := s.srv.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.srv.Close()
	}
	<-s.stopped
	return err
}

func (s *Server) newHandler() http.Handler {
	routes := s.newRoutes()
	// A page in a browser on this machine must not be able to remove nodes.
	sameOrigin := http.NewCrossOriginProtection().Handler
	readOnly := sameOrigin(http.HandlerFunc(routes.serveReadOnly))
	return s.withConsolePage(s.requireAuthorization(sameOrigin(s.protectLogins(routes)), readOnly))
}

func (s *Server) newRoutes() *router {
	routes := newRouter()
	get := func(path string, f func() any) {
		routes.handleRead(path, func(w http.ResponseWriter, _ *http.Request) { replyJSON(w, http.StatusOK, f()) })
	}
	get("/raft", func() any { return s.node.View.RaftStatus() })
	get("/members", func() any { return s.node.View.MemberStatus() })
	routes.handleRead("/healthz", func(w http.ResponseWriter, _ *http.Request) { replyHealth(w, s.node.Status.Health()) })
	routes.handleRead("/readyz", func(w http.ResponseWriter, _ *http.Request) {
		why := s.node.Status.Readiness()
		replyHealth(w, Health{OK: len(why) == 0, Reasons: why})
	})
	routes.handleRead("/caught-up", func(w http.ResponseWriter, _ *http.Request) {
		s.markCutOff(w)
		why := s.node.CatchingUp()
		replyHealth(w, Health{OK: len(why) == 0, Reasons: why})
	})
	s.handleMonitoring(routes)
	routes.handleRead("/availability", func(w http.ResponseWriter, r *http.Request) {
		availability := s.node.Surveyor.Availability(r.Context())
		availability.Notes = append(availability.Notes, s.node.Frontend.Server.UnreachableStreams()...)
		availability.Notes = append(availability.Notes, s.node.View.LevelNotes()...)
		availability.Notes = append(availability.Notes, verify.ReadOutcomes(s.node.View).Warnings()...)
		replyJSON(w, http.StatusOK, availability)
	})
	routes.handleRead("/ok-to-stop", s.onOKToStop)
	routes.handle("GET /hash", s.onHash) // it reads the whole disk
	routes.handle("POST /verify", s.onVerify)
	routes.handle("POST /backup", s.backupHandler())
	routes.handle("POST /backup/stored", s.onBackupStored)
	routes.handle("POST /restore-queue", s.onRestoreQueue)
	routes.handle("POST /restore-queue/erasures", s.onQueueErasures)
	s.registerArchive(routes)
	routes.handle("POST /transfer", s.onTransfer)
	groupRoutes{s.node.View}.register(routes)
	moveRoutes{s.node.View}.register(routes)
	routes.handle("POST /remove", s.onRemove)
	routes.handle("POST /recover", s.groupAction(s.recoverGroup))
	routes.handle("POST /drop-group", s.groupAction(s.dropGroup))
	routes.handle("POST /accept-clock", s.onAcceptClock)
	routes.handle("POST /accept-clock/backwards", s.onRewindClock)
	routes.handle("POST /leave", s.onLeave)
	consoleAPI := console.NewAPI(consoleBackend{s}, s.log.Named("console"))
	s.tasks.Go(consoleAPI.RecordHistory)
	routes.handleRead(console.APIPrefix, consoleAPI.ServeHTTP)
	routes.handle(console.APIPrefix, consoleAPI.ServeHTTP)
	return routes
}

// markCutOff sets the header that "holdfast health" reads. The status stays, because the whole cluster may lack a quorum.
func (s *Server) markCutOff(w http.ResponseWriter) {
	if s.node.Frontend.CutOff() {
		w.Header().Set("X-Cut-Off", "true")
	}
}
