package verify

import "slices"

// The results of a replica and of a group.
const (
	running    = "running"
	equal      = "equal"
	differs    = "differs"
	unverified = "unverified"
	single     = "single"
)

// A Report is the progress or the result of the verification of one group: a line of /verify.
type Report struct {
	Group uint32 `json:"group"`
	// Result is "running", and in the group's last report one of these: "equal" if all replicas are, "differs" if any does,
	// "single" if the group has one replica and its rows are readable, and otherwise "unverified".
	Result string `json:"result"`
	// Index is the entry at which the replicas are compared, or 0 if none has reached it.
	Index    uint64          `json:"index"`
	Replicas []ReplicaReport `json:"replicas"` // ordered by node
	// Warnings describe the group's known differences with their remedies, and a failure to store the result.
	Warnings []string `json:"warnings,omitempty"`
	// Last is set in the final report of the request's last group.
	Last bool `json:"last,omitempty"`
}

// A ReplicaReport is the part of a Report about one replica.
type ReplicaReport struct {
	Node string `json:"node"`
	// Server is the replica's Raft ID, which changes when its files are replaced.
	Server string `json:"server"`
	// Result has the values of Report.Result. Reason says why a replica is unverified.
	Result string `json:"result"`
	Reason string `json:"reason,omitempty"`
	// Percent is an estimate of the progress, and Rows are those that were read.
	Percent int    `json:"percent"`
	Rows    uint64 `json:"rows"`
	// Checksum is set once all rows are read.
	Checksum string `json:"checksum,omitempty"`
}

func (r *ReplicaReport) giveUp(reason string) {
	r.Result = unverified
	r.Reason = reason
	r.Checksum = ""
}

func (r *Report) has(result string) bool {
	return slices.ContainsFunc(r.Replicas, func(replica ReplicaReport) bool { return replica.Result == result })
}

// compare sets the results of the replicas that have a checksum, and that of the group. If no checksum has a majority, all
// those replicas differ.
func (r *Report) compare() {
	votes, voters := make(map[string]int), 0
	for _, replica := range r.Replicas {
		if replica.Checksum != "" {
			votes[replica.Checksum]++
			voters++
		}
	}
	for i := range r.Replicas {
		switch replica := &r.Replicas[i]; {
		case replica.Checksum == "":
		case len(r.Replicas) == 1:
			replica.Result = single
		case voters == 1:
			replica.giveUp("there is no other checksum to compare it with")
		case 2*votes[replica.Checksum] > voters:
			replica.Result = equal
		default:
			replica.Result = differs
		}
	}
	switch {
	case r.has(differs):
		r.Result = differs
	case r.has(unverified) || len(r.Replicas) == 0:
		r.Result = unverified
	default:
		r.Result = r.Replicas[0].Result
	}
}
