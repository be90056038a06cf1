//go:build darwin || dragonfly || freebsd || linux || netbsd || openbsd

package safefile

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// Released builds lock with flock. On Linux, a lock of another kind would not see theirs.
func TestLockIsFlock(t *testing.T) {
	f, err := os.Create(filepath.Join(t.TempDir(), "lock"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	flock := func() error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }
	lock, err := Lock(f.Name())
	if err != nil {
		t.Fatal(err)
	}
	if err := flock(); !errors.Is(err, syscall.EWOULDBLOCK) {
		t.Errorf("flock of a locked file: %v", err)
	}
	if err := errors.Join(lock.Close(), flock()); err != nil {
		t.Fatal(err)
	}
	if _, err := Lock(f.Name()); !errors.Is(err, ErrLocked) {
		t.Errorf("Lock of a file with a flock: %v", err)
	}
}
