package config

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-mq/holdfast/discovery"
	"github.com/holdfast-mq/holdfast/ingress/jsapi"
	"github.com/holdfast-mq/holdfast/replication"
)

// Validate returns an Error for every invalid setting, joined into one error, or nil.
func (c *Config) Validate() error {
	expanded := *c
	expanded.expandShorthands()
	return errors.Join(expanded.collectErrors()...)
}

func (c *Config) collectErrors() []error {
	v := &problems{}
	switch {
	case c.NodeID == "":
		v.add("--node-id", "is empty", nodeIDRule)
	case !ValidNodeID(c.NodeID):
		v.add("--node-id", fmt.Sprintf("%q is not a valid node id", c.NodeID), nodeIDRule)
	}
	if c.DataDir == "" {
		v.add("--data-dir", "is empty", "give a directory")
	}
	if c.Logger == nil {
		v.errs = append(v.errs, errors.New("node: Logger is nil; it is required"))
	}
	c.checkNumbers(v)
	c.checkPlacement(v)
	c.checkDisk(v)
	c.checkMemory(v)
	c.checkMonitoring(v)
	c.checkConsoleAccess(v)
	c.checkRecoveryWait(v)
	c.checkCutOffAction(v)
	if _, err := jsapi.ParseAckLevel(c.MinAck); err != nil {
		v.add("--min-ack", fmt.Sprintf("%q is not an ack level", c.MinAck), "give none, leader or quorum")
	}
	if !slices.Contains([]string{"lan", "fast", "local"}, c.Profile) {
		v.add("--profile", fmt.Sprintf("%q is unknown", c.Profile), "give lan, fast or local")
	}
	c.checkUplink(v)
	c.checkCredentials(v)
	c.checkClientToken(v)
	c.checkCombinations(v)
	c.checkHosts(v)
	c.checkListeners(v)
	c.checkJoin(v)
	c.checkPeers(v)
	return v.errs
}

// problems collects the errors of a validation.
type problems struct{ errs []error }

func (v *problems) add(setting, problem, remedy string) {
	err := NewError(setting, problem, remedy)
	// A mistake in --bind shows in several listeners and is reported once.
	if !slices.ContainsFunc(v.errs, func(e error) bool { return e.Error() == err.Error() }) {
		v.errs = append(v.errs, err)
	}
}

func (c *Config) checkNumbers(v *problems) {
	if c.Groups < 1 || c.Groups > replication.MaxGroups {
		v.add("--groups", fmt.Sprintf("is %d", c.Groups), fmt.Sprintf("give 1 to %d", replication.MaxGroups))
	}
	switch odd := fmt.Sprintf("give an odd number from 1 to %d", MaxMaxVoters); {
	case c.MaxVoters < 1 || c.MaxVoters > MaxMaxVoters:
		v.add("--max-voters", fmt.Sprintf("is %d", c.MaxVoters), odd)
	case c.MaxVoters%2 == 0:
		v.add("--max-voters", fmt.Sprintf("is %d, an even number, which tolerates no more failures than %d",
			c.MaxVoters,
			c.MaxVoters-1), odd)
	}
	if c.Feature != 0 && c.Feature < replication.BaseLevel {
		v.add("--max-feature-level", fmt.Sprintf("is %d, but a cluster can return only to the previous release", c.Feature),
			fmt.Sprintf("give %d, or remove the flag and HOLDFAST_MAX_FEATURE_LEVEL", replication.BaseLevel))
	}
	if c.BootstrapExpect < 0 || c.BootstrapExpect > MaxPeers {
		v.add("--bootstrap-expect", fmt.Sprintf("is %d", c.BootstrapExpect),
			fmt.Sprintf("give 1 to %d, or 0", MaxPeers))
	}
}

// checkCombinations rejects settings that contradict each other.
func (c *Config) checkCombinations(v *problems) {
	const one = "give only one of them"
	join := len(c.Join) > 0
	peers := len(c.Peers) > 0
	expect := c.BootstrapExpect != 0
	for _, s := range []struct {
		wrong                    bool
		setting, problem, remedy string
	}{
		{join && peers, "--join", "uses gossip, but --peers sets a fixed membership without gossip", one},
		{peers && expect, "--bootstrap-expect", "uses gossip, but --peers already names the initial nodes", one},
		{
			(join || peers || c.BootstrapExpect > 1) && c.RouteListen == "", "--route-listen",
			"is empty, but the nodes of a cluster need NATS routes to each other", "give an address",
		},
		{
			(join || c.BootstrapExpect > 1) && !peers && c.SerfListen == "", "--serf-listen",
			"is empty, but other nodes are found by gossip", "give an address, or --peers",
		},
	} {
		if s.wrong {
			v.add(s.setting, s.problem, s.remedy)
		}
	}
}

func (c *Config) checkJoin(v *problems) {
	if len(c.Join) > discovery.MaxSeeds {
		v.add("--join", fmt.Sprintf("has %d addresses", len(c.Join)),
			fmt.Sprintf("give at most %d", discovery.MaxSeeds))
	}
	own := c.SerfAdvertise
	if own == "" {
		own = c.SerfListen
	}
	seen := make(map[string]bool)
	for _, seed := range c.Join {
		a, ok := parseDialAddress(v, "--join", seed, defaultGossipPort)
		switch {
		case !ok:
		case seen[a.String()]:
			v.add("--join", "names "+seed+" twice", "give each node once")
		case a.String() == normalizeAddress(own) && len(c.Join) == 1 && c.BootstrapExpect == 0:
			v.add("--join", seed+" is this node's own gossip address, and the only one",
				"add those of other nodes, or --bootstrap-expect to start a new cluster")
		}
		seen[a.String()] = true
	}
}

// advertisedRaftAddr returns the Raft address that other nodes dial, and the flag that sets it.
func (c *Config) advertisedRaftAddr() (addr, setting string) {
	if c.RaftAdvertise != "" {
		return c.RaftAdvertise, "--raft-advertise"
	}
	return c.RaftListen, "--raft-listen"
}

func (c *Config) checkPeers(v *problems) {
	if len(c.Peers) == 0 {
		return
	}
	if len(c.Peers) > MaxPeers {
		v.add("--peers", fmt.Sprintf("has %d nodes", len(c.Peers)), fmt.Sprintf("give at most %d", MaxPeers))
	}
	own, _ := c.advertisedRaftAddr()
	byID, byAddr := make(map[string]string), make(map[string]string)
	for _, peer := range c.Peers {
		id, addr, found := strings.Cut(peer, "=")
		if !found || !ValidNodeID(id) {
			v.add("--peers", fmt.Sprintf("%q is not a valid peer", peer), "give id=host:port for each node")
			continue
		}
		a, ok := parseDialAddress(v, "--peers", addr, defaultRaftPort)
		if !ok {
			continue
		}
		c.checkPeer(v, id, addr, byID, byAddr)
		byID[id], byAddr[a.String()] = addr, id
	}
	if _, listed := byID[c.NodeID]; !listed && c.NodeID != "" {
		v.add("--peers", "does not list this node, "+c.NodeID,
			fmt.Sprintf("add %s=%s, or correct --node-id", c.NodeID, own))
	}
}

// checkPeer compares a peer with the earlier ones and with this node's own address.
func (c *Config) checkPeer(v *problems, id, addr string, byID, byAddr map[string]string) {
	if _, twice := byID[id]; twice {
		v.add("--peers", "names the node "+id+" twice", "give each node once")
	}
	if other, twice := byAddr[normalizeAddress(addr)]; twice && other != id {
		v.add("--peers", fmt.Sprintf("gives %s to both %s and %s", addr, other, id),
			"give each node its own address")
	}
	own, setting := c.advertisedRaftAddr()
	if id == c.NodeID && normalizeAddress(addr) != normalizeAddress(own) {
		v.add("--peers", fmt.Sprintf("lists this node, %s, with %s, but %s is %s", id, addr, setting, own),
			"make them equal")
	}
}

func (c *Config) checkDisk(v *problems) {
	const remedy = "give a number of bytes, or 0 for none"
	if c.DiskMinFree < 0 {
		v.add("--disk-min-free", fmt.Sprintf("is %d", c.DiskMinFree), remedy)
	}
	if c.DiskBallast < 0 {
		v.add("--disk-ballast", fmt.Sprintf("is %d", c.DiskBallast), remedy)
	}
}

func (c *Config) checkMonitoring(v *problems) {
	if c.BackupInterval < 0 {
		v.add("--backup-interval", fmt.Sprintf("is %v", c.BackupInterval), "give a duration such as 24h, or 0 for no alert")
	}
	if c.VerifyInterval != 0 && c.VerifyInterval < time.Second {
		v.add("--verify-interval", fmt.Sprintf("is %v", c.VerifyInterval), "give at least 1s, such as 24h, or 0 for never")
	}
	if c.MetricsLimit < -1 {
		v.add("--metrics-limit", fmt.Sprintf("is %d", c.MetricsLimit), "use a positive number of series, or -1 for none")
	}
	if auth := cmp.Or(c.MonitoringAuth, monitoringAuthToken); auth != monitoringAuthToken && auth != MonitoringAuthNone {
		v.add("--monitoring-auth", fmt.Sprintf("%q is unknown", auth), "use token or none")
	}
}

func (c *Config) checkCutOffAction(v *problems) {
	if !slices.Contains([]string{"", CutOffNotify, CutOffDisconnect, CutOffNone}, c.CutOffAction) {
		v.add("--cut-off-action", fmt.Sprintf("%q is unknown", c.CutOffAction), "use notify, disconnect or none")
	}
}

func (c *Config) checkRecoveryWait(v *problems) {
	if c.RecoveryWait < 0 {
		v.add("--recovery-wait", fmt.Sprintf("is %v", c.RecoveryWait), "give a duration such as 30s, or 0 for no wait")
	}
}
