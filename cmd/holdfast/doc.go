// Command holdfast runs and manages the nodes of the queue, and is also their command-line client.
//
// Each family of commands is a package below this one. `holdfast --help` lists the commands.
//
// # Settings
//
// For each setting of serve, the flag overrides the environment, which overrides the file of --config, which
// overrides the default of node.Config. The file is YAML, and its keys are the names of the flags. An unknown
// key is rejected. With --check-config, serve validates the settings, prints the effective ones and exits.
//
// # Signals and exit codes
//
// The first SIGTERM or SIGINT stops a node gracefully: its vote and leaderships move, and every publish gets a reply.
// A second signal exits immediately, or, if the node is waiting for its copies to be replaced, ends only that wait.
// A node reloads the cluster secret, the admin tokens, certificates and --nats-config when they change, and on SIGHUP.
// docs/reference/repairs.md lists the exit codes.
package main
