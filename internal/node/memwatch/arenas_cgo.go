//go:build linux && cgo

package memwatch

/*
#include <malloc.h>

static void limit_arenas(int n) {
#ifdef M_ARENA_MAX
	mallopt(M_ARENA_MAX, n);
#endif
}

static void trim_arenas(void) {
#ifdef __GLIBC__
	malloc_trim(0);
#endif
}
*/
import "C"

// limitArenas bounds the pools of the C library, from which Pebble takes its blocks in a build with cgo. glibc makes one for
// each thread, and a block that one pool frees does not serve another: with a limit of 256 MiB, that wasted 40.
func limitArenas(n int) { C.limit_arenas(C.int(n)) }

// trimArenas gives the free pages of these pools back to the operating system.
func trimArenas() { C.trim_arenas() }
