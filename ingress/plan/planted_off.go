//go:build !planted_earlyack

package plan

// plantEarlyAck does nothing in a normal build. planted_on.go injects a bug here.
func plantEarlyAck(*Planner, *envelope) {}
