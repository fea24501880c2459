//go:build linux

// Command slowdisk runs a program whose fsync and fdatasync calls, and those of its children, start later by a fixed time.
// It stands in for a network volume in the benchmarks of testenv/bench, and treats all servers alike:
//
//	slowdisk 2ms PROGRAM ARGUMENT…
//
// The program replaces this process, so it keeps the process ID and gets the signals. A seccomp filter reports each call
// to a supervisor process, which lets it continue after the delay. Calls wait side by side, and writes are not delayed.
// It needs Linux 5.19, and no privileges.
package main
