package cli

import (
	"fmt"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// crashRoom is the size that detachCrashes asks for. A pipe of that size takes the stacks of some thousand
// goroutines while its reader is slow.
const crashRoom = 1 << 20

// detachCrashes makes the descriptor of f non-blocking if f is a pipe, and returns a file that still waits
// for the reader. Other processes that share the pipe notice nothing: f gets an open file description of its
// own. If that fails, f stays as it is.
func detachCrashes(f *os.File) *os.File {
	info, err := f.Stat()
	if err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
		return f
	}
	waits, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return f
	}
	fresh, err := unix.Open(fmt.Sprintf("/proc/self/fd/%d", waits), unix.O_WRONLY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err == nil {
		_, _ = unix.FcntlInt(uintptr(fresh), unix.F_SETPIPE_SZ, crashRoom) // beyond the user's quota, the pipe stays small
		err = unix.Dup3(fresh, int(f.Fd()), 0)
		_ = unix.Close(fresh)
	}
	if err != nil {
		_ = unix.Close(waits)
		return f
	}
	return os.NewFile(uintptr(waits), f.Name())
}
