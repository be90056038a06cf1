//go:build unix

package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

func TestDirFollowsLinks(t *testing.T) {
	archive, first, c := small(t)
	disk := filepath.Join(t.TempDir(), "disk")
	dir := Dir(disk + "-link")
	if err := os.Symlink(disk, string(dir)); err != nil {
		t.Fatal(err)
	}
	if _, err := Names(t.Context(), dir); err == nil {
		t.Error("a link to nothing looks like a directory without backups")
	}
	if err := errors.Join(os.Mkdir(disk, 0o700), os.Symlink(archive.String(first.Name), dir.String(first.Name)), os.Symlink(disk, dir.String("circle"))); err != nil {
		t.Fatal(err)
	}
	if _, err := Verify(t.Context(), Dir(dir.String(first.Name)), "", silent); err != nil {
		t.Errorf("a link to one backup: %v", err)
	}
	second, third := take(t, c, dir), take(t, c, dir)
	if removed, err := PruneCluster(t.Context(), dir, third.ClusterID, 1); err != nil || !slices.Equal(removed, []string{first.Name, second.Name}) {
		t.Errorf("removed %q, %v", removed, err)
	}
	if names, err := Names(t.Context(), dir); err != nil || !slices.Equal(names, []string{third.Name}) {
		t.Errorf("left are %q, %v", names, err)
	}
	if _, err := Verify(t.Context(), archive, first.Name, silent); err != nil {
		t.Errorf("more than the link was removed: %v", err)
	}
}

func TestDirWithForbiddenFolders(t *testing.T) {
	if os.Geteuid() == 0 { // root may read everything
		if err := syscall.Seteuid(65534); err != nil {
			t.Skipf("NOT RUN: root cannot become another user: %v", err)
		}
		t.Cleanup(func() { _ = syscall.Seteuid(0) })
		t.Setenv("TMPDIR", "/tmp")
		t.Setenv("GOTMPDIR", "")
	}
	dir, _, c := small(t)
	forbidden := dir.String(take(t, c, dir).Name)
	if err := errors.Join(os.Mkdir(dir.String("lost+found"), 0), os.Chmod(forbidden, 0)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(forbidden, 0o700) })
	if got, _, err := Choose(t.Context(), dir); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("chose %q, %v, although the newest backup cannot be read", got, err)
	}
	last := take(t, c, dir)
	if removed, err := PruneCluster(t.Context(), dir, last.ClusterID, 1); err != nil || len(removed) != 1 {
		t.Errorf("removed %q, %v", removed, err)
	}
	if got, _, err := Choose(t.Context(), dir); err != nil || got != last.Name {
		t.Errorf("chose %q, %v", got, err)
	}
}
