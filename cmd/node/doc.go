// Package node names the configuration that the options of testenv.Start change. The node itself is in the top-level
// package node.
package node

import "github.com/holdfast-mq/holdfast/node"

// Config is the configuration of a node.
type Config = node.Config
