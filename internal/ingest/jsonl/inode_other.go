//go:build !unix

package jsonl

import "io/fs"

func inodeOf(fs.FileInfo) inode { return 0 }
