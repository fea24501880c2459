package config

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"

	"github.com/holdfast-mq/holdfast/replication"
)

var nodeIDPattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.-]*$`)

const nodeIDRule = "give 1 to 127 letters, digits, '-' and '.', beginning with a letter or digit"

// ValidNodeID reports whether id can name a node.
func ValidNodeID(id string) bool { return nodeIDPattern.MatchString(id) && len(id) <= MaxNodeID }

var notInNodeID = regexp.MustCompile(`[^A-Za-z0-9]+`)

// nodeIDOf returns the node ID for a server_name, which may hold any character but a space. Nodes recognize each
// other's routes by it, and the data directory stores it, so the result for a name must never change.
func nodeIDOf(serverName string) string {
	const readable = 64
	id := strings.ReplaceAll(serverName, "_", "-")
	if id == "" || ValidNodeID(id) {
		return id
	}
	id = notInNodeID.ReplaceAllString(id, "-")
	id = strings.Trim(id[:min(len(id), readable)], "-")
	sum := sha256.Sum256([]byte(serverName))
	return strings.TrimPrefix(fmt.Sprintf("%s-%x", id, sum[:4]), "-")
}

// DefaultNodeID returns the id for a node whose operator gave none: the one under which DataDir joined a cluster, else
// server_name of NATSConfig, else that of a Container, else NodeID.
// Files that cannot be read are left for Start to report.
func (c *Config) DefaultNodeID() string {
	s := Settings{Config: *c}
	stored, _ := s.StoredIdentity()
	if replication.NeverJoined(s.FileSystem(), c.DataDir) { // the host may have been renamed to resolve a duplicate ID
		stored.Node = ""
	}
	file, _ := c.inspectNATSConfig()
	return cmp.Or(stored.Node, nodeIDOf(file.ServerName), c.containerNodeID(), c.NodeID)
}
