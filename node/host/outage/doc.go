// Package outage keeps the log short while another node is unreachable.
//
// Raft and gossip retry several times a second for each group, and log every failure. Code that logs such a line marks it
// with the string field "unreachable", whose value is the node's ID or gossip address. A [Filter] writes the first line
// of each cause, a reminder every five minutes, and one line when the node is back. It lowers the repeats to the debug
// level. Lines without the field are never changed.
package outage
