//go:build !cgo

package config

// tuneMalloc does nothing: without cgo, the storage caches are on the Go heap.
func tuneMalloc() {}
