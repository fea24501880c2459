// Package direct serves DIRECT.GET on the leader of a group. Replies are plain messages or statuses, not JSON.
//
// A get by sequence or by literal subject is a lookup, and is answered in the turn in which it arrives. Any other
// request is a job that the Scheduler continues in bounded steps: searches and counts are plan.Reads, a batch follows
// a plan.Finder, and every message waits for room in the pacer. A multi_last request reads all its messages from one
// snapshot, so it shows the stream at one moment.
//
// The lease is checked before each reply. A request that has sent nothing when the lease or the term ends goes back
// to the caller, for the next leader; a batch that has begun ends with "409 Leadership Change".
package direct
