package node

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

var notInNodeID = regexp.MustCompile(`[^A-Za-z0-9]+`)

// nodeIDOf returns the node ID for a server_name, which may hold any character but a space. Nodes recognize each
// other's routes by it, and the data directory stores it, so the result for a name must never change.
func nodeIDOf(serverName string) string {
	const readable = 64
	id := strings.ReplaceAll(serverName, "_", "-")
	if id == "" || nodeIDPattern.MatchString(id) && len(id) <= MaxNodeID {
		return id
	}
	id = notInNodeID.ReplaceAllString(id, "-")
	id = strings.Trim(id[:min(len(id), readable)], "-")
	sum := sha256.Sum256([]byte(serverName))
	return strings.TrimPrefix(fmt.Sprintf("%s-%x", id, sum[:4]), "-")
}
