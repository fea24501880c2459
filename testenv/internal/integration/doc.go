// Package integration tests whole nodes and clusters in one process, through stock clients and the admin listener.
// It contains only tests. SOAK=1 adds the long ones.
package integration
