package rows

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCopiesOfRowsDoNotStayOnDisk(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	open := func() *Scratch {
		s, err := NewScratch()
		if err != nil {
			t.Fatal(err)
		}
		long := time.Now().Add(-time.Hour)
		if err := os.Chtimes(filepath.Join(s.Dir(), lockName), long, long); err != nil {
			t.Fatal(err)
		}
		return s
	}
	running, killed := open(), open()
	if err := killed.lock.Close(); err != nil {
		t.Fatal(err)
	}
	defer killed.Close()
	open().Close()
	if left, _ := filepath.Glob(filepath.Join(os.TempDir(), "*")); len(left) != 1 || left[0] != running.Dir() {
		t.Errorf("%v are there, want only %s", left, running.Dir())
	}
	running.Close()
}

func TestAMissingDirectoryIsExplained(t *testing.T) {
	t.Setenv("TMPDIR", filepath.Join(t.TempDir(), "gone"))
	if _, err := NewScratch(); err == nil || !strings.Contains(err.Error(), "set TMPDIR") {
		t.Error(err)
	}
}
