package filesys

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestOpeningWaitsForAFreeFile(t *testing.T) {
	for lasts, want := range map[time.Duration]error{time.Second: nil, time.Minute: syscall.EMFILE} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			files := Tolerant(errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(errorfs.Op) error {
				if time.Since(began) < lasts {
					return syscall.EMFILE
				}
				return nil
			})))
			if _, err := files.Create("f", vfs.WriteCategoryUnspecified); !errors.Is(err, want) {
				t.Errorf("a shortage of %v: %v", lasts, err)
			}
		})
	}
}

func TestALowLimitSaysWhatIsNeeded(t *testing.T) {
	if err := Limit(512).Check(64); err != nil {
		t.Error(err)
	}
	err := Limit(511).Check(64)
	for _, want := range []string{"may open 511 files", "64 shards need at least 512", "ulimit -n", "LimitNOFILE"} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in: %v", want, err)
		}
	}
}

func TestHardLinksLeavesNoFile(t *testing.T) {
	dir := t.TempDir()
	if _, err := HardLinks(dir); err != nil {
		t.Fatal(err)
	}
	if names, err := os.ReadDir(dir); err != nil || len(names) > 0 {
		t.Errorf("%v, %v", names, err)
	}
}
