// Package monitor reports the streams and consumers of a whole cluster, from any node.
//
// Only a group's leader knows its waiting pulls and exact counts, so Source.Report asks the leader of every group, in
// pages. Reports are not cached. A group that cannot be reported is marked with the reason, and never left out silently.
package monitor
