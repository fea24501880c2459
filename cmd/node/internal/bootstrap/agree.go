package bootstrap

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"go.uber.org/zap"

	"github.com/holdfast-mq/holdfast/cmd/node/internal/cluster"
	"github.com/holdfast-mq/holdfast/discovery"
)

// agree says whether the founders have one number of groups, and says once who has which if they do not. Nothing is
// founded until they do: a group that only some of them have might never get a leader.
func (b *Bootstrapper) agree(groups map[string]int) bool {
	text := discord(groups)
	if before := b.discord.Swap(&text); text != "" && (before == nil || *before != text) {
		b.log.Warn("bootstrap is waiting", zap.String("reason", text))
	}
	return text == ""
}

// founderGroups asks the other founders for their numbers of groups. One that does not answer has no say yet: nothing
// is founded without it.
func (b *Bootstrapper) founderGroups(ctx context.Context) map[string]int {
	groups := map[string]int{b.cfg.NodeID: b.cfg.Groups}
	for _, id := range b.otherFounders() {
		reply, err := b.view.Ask(ctx, id, cluster.CallGroups, nil)
		if number, bad := strconv.Atoi(string(reply)); err == nil && bad == nil {
			groups[id] = number
		}
	}
	return groups
}

// otherFounders are the other nodes that gossip or the configuration names and that wait for a cluster.
func (b *Bootstrapper) otherFounders() []string {
	var ids []string
	for _, m := range b.peers.Members() {
		if m.Status == discovery.Alive && m.Tags.ClusterID == "" && m.Tags.Expect > 0 {
			ids = append(ids, m.NodeID)
		}
	}
	for id := range b.cfg.FixedPeers {
		ids = append(ids, id)
	}
	return slices.DeleteFunc(ids, func(id string) bool { return id == b.cfg.NodeID })
}

// onGroups answers CallGroups.
func (b *Bootstrapper) onGroups(context.Context, string, uint32, []byte) ([]byte, error) {
	return strconv.AppendInt(nil, int64(b.cfg.Groups), 10), nil
}

// discord says how many groups each founder has, and what to do, if they differ in it; else it is empty.
func discord(groups map[string]int) string {
	each, numbers := make([]string, 0, len(groups)), make(map[int]bool)
	for id, number := range groups {
		each, numbers[number] = append(each, fmt.Sprintf("%s has %d", id, number)), true
	}
	if len(numbers) < 2 {
		return ""
	}
	slices.Sort(each)
	return "the initial nodes have different numbers of groups: " + strings.Join(each, ", ") +
		"; bootstrap waits until all of them have the same --groups"
}

// Disagreement is what discord said last, while this node belongs to no cluster.
func (b *Bootstrapper) Disagreement() string {
	if text := b.discord.Load(); text != nil && b.host.ClusterID() == "" {
		return *text
	}
	return ""
}
