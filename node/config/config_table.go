package config

import (
	"context"
	"net/http"
	"net/netip"
	"time"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage"
)

// Config is the whole configuration of a node. The tags define its flags, environment variables and defaults (see
// Default). A configuration file uses the flag names as keys. Addresses are host:port. Validate checks the combinations.
type Config struct {
	// NodeID permanently names this node in Raft, gossip, the hub's server name and stream infos. It has at most
	// MaxNodeID letters, digits, '-' and '.', and begins with a letter or digit.
	NodeID string `name:"node-id" env:"HOLDFAST_NODE_ID" default:"${hostname}" help:"Permanent name of this node in the cluster." group:"Node"`
	// DataDir holds all the node's data. Only one process can use it at a time.
	DataDir string `name:"data-dir" env:"HOLDFAST_DATA_DIR" default:"./data" help:"Directory for all data of this node." group:"Node"`
	// DiskMinFree is the free space, in bytes, below which publishes and new streams are rejected; 0 = only after the
	// disk was full. Any other value is raised to what the node needs to flush its buffers. DiskBallast is the size of the
	// file that is removed when the disk is full.
	DiskMinFree int `name:"disk-min-free" env:"HOLDFAST_DISK_MIN_FREE" default:"268435456" placeholder:"BYTES" help:"Reject publishes when the data disk has less free space than this (default 256MiB)." group:"Node"`
	DiskBallast int `name:"disk-ballast" env:"HOLDFAST_DISK_BALLAST" default:"67108864" placeholder:"BYTES" help:"Size of a reserve file that is deleted if the disk fills up anyway (default 64MiB)." group:"Node"`
	// Memory is the budget in bytes that sizes caches, memtables and queues, and for LimitMemory the heap; 0 = the default.
	Memory int `name:"memory" env:"HOLDFAST_MEMORY" placeholder:"BYTES" help:"Memory budget of the node, at least 256MiB. Default: the lowest of 90% of the container's limit, half the machine's memory and GOMEMLIMIT." group:"Node"`
	// Groups is the number of stream groups, 1 to replication.MaxGroups, or their minimum with a number of Copies. It is the
	// same on all nodes and cannot change.
	Groups int `name:"groups" env:"HOLDFAST_GROUPS" default:"1" help:"Number of Raft groups that streams are spread over, 1 to 64; with --copies, the minimum. Must stay the same on all nodes; 'holdfast cluster groups' adds groups later." group:"Node"`
	// MinAck is the weakest acknowledgement level that any publish may ask for: none, leader or quorum.
	MinAck string `name:"min-ack" env:"HOLDFAST_MIN_ACK" default:"none" help:"Weakest ack level that a publish may ask for: none, leader or quorum." group:"Node"`
	// Profile chooses the Raft timeouts: lan, fast (disks whose fsync never takes 100 ms) or local (virtual
	// time). The same on all nodes.
	Profile string `name:"profile" env:"HOLDFAST_PROFILE" default:"lan" help:"Raft timeouts: lan, fast (if fsync never takes 100 ms) or local (for tests). Must be the same on all nodes." group:"Node"`
	// RecoveryWait is replication.Config.RecoveryWait; zero means its default. The flag's 0 sets one nanosecond.
	RecoveryWait time.Duration `name:"recovery-wait" env:"HOLDFAST_RECOVERY_WAIT" placeholder:"DURATION" help:"After a crash, how long to wait for all voters before electing a leader without them (default 30s). 0 means no wait." group:"Node"`
	// Container changes the defaults of NodeID, Listen and AdminListen. Every other setting overrides it.
	Container bool `name:"container" env:"HOLDFAST_CONTAINER" help:"Use the defaults for a container: clients on every interface, the admin listener too if it has a token, and the ID n1 for a single node. The image sets it." group:"Node"`

	// Listen is for NATS clients. If empty, NATSConfig sets it, or else it is hub.DefaultListen.
	Listen string `name:"listen" env:"HOLDFAST_LISTEN" placeholder:"HOST:PORT" help:"Address for NATS clients. Default: the one in --nats-config, else port 4222 on --bind." group:"NATS"`
	// NATSConfig is a nats-server configuration file for the embedded hub: accounts, users, TLS, limits.
	NATSConfig string `name:"nats-config" env:"HOLDFAST_NATS_CONFIG" placeholder:"FILE" help:"nats-server configuration file with accounts, users, TLS and limits for the embedded server." group:"NATS"`
	// ClientTokenFile or ClientToken supplies the token with which clients log in, in place of the users of NATSConfig.
	ClientTokenFile string `name:"client-token-file" env:"HOLDFAST_CLIENT_TOKEN_FILE" placeholder:"FILE" help:"File with the token that NATS clients must send, as their NATS_TOKEN, or two to rotate; make one with: holdfast secret new. HOLDFAST_CLIENT_TOKEN may hold the token instead." group:"NATS"`
	ClientToken     string `kong:"-"`
	// AllowAnonymous turns hub.Config.RequireLogins off.
	AllowAnonymous bool `name:"allow-anonymous" env:"HOLDFAST_ALLOW_ANONYMOUS" help:"Start even if clients from the network need no login. Anybody who reaches the node can then read and delete every queue." group:"NATS"`
	// NATSLeafURL lists, separated by commas, the leafnode listeners of existing NATS servers. It may hold passwords.
	NATSLeafURL string `name:"nats-leaf-url" env:"HOLDFAST_NATS_LEAF_URL" placeholder:"URL,…" help:"Serve the clients of existing NATS servers: their leafnode listeners, nats:// or tls://, with user:password@ if needed." group:"NATS"`
	NATSCreds   string `name:"nats-creds" env:"HOLDFAST_NATS_CREDS" placeholder:"FILE" help:"The .creds file for --nats-leaf-url." group:"NATS"`
	// NATSMaxPayload is hub.Config.UplinkMaxPayload, and JSDomain is hub.Config.Domain.
	NATSMaxPayload int    `name:"nats-max-payload" env:"HOLDFAST_NATS_MAX_PAYLOAD" placeholder:"BYTES" help:"Largest message that the account on those servers accepts, or on the leafnodes that connect to this cluster (default 1MiB)." group:"NATS"`
	JSDomain       string `name:"js-domain" env:"HOLDFAST_JS_DOMAIN" placeholder:"NAME" help:"JetStream domain of this cluster. Must be the same on all nodes. Default with --nats-leaf-url: holdfast." group:"NATS"`

	// Bind is the host of the client, Raft, gossip and route listeners; empty means loopback. It applies to each
	// listener that has its default value or is a bare port. The admin listener does not follow it.
	Bind string `name:"bind" env:"HOLDFAST_BIND" placeholder:"HOST" help:"Address or host name to listen on for clients (4222), routes (6222), Raft (7222) and gossip (7223); default 127.0.0.1. Needs a cluster secret and a login for clients unless it is loopback." group:"Cluster"`
	// Advertise is the host at which other nodes and clients reach those listeners, on the same ports.
	Advertise string `name:"advertise" env:"HOLDFAST_ADVERTISE" placeholder:"HOST" help:"Address or host name at which other nodes and clients reach this node; needed behind NAT and with --bind 0.0.0.0." group:"Cluster"`
	// ExplicitListeners names the listeners, as flags without dashes, that keep their default value in spite
	// of Bind, NATSConfig and Container.
	ExplicitListeners []string `kong:"-"`
	// RaftListen is the port of all groups; RaftAdvertise is where other nodes dial it, default RaftListen.
	RaftListen    string `name:"raft-listen" env:"HOLDFAST_RAFT_LISTEN" default:"127.0.0.1:7222" help:"Address for Raft replication. The default host follows --bind." group:"Cluster"`
	RaftAdvertise string `name:"raft-advertise" env:"HOLDFAST_RAFT_ADVERTISE" placeholder:"HOST:PORT" help:"Raft address that other nodes dial. Overrides --advertise." group:"Cluster"`
	// SerfListen is for gossip (TCP and UDP). It may be empty on a single node, or with Peers.
	SerfListen    string `name:"serf-listen" env:"HOLDFAST_SERF_LISTEN" default:"127.0.0.1:7223" help:"Address for gossip, TCP and UDP. The default host follows --bind." group:"Cluster"`
	SerfAdvertise string `name:"serf-advertise" env:"HOLDFAST_SERF_ADVERTISE" placeholder:"HOST:PORT" help:"Gossip address that other nodes dial. Overrides --advertise." group:"Cluster"`
	// RouteListen is where the hubs of other nodes connect. It may be empty on a node that never joins others.
	RouteListen    string `name:"route-listen" env:"HOLDFAST_ROUTE_LISTEN" default:"127.0.0.1:6222" help:"Address for NATS routes from other nodes. The default host follows --bind." group:"Cluster"`
	RouteAdvertise string `name:"route-advertise" env:"HOLDFAST_ROUTE_ADVERTISE" placeholder:"HOST:PORT" help:"Route address that other nodes dial. Overrides --advertise." group:"Cluster"`
	// Join are gossip addresses of nodes, at most discovery.MaxSeeds. The port defaults to 7223, a DNS name stands
	// for all its addresses, and this node's own address is skipped.
	Join []string `name:"join" env:"HOLDFAST_JOIN" sep:"," placeholder:"HOST[:PORT]" help:"Gossip addresses or DNS names of nodes of the cluster; this node may be among them." group:"Cluster"`
	// Peers is a fixed membership without gossip: id=raft-address of every node, this one included.
	Peers []string `name:"peers" env:"HOLDFAST_PEERS" sep:"," placeholder:"ID=HOST:PORT" help:"Fixed membership without gossip: the id and Raft address of every node, including this one." group:"Cluster"`
	// BootstrapExpect is how many nodes bootstrap the cluster together; 0 for a single node, or to join a cluster.
	BootstrapExpect int `name:"bootstrap-expect" env:"HOLDFAST_BOOTSTRAP_EXPECT" default:"0" placeholder:"N" help:"Start a new cluster once this many nodes are present. If a cluster exists, join it." group:"Cluster"`
	// MaxVoters limits the voters of a group. It is odd and at most MaxMaxVoters. Further nodes are non-voters.
	MaxVoters int `name:"max-voters" env:"HOLDFAST_MAX_VOTERS" default:"5" help:"Maximum number of voters in a group; odd. Further nodes are non-voters." group:"Cluster"`
	// Copies is how many nodes store each stream: 3, 5, or 0 for all. It takes effect once all nodes have the same.
	Copies int `name:"copies" env:"HOLDFAST_COPIES" placeholder:"N" help:"How many nodes store each stream: all (the default), 3 or 5. With a number, capacity grows with the nodes. Takes effect once it is the same on all nodes." group:"Cluster"`
	// KeepQuorum makes Evacuate wait even if no other node can take the place of this one.
	KeepQuorum bool `name:"keep-quorum" env:"HOLDFAST_KEEP_QUORUM" help:"After SIGTERM, keep running while a group would lose its majority without this node, unless all nodes are stopping." group:"Cluster"`
	// Feature is the highest feature level that the node lets its cluster reach; 0 = replication.FeatureLevel.
	Feature int `name:"max-feature-level" env:"HOLDFAST_MAX_FEATURE_LEVEL" placeholder:"N" help:"Keep the cluster at or below this feature level, so that an upgrade can be undone. The previous release has level 16. Default: no limit." group:"Cluster"`
	// CutOffAction is what a node without leaders does to its JetStream clients: notify, disconnect or none. Empty means notify.
	CutOffAction string `name:"cut-off-action" env:"HOLDFAST_CUT_OFF_ACTION" default:"notify" help:"What a node does to its JetStream clients after 10s without leaders: notify (Holdfast's libraries then connect elsewhere), disconnect (also closes the connections that stay) or none." group:"Cluster"`
	// Zone names the failure domain of this node. A node without one is its own zone.
	Zone string `name:"zone" env:"HOLDFAST_ZONE" placeholder:"NAME" help:"Failure domain of this node, such as a rack or availability zone. Copies and votes are spread over zones." group:"Cluster"`
	// MoveRate limits the copies that this node sends for balance, in bytes per second; 0 = the default.
	MoveRate int `name:"move-rate" env:"HOLDFAST_MOVE_RATE" placeholder:"BYTES" help:"Bytes per second that this node sends to even out the data, at least 64KiB (default 32MiB, also for 0). Repairs are not limited." group:"Cluster"`
	// VerifyInterval is the time between two comparisons of a group's replicas; 0 = never. The metadata leader's applies.
	VerifyInterval time.Duration `name:"verify-interval" type:"retention" env:"HOLDFAST_VERIFY_INTERVAL" default:"24h" placeholder:"DURATION" help:"How often the cluster compares its replicas in the background (default 24h). 0 turns that off. Use the same value on all nodes." group:"Cluster"`
	// PlacementTuning overrides the waiting times and thresholds of placement, such as "stable=2s,retire=5s". For tests.
	PlacementTuning string `name:"placement-tuning" env:"HOLDFAST_PLACEMENT_TUNING" hidden:"" placeholder:"KEY=VALUE,…" help:"For tests: stable, grow, stuck, retire, rest, window, min-bytes, min-rate." group:"Cluster"`
	// ClusterSecretFile or ClusterSecret supplies the secret that secures Raft, gossip and routes. Without one,
	// those listeners must be on loopback, and a node with logins must be alone.
	ClusterSecretFile string `name:"cluster-secret-file" env:"HOLDFAST_CLUSTER_SECRET_FILE" placeholder:"FILE" help:"File with the secret shared by all nodes; make one with: holdfast secret new. HOLDFAST_CLUSTER_SECRET may hold the secret instead." group:"Cluster"`
	ClusterSecret     string `kong:"-"`

	// AdminListen is for health, metrics and operators. Empty: none.
	AdminListen string `name:"admin-listen" env:"HOLDFAST_ADMIN_LISTEN" default:"127.0.0.1:8222" help:"Address for health checks, metrics and admin commands. Does not follow --bind." group:"Admin"`
	// AdminTokenFile holds the token that requests to AdminListen must send. It is required unless that is on loopback.
	AdminTokenFile string `name:"admin-token-file" env:"HOLDFAST_ADMIN_TOKEN_FILE" placeholder:"FILE" help:"File with the bearer token for admin requests. Required unless --admin-listen is loopback." group:"Admin"`
	// AdminToken is the token itself. AdminTokenFile overrides it.
	AdminToken string `kong:"-"`
	// AdminReadOnlyTokenFile holds a second token, whose requests change nothing. It needs AdminTokenFile.
	AdminReadOnlyTokenFile string `name:"admin-read-only-token-file" env:"HOLDFAST_ADMIN_READ_ONLY_TOKEN_FILE" placeholder:"FILE" help:"File with a second bearer token, which can read status, metrics and jobs, but change nothing. Needs --admin-token-file." group:"Admin"`
	// AdminHidePayloads keeps the contents of messages and jobs from the read-only token.
	AdminHidePayloads bool `name:"admin-hide-payloads" env:"HOLDFAST_ADMIN_HIDE_PAYLOADS" default:"true" help:"Hide payloads, headers, results, errors, output and saved state from the read-only token. On by default; --admin-hide-payloads=false shows them." group:"Admin"`
	// AdminProxy has the addresses and CIDR ranges whose requests may name their user.
	AdminProxy []string `name:"admin-proxy" env:"HOLDFAST_ADMIN_PROXY" sep:"," placeholder:"IP[/BITS]" help:"Addresses of a sign-on proxy that sends a token and names its user, for the log of actions. Needs --admin-token-file." group:"Admin"`
	// AdminUserHeader has that user; empty means X-Forwarded-User.
	AdminUserHeader string `name:"admin-user-header" env:"HOLDFAST_ADMIN_USER_HEADER" placeholder:"NAME" help:"Header in which --admin-proxy names the user (default: X-Forwarded-User)." group:"Admin"`
	// AdminTLSCert and AdminTLSKey, given together, make AdminListen serve HTTPS only.
	AdminTLSCert string `name:"admin-tls-cert" env:"HOLDFAST_ADMIN_TLS_CERT" placeholder:"FILE" help:"PEM certificate chain with which the admin listener serves HTTPS." group:"Admin"`
	AdminTLSKey  string `name:"admin-tls-key" env:"HOLDFAST_ADMIN_TLS_KEY" placeholder:"FILE" help:"PEM private key for --admin-tls-cert." group:"Admin"`
	// MonitoringAuth is "token" or "none"; empty means "token".
	MonitoringAuth string `name:"monitoring-auth" env:"HOLDFAST_MONITORING_AUTH" default:"token" help:"Whether /metrics, /jsz and /varz require the admin token: token or none. KEDA and prometheus-nats-exporter need none." group:"Admin"`
	// MetricsLimit bounds the series of streams and consumers in /metrics. 0 means DefaultMetricsLimit, and -1 none.
	MetricsLimit int `name:"metrics-limit" env:"HOLDFAST_METRICS_LIMIT" default:"200000" placeholder:"N" help:"Maximum number of stream and consumer series in /metrics (default 200000, also for 0); -1 exports none." group:"Admin"`
	// BackupInterval is the expected time between backups. With 0, no backup is ever overdue.
	BackupInterval time.Duration `name:"backup-interval" type:"period" env:"HOLDFAST_BACKUP_INTERVAL" placeholder:"DURATION" help:"Expected time between backups, such as 24h. Turns on the metric and the alert for an overdue backup; it takes no backups." group:"Admin"`

	// SegmentSize is the size of the stream groups' log files, in bytes; 0 = seglog.DefaultSegmentSize. The first start
	// writes a whole segment, so tests that start many nodes make it small. A larger entry raises it to the default.
	SegmentSize int64 `kong:"-"`
	// Retention is how much log the stream groups keep after a snapshot; zero = the default. Tests lower it to force a
	// snapshot transfer.
	Retention replication.Retention `kong:"-"`
	// ElectAfter is how long leaders and followers tolerate silence before an election; 0 = as Profile says. Tests raise it
	// to keep their leaders on a busy machine.
	ElectAfter time.Duration `name:"elect-after" env:"HOLDFAST_ELECT_AFTER" hidden:"" placeholder:"DURATION" help:"For tests on a busy machine: tolerate at least this much silence before an election." group:"Cluster"`

	// Membership holds the rules that choose the voters, except MaxVoters. Zero fields mean their defaults. Tests
	// shorten its timeouts.
	Membership membership.Settings `kong:"-"`

	// LookupHost resolves the names in Join; nil means the system's resolver. For tests.
	LookupHost func(ctx context.Context, host string) ([]netip.Addr, error) `kong:"-"`

	// FS is the file system of DataDir; nil = the operating system's. For tests.
	FS storage.FS `kong:"-"`

	// NotifySocket is where the node reports its state to systemd. "holdfast serve" takes it from NOTIFY_SOCKET.
	NotifySocket string `kong:"-"`

	// Logger receives the log lines of the node and its libraries. It is required.
	Logger *zap.Logger `kong:"-"`

	// DroppedLogLines, if set, returns how many lines Logger has lost. The node reports that as a metric.
	DroppedLogLines func() uint64 `kong:"-"`

	// AdminMiddleware, if set, wraps the handler of AdminListen, outside its checks of tokens and origins.
	AdminMiddleware func(http.Handler) http.Handler `kong:"-"`
}
