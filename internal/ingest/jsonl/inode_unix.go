//go:build unix

package jsonl

import (
	"io/fs"
	"syscall"
)

// inodeOf leaves out the device, whose number may change with each mount.
func inodeOf(info fs.FileInfo) inode {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return inode(stat.Ino)
	}
	return 0
}
