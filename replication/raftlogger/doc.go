// Package raftlogger writes the log lines of hashicorp/raft to a zap.Logger.
//
// The library warns about every election and every request to a node that is down. This package lowers the level of
// lines that are routine or caused by a planned restart, so that a warning means a fault. It also rewords the lines
// about failed requests to other nodes, and gives those about an unreachable node the field "unreachable", by which the
// node's log filter recognizes repeats.
package raftlogger
