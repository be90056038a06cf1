// Package filesys deals with what the operating system may deny a store although its files are sound: open files, memory,
// space, and hard links.
package filesys

import (
	"errors"
	"syscall"
)

// Shortage reports whether an error says that the process or the machine has run out of open files, memory or space. Such
// an error says nothing about the files, so it must never count as damage.
func Shortage(err error) bool {
	return passing(err) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT)
}

// passing reports whether a shortage often ends within moments, when other work closes its files.
func passing(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// Remedy says what an operator can do about a shortage. It returns "" for other errors.
func Remedy(err error) string {
	switch {
	case errors.Is(err, syscall.EMFILE):
		return raiseLimit
	case errors.Is(err, syscall.ENFILE):
		return "raise the machine's limit of open files (sysctl fs.file-max)"
	case errors.Is(err, syscall.ENOMEM):
		return "give the process more memory"
	case Shortage(err):
		return "make room on the disk"
	}
	return ""
}
