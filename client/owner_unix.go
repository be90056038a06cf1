//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package client

import (
	"os"
	"syscall"
)

// keepOwner gives a replaced file back to its owner, who must still write it after root has.
func keepOwner(path string, old os.FileInfo) error {
	if st, ok := old.Sys().(*syscall.Stat_t); ok && int(st.Uid) != os.Geteuid() {
		return os.Lchown(path, int(st.Uid), int(st.Gid))
	}
	return nil
}
