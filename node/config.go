package node

import "github.com/holdfast-mq/holdfast/node/config"

// Config is the whole configuration of a node. Its fields are the flags of holdfast serve, and are described in
// node/config/config_table.go. Start from DefaultConfig, and set Logger.
type Config = config.Config

// DefaultConfig returns the defaults; the node ID is the host name.
func DefaultConfig() Config { return config.Default() }
