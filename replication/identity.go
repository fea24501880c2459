package replication

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/holdfast-mq/holdfast/storage"
	"github.com/holdfast-mq/holdfast/storage/record"
	"github.com/holdfast-mq/holdfast/storage/seglog"
)

const (
	identityFile    = "NODE"
	identityVersion = 1
	// sparseVersion, numbered after its feature level, is the version of a directory whose groups follow the placement
	// rows. Builds that expect groups 1 to N reject it; they would otherwise take the gaps for corrupt replicas.
	sparseVersion = 10
	groupsDir     = "groups"
	// checksumForm ends a JSON object; the sum is of the bytes before it.
	checksumForm = `,"checksum":"%08x"}` + "\n"
	checksumSize = len(`,"checksum":"01234567"}` + "\n")
)

// identity is the content of the NODE file, which says which node and cluster a data directory belongs to. Other packages
// see a part of it, as an Identity.
type identity struct {
	Version int    `json:"version"`
	Node    string `json:"node"`
	// Cluster is empty until the node belongs to one.
	Cluster string `json:"cluster,omitempty"`
	// Incarnation is that of the first replica of every group.
	Incarnation string `json:"incarnation"`
	// New means that not every group has its first replica yet.
	New bool `json:"new,omitempty"`
	// Groups is how many stream groups have had a replica here, or 0 if that is unknown.
	Groups int `json:"groups,omitempty"`
	// Held are the stream groups whose replicas must exist, in ascending order. It replaces Groups in sparseVersion.
	Held []uint32 `json:"held,omitempty"`
	// Lost means that the previous NODE file was corrupt, and that some group's replica has not been replaced since. No
	// replica has Incarnation then.
	Lost bool `json:"lost,omitempty"`
	// GivenUp are the server IDs of the replicas that Recover evicted.
	GivenUp []string `json:"given_up,omitempty"`

	fs   storage.FS
	path string
}

// Identity is the owner of a data directory, from its NODE file.
type Identity struct {
	Node, Cluster, Incarnation string
}

// ReadIdentity reads the NODE file of a data directory that is not in use, and changes nothing. ok is false if there is
// neither the file nor data. The error wraps record.ErrDamaged if the file is invalid, or is missing although there is
// data.
func ReadIdentity(fsys storage.FS, dir string) (who Identity, ok bool, err error) {
	id, ok, err := readIdentity(fsys, dir)
	return Identity{id.Node, id.Cluster, id.Incarnation}, ok, err
}

func readIdentity(fsys storage.FS, dir string) (id identity, ok bool, err error) {
	path := fsys.PathJoin(dir, identityFile)
	b, ok, err := readFile(fsys, path)
	if err != nil {
		return id, false, err
	}
	if ok {
		id, err = parseIdentity(path, b)
		id.fs, id.path = fsys, path
		return id, err == nil, err
	}
	names, err := listDir(fsys, dir)
	for _, name := range names {
		// NODE is written before the first group is created, and is never removed.
		if name == groupsDir || strings.HasPrefix(name, quarantinePrefix) {
			err = record.Damaged(path, "is missing beside %s", name)
		}
	}
	return id, false, err
}

// parseIdentity decodes a NODE file. Files of older builds have no checksum, and are accepted only if they match what
// such a build writes, byte for byte.
func parseIdentity(path string, b []byte) (identity, error) {
	var id identity
	if err := json.Unmarshal(b, &id); err != nil {
		return identity{}, record.Damaged(path, "is unreadable: %w", err)
	}
	body := b[:max(len(b)-checksumSize, 0)]
	hasChecksum := bytes.Equal(b, appendChecksum(body))
	if hasChecksum && id.Version != identityVersion && !id.sparse() {
		return identity{}, fmt.Errorf("%w: %s has version %d, this build knows %d and %d",
			record.ErrFormat, path, id.Version, identityVersion, sparseVersion)
	}
	if !hasChecksum {
		if old, err := json.Marshal(&id); err != nil || id.Version != identityVersion || !bytes.Equal(b, append(old, '\n')) {
			return identity{}, record.Damaged(path, "does not match its checksum")
		}
	}
	if id.Node == "" || !isIncarnation(id.Incarnation) {
		return identity{}, record.Damaged(path, "names node %q, incarnation %q", id.Node, id.Incarnation)
	}
	return id, nil
}

// appendChecksum completes a JSON object, given without its closing brace, with its checksum.
func appendChecksum(body []byte) []byte {
	out := append([]byte(nil), body...)
	return fmt.Appendf(out, checksumForm, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
}

// isIncarnation reports whether s has the form of a result of newIncarnation.
func isIncarnation(s string) bool {
	b, err := hex.DecodeString(s)
	return err == nil && len(b) == incarnationSize && hex.EncodeToString(b) == s
}

// openIdentity reads the NODE file of the data directory, or writes the first one in an empty directory. A corrupt file
// is replaced.
func openIdentity(c *Config) (identity, error) {
	id, ok, err := readIdentity(c.FS, c.Dir)
	switch {
	case isDamage(err):
		return c.replaceCorruptIdentity(err)
	case err != nil:
		return id, err
	case ok && id.Node != c.NodeID:
		return id, wrongOwnerError(c.Dir, id.Node, c.NodeID)
	case ok:
		return id, nil
	}
	id = identity{
		Version: identityVersion, Node: c.NodeID, Incarnation: newIncarnation(), New: true,
		fs: c.FS, path: c.FS.PathJoin(c.Dir, identityFile),
	}
	if err := makeDirs(c.FS, c.Dir); err != nil {
		return id, err
	}
	err = id.write()
	return id, err
}

func wrongOwnerError(dir, owner, node string) error {
	return fmt.Errorf("%w: %s belongs to node %q, but this node is %q", errConfig, dir, owner, node)
}

// neverHad reports whether a group has never had a replica in the directory. That happens in a new directory, and if
// the node first ran with fewer groups than its cluster has.
func (id *identity) neverHad(group uint32) bool {
	addedLater := !id.Lost && id.Groups != 0 && int(group) > id.Groups
	return id.New || addedLater
}

// newReplicaIncarnation returns the incarnation for a replica that is created now. A group's first replica gets that of
// the directory, which the other nodes expect. For a later one the result is empty, which means a random one.
func (id *identity) newReplicaIncarnation(group uint32) string {
	if id.neverHad(group) {
		return id.Incarnation
	}
	return ""
}

// recordGroupsCreated durably records that every group has its first replica.
func (id *identity) recordGroupsCreated(groups int) error {
	alreadyRecorded := !id.New && id.Groups >= groups
	if id.sparse() || alreadyRecorded {
		return nil
	}
	settled := *id
	settled.New, settled.Groups = false, max(id.Groups, groups)
	if err := settled.write(); err != nil {
		return err
	}
	id.New, id.Groups = settled.New, settled.Groups
	return nil
}

// sparse reports whether the directory lists its stream groups in Held, instead of holding groups 1 to Groups.
func (id *identity) sparse() bool { return id.Version == sparseVersion }

// setHeld makes the identity sparse, with these stream groups. It does not write the file.
func (id *identity) setHeld(groups []uint32) {
	id.Version = sparseVersion
	id.Groups = 0
	id.Held = slices.Compact(slices.Sorted(slices.Values(groups)))
}

// streamGroups returns the stream groups that a start opens, in ascending order. configured is Config.Groups.
func (id *identity) streamGroups(configured int) []uint32 {
	if id.sparse() {
		return slices.Clone(id.Held)
	}
	groups := make([]uint32, configured)
	for i := range groups {
		groups[i] = uint32(i + 1)
	}
	return groups
}

// joinCluster durably records the cluster that the node belongs to from now on.
func (id *identity) joinCluster(cluster string) error {
	if id.Cluster == cluster {
		return nil
	}
	if id.Cluster != "" {
		return fmt.Errorf("%w: %s belongs to cluster %q, not %q", errConfig, id.path, id.Cluster, cluster)
	}
	joined := *id
	joined.Cluster = cluster
	if err := joined.write(); err != nil {
		return err
	}
	id.Cluster = cluster // only this field, because the others are read concurrently
	return nil
}

func (id *identity) write() error {
	b, err := json.Marshal(id)
	if err != nil {
		return err
	}
	return replaceFile(id.fs, id.path, appendChecksum(b[:len(b)-1]))
}

// NeverJoined reports whether dir is the data directory of a node that has taken no part in any cluster or bootstrap: it
// has no cluster ID, and no group has seen a term or an entry. It is false if that cannot be verified. It changes nothing.
func NeverJoined(fsys storage.FS, dir string) bool {
	id, ok, err := readIdentity(fsys, dir)
	if err != nil || !ok || id.Cluster != "" || id.Lost {
		return false
	}
	if seeded, err := exists(fsys, fsys.PathJoin(dir, PartDir)); seeded || err != nil {
		return false // its replicas name the node
	}
	groups, err := listDir(fsys, fsys.PathJoin(dir, groupsDir))
	for _, group := range groups {
		log, err := seglog.Check(fsys, fsys.PathJoin(dir, groupsDir, group, logDir))
		if err != nil || log.Term != 0 || log.LastIndex != 0 {
			return false
		}
	}
	return err == nil
}

// Rename changes the node ID of a data directory for which NeverJoined is true. The caller locks the directory.
func Rename(fsys storage.FS, dir, nodeID string) error {
	id, _, err := readIdentity(fsys, dir)
	switch {
	case err != nil:
		return err
	case nodeID == "":
		return fmt.Errorf("%w: NodeID is empty", errConfig)
	case !NeverJoined(fsys, dir):
		return wrongOwnerError(dir, id.Node, nodeID)
	}
	id.Node = nodeID
	return id.write()
}
