package main

import (
	"github.com/holdfast-mq/holdfast/cmd/holdfast/backup"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/demo"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/gateway"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/job"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/limit"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/offline"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/operate"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/outbox"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/queue"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/tenant"
	"github.com/holdfast-mq/holdfast/cmd/holdfast/work"
	"github.com/holdfast-mq/holdfast/node"
)

// cli is the command line.
type cli struct {
	Serve    serveCmd              `cmd:"" help:"Run a node."`
	Dev      devCmd                `cmd:"" help:"Run a throwaway node on loopback, for development and tests. Its data is deleted when it exits."`
	Queue    queueCmd              `cmd:"" help:"Create, inspect, change and delete job queues, and redrive their dead letters."`
	Work     work.Command          `cmd:"" help:"Run a program, or call a URL, for each job of a queue."`
	Job      job.Command           `cmd:"" help:"Add, find, inspect, wait for, cancel, finish and reschedule jobs and batches."`
	Schedule queue.ScheduleCommand `cmd:"" help:"Create, list, run, pause and delete recurring jobs."`
	Tenant   tenant.Command        `cmd:"" help:"List the tenants of a queue, give them limits of their own, pause them and erase them."`
	Limit    limit.Command         `cmd:"" help:"Limit how many jobs of some tasks run at once or start per period, for each value of a label."`
	Outbox   outbox.Command        `cmd:"" help:"Publish the jobs that applications insert into a PostgreSQL table."`
	HTTP     gateway.Command       `cmd:"" name:"http" help:"Serve the HTTP API, with which any program can enqueue, await, signal and follow jobs."`
	Link     gateway.LinkCommand   `cmd:"" help:"Print a signed link, which permits one kind of request to the HTTP API without a login."`
	Import   importCmd             `cmd:"" help:"Copy streams and their consumers from a JetStream server. Safe to repeat."`
	Demo     demo.Cmd              `cmd:"" help:"Run three nodes, publish and consume, kill leaders, and count what was lost."`
	Cluster  clusterCmd            `cmd:"" help:"Inspect and manage a cluster."`
	Health   operate.HealthCmd     `cmd:"" help:"Exit 0 only if the local node is ready. For the health checks of containers; needs no token."`
	Leave    operate.LeaveCmd      `cmd:"" help:"Remove a node from its cluster permanently, and stop it."`
	Backup   backup.Cmd            `cmd:"" help:"Write a backup of a running cluster to a file."`
	Archive  backup.ArchiveCmd     `cmd:"" help:"Keep a continuous archive, and export a backup as of any moment."`
	Restore  backup.RestoreCmd     `cmd:"" help:"Build the first node of a new cluster from a backup, or one of several from a part of it."`
	Check    offline.CheckCmd      `cmd:"" help:"Check the files of a stopped node for corruption, without changing them."`
	Dump     offline.DumpCmd       `cmd:"" help:"List the contents of a stopped node's data directory."`
	Salvage  offline.SalvageCmd    `cmd:"" help:"Extract the intact messages from a stopped node's files, and report the corrupt parts."`
	Secret   secretCmd             `cmd:"" help:"Create cluster secrets."`
	Version  versionCmd            `cmd:"" help:"Print the version."`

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

	fileSettings map[string]string // those of --config

	// Set by AfterApply.
	nodeIDGiven bool
	warnings    []string // about the settings; logged at the start
	variables   []string // the names of all known environment variables
}

type queueCmd struct {
	Commands queue.Command   `embed:""`
	Restore  backup.QueueCmd `cmd:"" help:"Restore one queue from a backup into a running cluster, with its dead letters and history. It arrives paused. Needs the admin token."`
}

type clusterCmd struct {
	Status      operate.StatusCmd      `cmd:"" help:"Show the groups, the unreachable nodes, and how many more nodes may fail."`
	Members     operate.MembersCmd     `cmd:"" help:"List the nodes with their addresses and their roles in each group."`
	OkToStop    operate.OkToStopCmd    `cmd:"" help:"Exit 0 only if every group keeps a majority of healthy voters without a node."`
	Verify      operate.VerifyCmd      `cmd:"" help:"Compare the replicas of every group while the cluster serves, and name those that differ."`
	Transfer    operate.TransferCmd    `cmd:"" help:"Transfer the leadership of a group to another node."`
	Groups      operate.GroupsCmd      `cmd:"" help:"Show or change the number of groups. More groups let busy queues use more cores."`
	Move        operate.MoveCmd        `cmd:"" help:"Move streams to another group while they are in use."`
	AcceptClock operate.AcceptClockCmd `cmd:"" help:"Confirm that the wall clocks are correct. Cluster clocks that are behind catch up immediately, and expiry by age resumes."`
	Remove      operate.RemoveCmd      `cmd:"" help:"Remove a node from the cluster permanently."`
	Recover     offline.RecoverCmd     `cmd:"" help:"Make one node the only voter after a permanent loss of the majority. Without --group, it evicts all other nodes."`
	DropGroup   operate.DropGroupCmd   `cmd:"" help:"Give up a group that has lost every copy, and free the names of its streams."`
	Local       demo.LocalCmd          `cmd:"" help:"Run three or more nodes on this machine that find each other by gossip, until Ctrl-C."`
}

type secretCmd struct {
	New secretNewCmd `cmd:"" help:"Print a random secret for --cluster-secret-file or HOLDFAST_CLUSTER_SECRET."`
}

type secretNewCmd struct{}

type versionCmd struct{}

type completionCmd struct {
	Shell string `arg:"" enum:"bash,zsh,fish" help:"bash, zsh or fish. The first lines of the script say how to load it."`
}
