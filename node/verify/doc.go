// Package verify compares the replicas of a group while the cluster serves.
//
// Any node can coordinate a verification (verifier.go), with these calls to the others (replica.go):
//
//  1. prepare: each replica waits for an entry with a random proposal ID.
//  2. mark: the leader commits that entry, which is an empty write of meta rows. When a replica applies it, it takes a
//     snapshot of its state, and hashes that in the background at a limited rate.
//  3. poll: each replica reports its progress, and finally its checksum. It gives up if the polls stop or its disk runs low.
//  4. cancel: each replica forgets the verification.
//
// The entry does nothing on a replica that was not prepared. A replay after a restart therefore starts no work, and a
// release without this package applies the entry too.
//
// Replicas that disagree with the majority of the checksums differ (report.go). A replica without a checksum is unverified,
// and never equal. The outcome is stored in the metadata group (outcomes.go), where status, metrics and backups read it.
// The package repairs nothing. The metadata leader verifies every group periodically (periodic.go).
package verify
