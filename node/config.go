package node

import (
	"github.com/holdfast-mq/holdfast/node/config"
	"github.com/holdfast-mq/holdfast/node/secret"
)

// Config is the whole configuration of a node. Its fields are the flags of holdfast serve, and are described in
// node/config/config_table.go. Start from DefaultConfig, and set Logger.
type Config = config.Config

// A ConfigError is one setting that cannot be used as it is: its flag, the problem and the remedy.
type ConfigError = config.Error

// Limits and defaults of Config.
const (
	MaxNodeID           = config.MaxNodeID           // the longest node ID, in bytes
	MaxMaxVoters        = config.MaxMaxVoters        // the largest MaxVoters
	MaxPeers            = config.MaxPeers            // the largest number of Peers, and of nodes to expect
	MinAdminToken       = config.MinAdminToken       // the shortest admin token, in bytes
	MaxAdminToken       = config.MaxAdminToken       // the longest admin token, in bytes
	DefaultMetricsLimit = config.DefaultMetricsLimit // what a MetricsLimit of 0 means
	Hostname            = config.Hostname            // the variable in the default of NodeID
)

// DefaultConfig returns the defaults; the node ID is the host name.
func DefaultConfig() Config { return config.Default() }

// ReadAdminToken returns the token in an admin token file, or "" if path is empty.
func ReadAdminToken(path string) (string, error) { return config.ReadAdminToken(path) }

// LimitMemory sets the Go runtime's soft memory limit from Config.Memory, unless GOMEMLIMIT is set. The limit applies to
// the whole process, so Start leaves this call to the program.
func LimitMemory(cfg Config) { config.LimitMemory(cfg) }

// NewClusterSecret returns a random cluster secret.
func NewClusterSecret() string { return secret.New() }
