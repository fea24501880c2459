// Package datadir checks, creates and locks the data directory of a node.
//
// Check compares the directory with the settings and writes nothing. Claim takes an flock on the file LOCK, which holds
// the process ID, and waits until every address can be listened on. A predecessor that was just killed may still hold
// both, so Claim tries for five seconds.
package datadir
