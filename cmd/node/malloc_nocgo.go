//go:build !cgo

package node

// tuneMalloc does nothing: without cgo, the storage caches are on the Go heap.
func tuneMalloc() {}
