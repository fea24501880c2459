package membership

import "slices"

// spreadOverZones exchanges voters for spare nodes until no zone has two more voters than a zone with a spare node.
// voters are ordered with the most useful first. Nothing is exchanged while any of them is unhealthy or stopping.
func spreadOverZones(voters, spare []string, byID map[string]*Node) []string {
	if slices.ContainsFunc(voters, func(id string) bool { return byID[id] == nil || !byID[id].isSteady() }) {
		return voters
	}
	inZone := func(id string) int {
		count := 0
		for _, voter := range voters {
			if voter == id || (byID[id].Zone != "" && byID[voter].Zone == byID[id].Zone) {
				count++
			}
		}
		return count
	}
	for {
		spare = slices.DeleteFunc(spare, func(id string) bool { return slices.Contains(voters, id) })
		if len(spare) == 0 {
			return voters
		}
		crowdedIndex := 0
		for i, id := range voters {
			if inZone(id) >= inZone(voters[crowdedIndex]) {
				crowdedIndex = i
			}
		}
		replacement := slices.MinFunc(spare, func(a, b string) int { return inZone(a) - inZone(b) })
		if inZone(replacement)+2 > inZone(voters[crowdedIndex]) {
			return voters
		}
		voters = slices.Insert(slices.Delete(voters, crowdedIndex, crowdedIndex+1), 0, replacement)
	}
}

// isSteady reports whether a node is healthy and meant to stay.
func (n *Node) isSteady() bool { return n.isResponsive() && !n.Stopping }
