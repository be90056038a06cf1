// Package allocated measures work by the memory that it allocates, which does not depend on how busy the machine is.
package allocated

import "runtime"

// By returns how many bytes the whole process allocates while f runs. So no other test may run in parallel.
func By(f func()) int {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int(after.TotalAlloc - before.TotalAlloc)
}
