package membership

import "slices"

// Balance returns the group whose leadership the node self should transfer next, and the target, so that leaders are
// spread evenly. It does so if self leads at least two groups more than the voter that leads the fewest, and every
// group has a leader. leaders maps each group to its leader, and voters are the eligible targets.
//
// Every node decides for itself, so several may transfer at once. That can cost an extra round, but each round narrows
// the gap between the most and the fewest, down to one.
func Balance(self string, leaders map[uint32]string, voters []string) (group uint32, to string, ok bool) {
	count := make(map[string]int)
	highestLed := uint32(0)
	for g, leader := range leaders {
		if leader == "" {
			return 0, "", false
		}
		count[leader]++
		if leader == self {
			highestLed = max(highestLed, g)
		}
	}
	for _, id := range slices.Sorted(slices.Values(voters)) {
		if id != self && (to == "" || count[id] < count[to]) {
			to = id
		}
	}
	if to == "" || count[self] < count[to]+2 {
		return 0, "", false
	}
	return highestLed, to, true
}
