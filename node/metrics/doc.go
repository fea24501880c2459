// Package metrics exports the Prometheus metrics of one node: its groups, disk, caches and connections.
//
// Only the histograms in Latencies are updated on the write path. Every other value is read from Sources at each scrape.
// The metrics of streams and consumers are in package monitor.
package metrics
