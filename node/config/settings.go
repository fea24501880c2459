package config

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/ingress/hub"
	"github.com/holdfast-mq/holdfast/ingress/plan"
	"github.com/holdfast-mq/holdfast/replication"
	"github.com/holdfast-mq/holdfast/replication/membership"
	"github.com/holdfast-mq/holdfast/storage"
)

// Settings are an expanded and validated Config, and the values that follow from it. They are read-only once the node
// starts. The methods are not on Config because that type is public.
type Settings struct {
	Config
	// Version identifies this build.
	Version string
	// FixedPeers are the Raft addresses of Peers, by node ID.
	FixedPeers map[string]string

	file          hub.FileSettings // of NATSConfig
	fileListeners []listener       // the listeners that the nats-server file configures
}

// Load expands and validates a configuration, and logs the warnings about it.
func Load(c Config, version string) (*Settings, error) {
	file, fileErr := c.inspectNATSConfig()
	if err := errors.Join(c.expandAndValidate(&file), fileErr); err != nil {
		return nil, err
	}
	s := &Settings{Config: c, Version: version, FixedPeers: parsePeers(c.Peers), file: file}
	s.warnOfEvenSize()
	s.raiseReserve()
	return s, nil
}

// parsePeers parses validated "id=addr" entries.
func parsePeers(peers []string) map[string]string {
	out := make(map[string]string, len(peers))
	for _, p := range peers {
		if id, addr, ok := strings.Cut(p, "="); ok {
			out[id] = addr
		}
	}
	return out
}

// warnOfEvenSize logs how many nodes will vote if --bootstrap-expect or the number of --peers is even.
func (s *Settings) warnOfEvenSize() {
	if nodes := max(s.BootstrapExpect, len(s.Peers)); nodes > 0 && nodes%2 == 0 {
		voters := s.InitialVoters(nodes)
		s.Logger.Warn("the number of nodes is even, but the number of voters is always odd; the other nodes are non-voters",
			zap.Int("nodes", nodes), zap.Int("voters", voters), zap.Int("voters_that_may_fail", (voters-1)/2))
	}
}

// ExpectsOthers reports whether the settings name or expect other nodes.
func (s *Settings) ExpectsOthers() bool {
	return len(s.Peers) > 1 || len(s.Join) > 0 || s.BootstrapExpect > 1
}

// IsSeedless reports whether other nodes can join this one, although its own settings name none. With an empty data
// directory, such a node cannot tell a first start from the loss of its data.
func (s *Settings) IsSeedless() bool {
	return s.SerfListen != "" && len(s.Peers) == 0 && !s.ExpectsOthers()
}

// HasSecret reports whether the settings give a cluster secret.
func (s *Settings) HasSecret() bool { return s.ClusterSecret != "" || s.ClusterSecretFile != "" }

// MembershipRules returns the rules that decide which nodes vote.
func (s *Settings) MembershipRules() membership.Settings {
	rules := s.Membership
	rules.MaxVoters = s.MaxVoters
	return rules.WithDefaults()
}

// InitialVoters returns how many of the nodes vote in the first configuration: an odd number, at most MaxVoters.
func (s *Settings) InitialVoters(nodes int) int {
	count := min(nodes, s.MembershipRules().MaxVoters)
	return count - (count+1)%2
}

// ExpectedVoters is the number of voters that a bootstrap with this node's settings would have.
func (s *Settings) ExpectedVoters() int {
	return s.InitialVoters(max(1, s.BootstrapExpect, len(s.Peers)))
}

// Timeouts returns the Raft timeouts of Profile.
func (s *Settings) Timeouts() replication.Timeouts {
	switch s.Profile {
	case "fast":
		return replication.Fast()
	case "local":
		return replication.Local()
	}
	return replication.LAN()
}

// LogRetention returns the retention of the stream groups. It lowers MinTrailing: they have only a few envelopes in
// flight, and the default number of full envelopes would be four times replication.TrailingBytes.
func (s *Settings) LogRetention() replication.Retention {
	r := replication.DefaultRetention()
	r.MinTrailing = replication.TrailingBytes / plan.DefaultMaxBytes
	return cmp.Or(s.Retention, r)
}

// FileSystem returns the file system of DataDir.
func (s *Settings) FileSystem() storage.FS { //nolint:ireturn // the configured one
	if s.FS == nil {
		return storage.DefaultFS()
	}
	return s.FS
}

// StoredIdentity returns the identity in the data directory; it is empty for a new directory.
func (s *Settings) StoredIdentity() (replication.Identity, error) {
	identity, _, err := replication.ReadIdentity(s.FileSystem(), s.DataDir)
	return identity, err
}

// MaxFeatureLevel returns the highest feature level that this node accepts. Each node announces it in gossip and in its
// registry row. The cluster's level rises when all members have registered a higher one, and never falls.
func (s *Settings) MaxFeatureLevel() int {
	return min(cmp.Or(s.Feature, replication.FeatureLevel), replication.FeatureLevel)
}

// CheckLevel rejects a cluster whose feature level this node does not support.
func (s *Settings) CheckLevel(level int) error {
	if level <= s.MaxFeatureLevel() {
		return nil
	}
	if level <= replication.FeatureLevel {
		return NewError("--max-feature-level",
			fmt.Sprintf("is %d, but the cluster is already at feature level %d, and a level never falls", s.Feature, level),
			fmt.Sprintf("give %d, or remove the flag and HOLDFAST_MAX_FEATURE_LEVEL", level))
	}
	return NewError(
		"--data-dir", fmt.Sprintf("%s: its cluster is at feature level %d, but version %s supports at most %d",
			s.DataDir, level, s.Version, replication.FeatureLevel),
		"start the version that the other nodes run, or a newer one",
	)
}

// CheckGroups rejects a cluster with another number of stream groups. With fewer, this node would lack some replicas.
// With more, it would wait forever for groups that no node has.
func (s *Settings) CheckGroups(groups int) error {
	if groups == 0 || groups == s.Groups {
		return nil
	}
	return NewError(
		"--groups", fmt.Sprintf("is %d, but the cluster of %s has %d", s.Groups, s.DataDir, groups),
		fmt.Sprintf(`give %d: the flag stays as the cluster was created; "holdfast cluster groups" adds groups`, groups),
	)
}
