// Package recovery recovers or drops one group of a running cluster with placed groups.
//
// Both can lose acknowledged messages, so only an operator starts them. Each first asks every node about its replica of the
// group, and is rejected if the replies show a way that loses less.
package recovery
