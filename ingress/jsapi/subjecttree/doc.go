// Package subjecttree is an index of values by NATS subjects that may contain wildcards.
package subjecttree
