package external

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/holdfast-mq/holdfast/testenv/internal/freeport"
)

// Kind is one of the guide's cases.
type Kind string

// The cases of the guide.
const (
	JetStreamOff Kind = "jetstream-off"
	JetStreamOn  Kind = "jetstream-on"
	Operator     Kind = "operator"
)

// Config describes a Cluster.
type Config struct {
	Kind Kind
	Size int
	// Certificate is that of the leafnode listeners.
	Certificate Certificate
	// Edit, if set, changes the text of each server's configuration.
	Edit func(string) string
}

// Cluster is a set of routed NATS servers.
type Cluster struct {
	Servers []*Server
	// CAFile holds the authority of the leafnode listeners.
	CAFile string
	// LeafCreds and AppCreds are the .creds files of Holdfast and of the applications, in operator mode.
	LeafCreds, AppCreds string
	// IssueCreds returns the text of a new .creds file for an application, in operator mode.
	IssueCreds func(validFor time.Duration) string

	dir   string
	ports freeport.Ports
}

// Server is one server of a Cluster.
type Server struct {
	// Name is the server's name, and File its configuration.
	Name, File string
	// Client and Leaf are the addresses of its listeners.
	Client, Leaf string

	route   string
	running *server.Server
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Guide returns the configuration block of the guide that starts with the given comment. The working directory must be
// two or three levels below the root of the repository.
func Guide(t *testing.T, comment string) string {
	t.Helper()
	const page = "../../docs/operations/existing-nats.md"
	text, err := os.ReadFile(page)
	if os.IsNotExist(err) {
		text, err = os.ReadFile("../" + page)
	}
	check(t, err)
	_, rest, found := strings.Cut(string(text), "```hcl\n# "+comment+"\n")
	if !found {
		t.Fatalf("the guide has no block %q", comment)
	}
	block, _, _ := strings.Cut(rest, "```")
	return block
}

// Prepare writes the files of a cluster, and starts nothing.
func Prepare(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	c := &Cluster{dir: t.TempDir()}
	c.CAFile = c.write(t, "server.pem", string(cfg.Certificate.Cert))
	keyFile := c.write(t, "server-key.pem", string(cfg.Certificate.Key))
	var routes []string
	for i := range cfg.Size {
		s := &Server{Name: fmt.Sprint("nats", i+1)}
		for _, addr := range []*string{&s.Client, &s.Leaf, &s.route} {
			var err error
			*addr, err = c.ports.Address()
			check(t, err)
		}
		c.Servers, routes = append(c.Servers, s), append(routes, fmt.Sprintf("%q", "nats://"+s.route))
	}
	var accounts string
	switch cfg.Kind {
	case JetStreamOff:
		accounts = Guide(t, "account without JetStream")
	case JetStreamOn:
		accounts = Guide(t, "account with JetStream")
	case Operator:
		accounts = c.operatorConfig(t)
	}
	for _, s := range c.Servers {
		text := fmt.Sprintf("server_name: %s\nlisten: %q\n", s.Name, s.Client) + accounts +
			strings.NewReplacer("0.0.0.0:7422", s.Leaf, "server.pem", c.CAFile, "server-key.pem", keyFile).
				Replace(Guide(t, "leafnode listener"))
		if cfg.Size > 1 {
			text += fmt.Sprintf("cluster { name: theirs, listen: %q, routes: [%s] }\n", s.route, strings.Join(routes, ","))
		}
		if cfg.Kind == JetStreamOn {
			text += fmt.Sprintf("jetstream { store_dir: %q }\n", filepath.Join(c.dir, s.Name))
		}
		if cfg.Edit != nil {
			text = cfg.Edit(text)
		}
		s.File = c.write(t, s.Name+".conf", text)
	}
	return c
}

// Start prepares a cluster, runs it in this process until the test ends, and waits for its routes.
func Start(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	c := Prepare(t, cfg)
	for _, s := range c.Servers {
		s.Start(t)
	}
	const connectionsPerRoute = server.DEFAULT_ROUTE_POOL_SIZE + 1 // one is the system account's
	tick, late := time.NewTicker(10*time.Millisecond), time.After(time.Minute)
	defer tick.Stop()
	for _, s := range c.Servers {
		for s.running.NumRoutes() < (cfg.Size-1)*connectionsPerRoute {
			select {
			case <-tick.C:
			case <-late:
				t.Fatalf("%s has %d route connections", s.Name, s.running.NumRoutes())
			}
		}
	}
	return c
}

func (c *Cluster) write(t *testing.T, name, text string) string {
	t.Helper()
	path := filepath.Join(c.dir, name)
	check(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// Start runs the server in this process until Stop or the end of the test.
func (s *Server) Start(t *testing.T) {
	t.Helper()
	opts, err := server.ProcessConfigFile(s.File)
	check(t, err)
	opts.NoSigs, opts.NoLog = true, true
	s.running, err = server.NewServer(opts)
	check(t, err)
	s.running.Start()
	t.Cleanup(s.Stop)
	if !s.running.ReadyForConnections(time.Minute) {
		t.Fatalf("%s is not ready", s.Name)
	}
}

// Stop ends a server that Start has started.
func (s *Server) Stop() {
	s.running.Shutdown()
	s.running.WaitForShutdown()
}

// LeafURL returns the value of --nats-leaf-url for a listener's address.
func (c *Cluster) LeafURL(addr string) string {
	if c.LeafCreds != "" {
		return "tls://" + addr
	}
	return "tls://holdfast:leaf-password@" + addr
}

// ClientURL returns the URL with which an application connects to a server.
func (c *Cluster) ClientURL(s *Server) string {
	if c.AppCreds != "" {
		return "nats://" + s.Client
	}
	return "nats://app:app-password@" + s.Client
}

// Connect connects an application to a server, until the test ends.
func (c *Cluster) Connect(t *testing.T, s *Server) *nats.Conn {
	t.Helper()
	opts := []nats.Option{nats.Timeout(time.Minute)}
	if c.AppCreds != "" {
		opts = append(opts, nats.UserCredentials(c.AppCreds))
	}
	nc, err := nats.Connect(c.ClientURL(s), opts...)
	check(t, err)
	t.Cleanup(nc.Close)
	return nc
}
