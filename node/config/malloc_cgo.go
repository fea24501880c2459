//go:build cgo

package config

/*
#include <stdlib.h>
#ifdef __GLIBC__
#include <malloc.h>
#endif

static void unmapLargeBlocks(void) {
#ifdef __GLIBC__
	mallopt(M_MMAP_THRESHOLD, 128 << 10);
	mallopt(M_TRIM_THRESHOLD, 4 << 20);
#endif
}
*/
import "C"

// tuneMalloc makes glibc return large blocks to the system when they are freed. With cgo, Pebble allocates memtables and
// cached blocks there, and by default glibc would keep the freed ones in the arena of each thread.
func tuneMalloc() { C.unmapLargeBlocks() }
