// Package collector tunes Go's garbage collector for a process that runs one node.
//
// Without cgo, Pebble's memtables and cached blocks are on the Go heap, and by default the heap may grow to twice its live
// size between collections. Those buffers hold no pointers, so the collector never reads them, and the extra memory saves
// almost no work. Tune instead lets the heap grow by the size of what a collection must scan, and further while the process
// allocates so quickly that collections would take much of its CPU time.
//
// The setting applies to the whole process, so only the commands use this package, and never an embedded node.
package collector
