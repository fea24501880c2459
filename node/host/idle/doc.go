// Package idle returns memory to the operating system when a node has nothing to do.
//
// After a burst, the Go heap holds the garbage of the last collection cycle and a full block cache. An idle process
// allocates too little to start a collection, and the runtime keeps free pages for minutes after the one that it forces.
//
// Pebble's memtables stay: it keeps two for each group, and cannot shrink them.
package idle
