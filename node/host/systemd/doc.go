// Package systemd reports a node's state to the service manager of a unit with Type=notify, as sd_notify(3) does.
//
// A start is complete when the node is ready, so "systemctl restart" on one host after another keeps the quorum. It is
// also complete when the node has lacked other nodes for a while, because their start may be waiting for this one.
package systemd
