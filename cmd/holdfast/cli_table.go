package main

import (
	"time"

	"github.com/holdfast-mq/holdfast/cmd/holdfast/internal/queue"
	"github.com/holdfast-mq/holdfast/cmd/node"
)

// cli is the command line.
type cli struct {
	Serve   serveCmd      `cmd:"" help:"Run a node."`
	Queue   queue.Command `cmd:"" help:"Create, inspect, change and delete job queues, and redrive their dead letters."`
	Import  importCmd     `cmd:"" help:"Copy streams and their consumers from a JetStream server. Safe to repeat."`
	Demo    demoCmd       `cmd:"" help:"Run three nodes, publish and consume, kill leaders, and count what was lost."`
	Cluster clusterCmd    `cmd:"" help:"Inspect and manage a cluster."`
	Leave   leaveCmd      `cmd:"" help:"Remove a node from its cluster permanently, and stop it."`
	Backup  backupCmd     `cmd:"" help:"Write a backup of a running cluster to a file."`
	Restore restoreCmd    `cmd:"" help:"Build the first node of a new cluster from a backup."`
	Check   checkCmd      `cmd:"" help:"Check the files of a stopped node for corruption, without changing them."`
	Dump    dumpCmd       `cmd:"" help:"List the contents of a stopped node's data directory."`
	Salvage salvageCmd    `cmd:"" help:"Extract the intact messages from a stopped node's files, and report the corrupt parts."`
	Secret  secretCmd     `cmd:"" help:"Create cluster secrets."`
	Version versionCmd    `cmd:"" help:"Print the version."`

	Completion completionCmd `cmd:"" help:"Print a script that completes commands and flags in bash, zsh or fish."`
}

// settings are those of a node without their Validate, which the parser would call before they are complete.
type settings node.Config

type serveCmd struct {
	Check bool     `name:"check-config" short:"t" env:"HOLDFAST_CHECK_CONFIG" help:"Validate the settings, print the effective ones, and exit. Writes nothing and opens no port." group:"Node"`
	File  string   `name:"config" short:"c" env:"HOLDFAST_CONFIG" placeholder:"FILE" help:"YAML file of settings, named like the flags. Flags and environment variables override it." group:"Node"`
	Node  settings `embed:""`

	LogLevel  string `name:"log-level" env:"HOLDFAST_LOG_LEVEL" default:"info" help:"Minimum log level: debug, info, warn or error." group:"Log"`
	LogFormat string `name:"log-format" env:"HOLDFAST_LOG_FORMAT" default:"auto" help:"console, json, or auto: console on a terminal, else json." group:"Log"`

	// Set by AfterApply.
	nodeIDGiven bool
	warnings    []string // about the settings; logged at the start
	variables   []string // the names of all known environment variables
}

type demoCmd struct {
	Duration   time.Duration `default:"45s" help:"How long to publish; two leaders are killed in this time."`
	Publishers int           `default:"8" help:"Publishers; half of them give their messages a Nats-Msg-Id."`
	Dir        string        `placeholder:"DIR" help:"Where the nodes keep their data and logs; kept afterwards (default: a temporary directory, removed unless something is lost)."`
	Profile    string        `default:"lan" help:"Raft timeouts of the nodes: lan or fast."`
}

type clusterCmd struct {
	Status      statusCmd      `cmd:"" help:"Show the groups, the unreachable nodes, and how many more nodes may fail."`
	Members     membersCmd     `cmd:"" help:"List the nodes with their addresses and their roles in each group."`
	OkToStop    okToStopCmd    `cmd:"" help:"Exit 0 only if every group keeps a majority of healthy voters without a node."`
	Transfer    transferCmd    `cmd:"" help:"Transfer the leadership of a group to another node."`
	AcceptClock acceptClockCmd `cmd:"" help:"Confirm that the wall clocks are correct. Cluster clocks that are behind catch up immediately, and expiry by age resumes."`
	Remove      removeCmd      `cmd:"" help:"Remove a node from the cluster permanently."`
	Recover     recoverCmd     `cmd:"" help:"Make one stopped node the only voter after a permanent loss of the majority. Evicts all other nodes."`
	Local       localCmd       `cmd:"" help:"Run three nodes on this machine that find each other by gossip, until Ctrl-C."`
}

// operatorFlags say which node is asked.
type operatorFlags struct {
	Admin     string        `env:"HOLDFAST_ADMIN" default:"127.0.0.1:8222" help:"Admin address of the node to ask: HOST:PORT, a port or a URL."`
	TokenFile string        `name:"admin-token-file" env:"HOLDFAST_ADMIN_TOKEN_FILE" placeholder:"FILE" help:"File with the node's admin token."`
	TLSCA     string        `name:"admin-tls-ca" env:"HOLDFAST_ADMIN_TLS_CA" placeholder:"FILE" help:"PEM certificates to trust for the admin listener. Implies https."`
	Timeout   time.Duration `default:"60s" help:"How long to wait for the reply."`
	JSON      bool          `name:"json" help:"Print the result as JSON."`
}

type statusCmd struct {
	Ask   operatorFlags `embed:""`
	Check bool          `help:"Exit with code 1 if the node does not serve."`
}

type membersCmd struct {
	Ask operatorFlags `embed:""`
}

type okToStopCmd struct {
	Ask  operatorFlags `embed:""`
	Node string        `arg:"" optional:"" help:"ID of the node (default: the node at --admin)."`
}

type transferCmd struct {
	Ask   operatorFlags `embed:""`
	Group uint32        `required:"" once:"" help:"Group to transfer; 0 is the metadata group."`
	To    string        `placeholder:"NODE" help:"New leader (default: a voter that has caught up)."`
}

type acceptClockCmd struct {
	Ask operatorFlags `embed:""`
}

type removeCmd struct {
	Ask  operatorFlags `embed:""`
	Node string        `arg:"" help:"ID of the node."`
}

type leaveCmd struct {
	Ask operatorFlags `embed:""`
}

// recoverCmd is for a cluster that lost the majority of its voters for good.
type recoverCmd struct {
	Dir      string `arg:"" help:"Data directory of the surviving node, which must be stopped."`
	Survivor string `required:"" placeholder:"NODE" help:"ID of that node, as a confirmation. Every other node of the cluster is evicted and must never start again with its old data."`
}

type localCmd struct {
	Dir string `default:"./data/cluster" help:"Where the nodes keep their data and logs."`
}

type backupCmd struct {
	Ask  operatorFlags `embed:""`
	File string        `arg:"" placeholder:"FILE" help:"File to create, or - for standard output. A file appears only when the backup is complete."`
}

type restoreCmd struct {
	File       string `arg:"" placeholder:"FILE" help:"File that holdfast backup wrote, or - for standard input."`
	DataDir    string `name:"data-dir" env:"HOLDFAST_DATA_DIR" default:"./data" help:"Data directory of the new node; it must be new or empty."`
	NodeID     string `name:"node-id" env:"HOLDFAST_NODE_ID" default:"${hostname}" help:"Permanent name of the new node (default: the host name)."`
	VerifyOnly bool   `name:"verify-only" help:"Check that the backup is intact and that this release can restore it. Writes nothing."`
}

type checkCmd struct {
	Dir string `arg:"" help:"Data directory of a stopped node."`
}

type dumpCmd struct {
	Dir   string `arg:"" help:"Data directory of a stopped node."`
	Group int    `default:"-1" placeholder:"N" help:"Only this group (default: all)."`
	Log   bool   `help:"Also list every record of the Raft logs."`
}

type salvageCmd struct {
	Dir string `arg:"" help:"Data directory of a stopped node; it is not changed."`
	Out string `arg:"" help:"Output directory; it must be new or empty."`
}

type secretCmd struct {
	New secretNewCmd `cmd:"" help:"Print a random secret for --cluster-secret-file or HOLDFAST_CLUSTER_SECRET."`
}

type secretNewCmd struct{}

type versionCmd struct{}

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish. The first lines of the script say how to load it."`
}
