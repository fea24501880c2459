// Package loopdisk gives a node a file system of its own, which a test can stall as fsfreeze does. It needs Linux, root,
// e2fsprogs and util-linux.
//
// Only a file system that Mount created can be frozen. A watchdog process thaws and unmounts it when its owner closes it
// or exits in any way, including SIGKILL. The kernel then detaches the loop device.
package loopdisk
