package backup

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// badDisk is a Dir that is full, or slow.
type badDisk struct {
	Dir
	// room is how many files it takes before it is full.
	room int
	// pause is how long it takes to write anything.
	pause time.Duration
}

var errFull = errors.New("no space left on device")

func (d *badDisk) Write(ctx context.Context, name string, fill func(io.Writer) error) error {
	if d.room--; d.room < 0 {
		return errFull
	}
	return d.Dir.Write(ctx, name, func(w io.Writer) error {
		return fill(writer(func(part []byte) (int, error) {
			time.Sleep(d.pause)
			return w.Write(part)
		}))
	})
}

// A backup that fails, and is tried again each hour, does not fill the disk.
func TestFailedBackupLeavesNothing(t *testing.T) {
	_, _, c := small(t)
	dir := Dir(t.TempDir())
	for room := range 4 {
		if _, err := CreateWith(t.Context(), c, &badDisk{Dir: dir, room: room}, CreateOptions{}); !errors.Is(err, errFull) {
			t.Errorf("room for %d files: %v", room, err)
		}
		if left, err := dir.List(t.Context(), ""); err != nil || len(left) > 0 {
			t.Errorf("room for %d files: left are %v, %v", room, left, err)
		}
	}
}

// A disk that is slower than a node may be silent does not end a backup.
func TestSlowDisk(t *testing.T) {
	_, _, c := small(t)
	dir := &badDisk{Dir: Dir(t.TempDir()), room: 100, pause: 2 * quiet}
	synctest.Test(t, func(t *testing.T) {
		m, err := CreateWith(t.Context(), c, dir, CreateOptions{Progress: silent})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := Verify(t.Context(), dir, m.Name, silent); err != nil {
			t.Error(err)
		}
	})
}

// The newest backup is the last one in the list, whatever the clocks of the machines say that take them. Two machines that
// begin in the same second do not write into the same folder.
func TestNamesOfBackups(t *testing.T) {
	_, _, c := small(t)
	dir := Dir(t.TempDir())
	var want []string
	for _, at := range []time.Duration{0, time.Millisecond, 1000 * time.Hour, time.Hour, time.Hour} {
		m, err := CreateWith(t.Context(), c, dir, CreateOptions{Now: func() time.Time { return start.Add(at) }, Progress: silent})
		if err != nil {
			t.Fatal(err)
		}
		if !m.BeganAt.Equal(start.Add(at)) {
			t.Errorf("%s began at %s instead of %s later", m.Name, m.BeganAt, at)
		}
		want = append(want, m.Name)
	}
	if got, err := Names(t.Context(), dir); err != nil || !slices.Equal(got, want) {
		t.Errorf("the backups are %q, %v; want %q", got, err, want)
	}
	if want[0] == want[1] {
		t.Errorf("two backups share %s", want[0])
	}
}

// A cluster that has only a part of a backup gives no other backup.
func TestNoBackupOfAHalfRestoredCluster(t *testing.T) {
	dir, m, _ := small(t)
	synctest.Test(t, func(t *testing.T) {
		next := newMachines(t, 2, start)
		next.failAfter = 4
		if _, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{Progress: silent}); !errors.Is(err, errBroken) {
			t.Fatal(err)
		}
		if _, err := CreateWith(t.Context(), next, Dir(t.TempDir()), CreateOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), "being restored") {
			t.Errorf("a backup during the restore: %v", err)
		}
		next.failAfter = 0
		if _, err := Restore(t.Context(), next, dir, m.Name, RestoreOptions{Progress: silent}); err != nil {
			t.Fatal(err)
		}
		// A shard that was read before the restore reached it is empty.
		late := &lateShard{machines: next}
		if _, err := CreateWith(t.Context(), late, Dir(t.TempDir()), CreateOptions{Progress: silent}); err == nil || !strings.Contains(err.Error(), "meanwhile") {
			t.Errorf("a backup that began before the restore: %v", err)
		}
	})
}

// lateShard has a first shard that knows nothing of restores.
type lateShard struct{ *machines }

func (l *lateShard) ReadShard(ctx context.Context, shard uint32, begin func() (io.Writer, error)) error {
	if shard != 1 {
		return l.machines.ReadShard(ctx, shard, begin)
	}
	return newMachines(l, 1, start).ReadShard(ctx, 1, begin)
}
