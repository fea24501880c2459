//go:build !race

package integration

// slowQueues is how many queues are on slow disks.
const slowQueues = 2000
