// Package monitor reports the streams and consumers of a cluster, and serves them to monitoring systems.
//
// Only a group's leader knows its waiting pulls and exact counts, so Source.Report asks the leader of every group, in
// pages. Reports are not cached. A group that cannot be reported is marked with the reason, and never left out silently.
//
// JszHandler serves such a report, so it gives the same result on every node. MetricsHandler exports only the groups
// that its own node leads, so a sum over all nodes counts every stream once. docs/operations/monitoring.md describes both.
// BuildJsz also serves the system account.
package monitor
