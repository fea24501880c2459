// Package descriptors keeps connections from taking the file descriptors that storage and replication need.
//
// A new descriptor always gets the lowest free number. Rejecting the connections whose number is near the limit of the
// process therefore reserves the highest ones, without counting what is open.
package descriptors
