package spool

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

const minDirBytes = 1 << 20

var errFull, errClosed = errors.New("full"), errors.New("closed")

func needs(dir string, max int64) Needs {
	return Needs{Dir: dir, MaxBytes: max, Logger: slog.New(slog.DiscardHandler), Full: errFull, Closed: errClosed}
}

func reopenSpool(t testing.TB, dir string, max int64) (*Spool, []string, []*Entry) {
	t.Helper()
	l, entries, err := Open(needs(dir, max))
	if err != nil {
		t.Fatal(err)
	}
	var texts []string
	for _, e := range entries {
		texts = append(texts, string(e.Data))
	}
	return l, texts, entries
}

func closeSpool(t testing.TB, l *Spool) {
	t.Helper()
	if lost, err := l.Close(); err != nil || len(lost) > 0 {
		t.Fatalf("close: %v, %d lost", err, len(lost))
	}
}

func addEntry(t testing.TB, l *Spool, text string) *Entry {
	t.Helper()
	e, err := l.Add([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// copyDir copies a directory in the state in which a killed process leaves it.
func copyDir(t testing.TB, dir string) string {
	t.Helper()
	to := filepath.Join(t.TempDir(), "copy")
	if err := os.CopyFS(to, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	return to
}

func spoolFiles(t testing.TB, dir string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, "*.spool"))
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// Entries that are not done are there again, in order, after a close and after a kill. Entries
// that are soon done are never written, and no file remains when all entries are done.
func TestSpoolReopen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "a", "b")
		l, _, _ := reopenSpool(t, dir, minDirBytes)
		l.Done(addEntry(t, l, "answered at once"))
		time.Sleep(2 * spoolWriteAfter)
		synctest.Wait()
		if f := spoolFiles(t, dir); len(f) > 0 {
			t.Errorf("wrote %v for an entry that was done", f)
		}
		var list []*Entry
		for i := range 5 {
			list = append(list, addEntry(t, l, fmt.Sprint(i)))
		}
		time.Sleep(2 * spoolWriteAfter)
		synctest.Wait()
		l.Done(list[1])
		if s := l.Stats(); s.Waiting != 4 || s.Written != 4 {
			t.Errorf("%+v", s)
		}
		time.Sleep(2 * spoolWriteAfter)
		synctest.Wait()
		if _, _, err := Open(needs(dir, minDirBytes)); !errors.Is(err, errDirInUse) {
			t.Errorf("opened twice: %v", err)
		}
		killed, got, _ := reopenSpool(t, copyDir(t, dir), minDirBytes)
		if want := []string{"0", "2", "3", "4"}; !slices.Equal(got, want) {
			t.Errorf("after a kill: %q", got)
		}
		closeSpool(t, killed)
		addEntry(t, l, "5")
		closeSpool(t, l)
		if _, err := l.Add([]byte("late")); !errors.Is(err, errClosed) {
			t.Errorf("added after the close: %v", err)
		}
		l, got, list = reopenSpool(t, dir, minDirBytes)
		if want := []string{"0", "2", "3", "4", "5"}; !slices.Equal(got, want) {
			t.Errorf("after a close: %q", got)
		}
		addEntry(t, l, "6")
		l.Done(list[0])
		closeSpool(t, l)
		l, got, list = reopenSpool(t, dir, minDirBytes)
		if want := []string{"2", "3", "4", "5", "6"}; !slices.Equal(got, want) {
			t.Errorf("after the next: %q", got)
		}
		for _, e := range list {
			l.Done(e)
		}
		time.Sleep(2 * spoolWriteAfter)
		synctest.Wait()
		if f := spoolFiles(t, dir); len(f) > 0 || l.Stats() != (Stats{}) {
			t.Errorf("left %v, %+v", f, l.Stats())
		}
		closeSpool(t, l)
	})
}

// A file that ends anywhere, or has other bytes after its records, gives its whole records.
func TestSpoolTornEnd(t *testing.T) {
	b := []byte(spoolMagic)
	ends := []int{len(b)}
	for i := range 3 {
		b = appendRecord(b, spoolRecord{kind: spoolAdd, seq: uint64(i + 1), data: fmt.Append(nil, "step", i)})
		ends = append(ends, len(b))
	}
	for n := range len(b) + 1 {
		for _, rest := range [][]byte{nil, make([]byte, 40), {1, 2, 3}} {
			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "00000007.spool"), append(slices.Clone(b[:n]), rest...), 0o600); err != nil {
				t.Fatal(err)
			}
			if n < len(spoolMagic) && len(rest) > 0 {
				l, _, _ := reopenSpool(t, dir, minDirBytes)
				closeSpool(t, l)
				if len(l.Unreadable()) != 1 || len(spoolFiles(t, dir)) != 1 {
					t.Errorf("%d bytes and %v are not a spool file, and were read as one", n, rest)
				}
				continue
			}
			whole := 0
			for _, end := range ends[1:] {
				if end <= n {
					whole++
				}
			}
			l, got, _ := reopenSpool(t, dir, minDirBytes)
			if len(got) != whole {
				t.Errorf("%d bytes and %v: got %q, want %d", n, rest, got, whole)
			}
			addEntry(t, l, "next")
			closeSpool(t, l)
			l, got, _ = reopenSpool(t, dir, minDirBytes)
			if len(got) != whole+1 || got[whole] != "next" {
				t.Errorf("%d bytes and %v, and one more: got %q", n, rest, got)
			}
			closeSpool(t, l)
		}
	}
}

// The directory keeps its bound, and one entry that is never done does not fill it with entries
// that are.
func TestSpoolBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		l, _, _ := reopenSpool(t, dir, minDirBytes)
		stuck := addEntry(t, l, "stuck")
		text := bytes.Repeat([]byte("x"), 1000)
		var most int64
		for round := range 4 {
			var list []*Entry
			for {
				e, err := l.Add(slices.Clone(text))
				if errors.Is(err, errFull) {
					break
				}
				if err != nil {
					t.Fatal(err)
				}
				if list = append(list, e); len(list)%50 == 0 {
					time.Sleep(2 * spoolWriteAfter)
					synctest.Wait()
					most = max(most, l.Stats().Bytes)
				}
			}
			if len(list) < 400 {
				t.Errorf("round %d: full after %d kB", round, len(list))
			}
			for _, e := range list {
				l.Done(e)
			}
			time.Sleep(10 * spoolWriteAfter)
			synctest.Wait()
		}
		if most > minDirBytes || most < minDirBytes/2 {
			t.Errorf("the directory had %d bytes", most)
		}
		closeSpool(t, l)
		l, got, list := reopenSpool(t, dir, minDirBytes)
		if len(got) != 1 || got[0] != string("stuck") || list[0].seq != stuck.seq {
			t.Errorf("got %d entries", len(got))
		}
		closeSpool(t, l)
	})
}

// While the disk refuses writes, entries wait in memory; they are written when it accepts them
// again.
func TestSpoolOnADiskThatRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "spool")
		l, _, _ := reopenSpool(t, dir, minDirBytes)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		e := addEntry(t, l, "0")
		addEntry(t, l, "1")
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if s := l.Stats(); s.Waiting != 2 || s.Written != 0 {
			t.Errorf("%+v", s)
		}
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		l.Done(e)
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if s := l.Stats(); s.Waiting != 1 || s.Written != 1 {
			t.Errorf("%+v", s)
		}
		closeSpool(t, l)
		l, got, _ := reopenSpool(t, dir, minDirBytes)
		if !slices.Equal(got, []string{"1"}) {
			t.Errorf("got %q", got)
		}
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		addEntry(t, l, "2")
		if lost, err := l.Close(); err == nil || len(lost) != 1 || string(lost[0].Data) != "2" {
			t.Errorf("closed with %v, lost %d", err, len(lost))
		}
	})
}

// After any sequence of adding, finishing, closing, killing and opening, the spool has exactly
// the entries that were written and are not done, once and in order.
func TestSpoolAnyOrder(t *testing.T) {
	base := t.TempDir()
	n := 0
	rapid.Check(t, func(t *rapid.T) {
		n++
		dir := filepath.Join(base, fmt.Sprint(n))
		l, _, err := Open(needs(dir, minDirBytes))
		if err != nil {
			t.Fatal(err)
		}
		var model []*Entry
		next := 0
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				for range rapid.IntRange(1, 200).Draw(t, "how many") {
					e, err := l.Add(fmt.Appendf(nil, "%d%s", next, bytes.Repeat([]byte(" "), next%7*500)))
					if errors.Is(err, errFull) {
						break
					}
					next++
					model = append(model, e)
				}
			},
			"done": func(t *rapid.T) {
				if len(model) == 0 {
					t.Skip("nothing waits")
				}
				at := rapid.IntRange(0, len(model)-1).Draw(t, "from")
				to := min(len(model), at+rapid.IntRange(1, 300).Draw(t, "how many"))
				for _, e := range model[at:to] {
					l.Done(e)
				}
				model = slices.Delete(model, at, to)
			},
			"open again": func(t *rapid.T) {
				if rapid.IntRange(0, 4).Draw(t, "seldom") > 0 {
					t.Skip("it takes long")
				}
				want := make([]string, 0, len(model))
				for _, e := range model {
					want = append(want, string(e.Data))
				}
				if lost, err := l.Close(); err != nil || len(lost) > 0 {
					t.Fatal(err, len(lost))
				}
				if l, model, err = Open(needs(dir, minDirBytes)); err != nil {
					t.Fatal(err)
				}
				for i, e := range model {
					if i >= len(want) || string(e.Data) != want[i] {
						t.Fatalf("entry %d of %d is %.9q, want %d", i, len(model), e.Data, len(want))
					}
				}
				if len(model) != len(want) {
					t.Fatalf("%d entries, want %d", len(model), len(want))
				}
			},
		})
		if _, err := l.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// FuzzReadSpool checks that the records that are read encode to the same bytes, and stay the
// same when bytes are missing or added behind them.
func FuzzReadSpool(f *testing.F) {
	b := appendRecord([]byte(spoolMagic), spoolRecord{kind: spoolAdd, seq: 1, data: []byte("step")})
	f.Add(b)
	f.Add(appendRecord(b, spoolRecord{kind: spoolDone, seq: 1}))
	f.Add(b[:len(b)-1])
	f.Add([]byte(spoolMagic[:3]))
	f.Add([]byte("something else"))
	f.Fuzz(func(t *testing.T, b []byte) {
		list, good, ok := readSpool(b)
		if !ok || len(b) < len(spoolMagic) {
			if len(list) > 0 || good > 0 {
				t.Fatalf("no file, and %d records in %d bytes", len(list), good)
			}
			return
		}
		again := []byte(spoolMagic)
		for _, r := range list {
			again = appendRecord(again, r)
		}
		if !bytes.Equal(again, b[:good]) {
			t.Fatalf("read %q as %+v", b[:good], list)
		}
		if less, n, _ := readSpool(b[:good]); len(less) != len(list) || n != good {
			t.Fatalf("%d records in %d bytes without the rest, %d in %d with it", len(less), n, len(list), good)
		}
	})
}

func TestAnUnreadableFileCostsNoEntry(t *testing.T) {
	dir := t.TempDir()
	for _, text := range []string{"before", "hidden"} {
		l, _, _ := reopenSpool(t, dir, minDirBytes)
		addEntry(t, l, text)
		closeSpool(t, l)
	}
	path, aside := spoolFiles(t, dir)[1], filepath.Join(dir, "aside")
	if err := errors.Join(os.Rename(path, aside), os.Mkdir(path, 0o700)); err != nil { // not even root can read that
		t.Fatal(err)
	}
	l, got, _ := reopenSpool(t, dir, minDirBytes)
	if !slices.Equal(got, []string{"before"}) || len(l.Unreadable()) != 1 {
		t.Errorf("got %q, and skipped %v", got, l.Unreadable())
	}
	addEntry(t, l, "after")
	closeSpool(t, l)
	if err := errors.Join(os.Remove(path), os.Rename(aside, path)); err != nil {
		t.Fatal(err)
	}
	l, got, _ = reopenSpool(t, dir, minDirBytes)
	closeSpool(t, l)
	if !slices.Equal(got, []string{"before", "hidden", "after"}) {
		t.Errorf("once the file is readable: %q", got)
	}
}
