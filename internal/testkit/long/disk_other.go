//go:build !linux

package long

// DiskInMemory does nothing on this system.
func DiskInMemory() {}
