package long

import (
	"os"
	"syscall"
)

// DiskInMemory puts the temporary directories of the tests into memory if there is room, unless TMPDIR says otherwise. It is for the
// TestMain of a package whose tests start many servers: on a disk, a third of their processor time goes into files.
func DiskInMemory() {
	const dir, room = "/dev/shm", 4 << 30
	var fs syscall.Statfs_t
	if os.Getenv("TMPDIR") != "" || syscall.Statfs(dir, &fs) != nil {
		return
	}
	runsPrograms := fs.Flags&syscall.MS_NOEXEC == 0
	if runsPrograms && fs.Bavail*uint64(fs.Bsize) >= room {
		_ = os.Setenv("TMPDIR", dir) // never fails for this name
	}
}
