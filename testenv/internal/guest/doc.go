// Package guest tests Holdfast on emulated machines. `make guest` runs it.
//
// TestSystemd boots Debian under qemu, installs three nodes by the manual, restarts them in turn under load, and cuts their
// power. Two single nodes have their own disks, so that no replica and no other node's fsync hides a loss: one on XFS, and a
// control whose fsync does nothing. The control must lose jobs, or the cuts prove nothing.
//
// A cut kills qemu. That loses the guest's page cache, but not the writes that the virtual disk has taken and not flushed.
// The guest has no route to any network. The test reaches it through forwarded ports on loopback.
//
// TestFirstJobOnARM64 runs the arm64 build under qemu-user, which has the memory ordering of the host's processor.
package guest
