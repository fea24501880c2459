// Package flood tests the built binary under floods of publishes: every node stays up and within 1 GiB of memory, the
// publishers are slowed down or rejected, and a client of another stream is still served. It runs only with FLOODS=1
// (make floods), on Linux. It takes all CPUs, so it must not run beside other tests.
//
// A node with --memory=256MiB must also hold 2,000 suspended workflows of 1 MB within that budget, and replay them all.
package flood
