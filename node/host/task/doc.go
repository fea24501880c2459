// Package task runs the background loops of a node.
package task
