//go:build !linux

package cli

import "os"

// detachCrashes returns f: only Linux can open a pipe anew.
func detachCrashes(f *os.File) *os.File { return f }
