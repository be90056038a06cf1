//go:build unix

package jsonl

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

// world is a log with its writer, its rotation and its follower. Files get their times from the fake clock.
type world struct {
	*testing.T
	*store
	disk    disk
	config  Config
	options source.Options
	// pattern, if set, is followed in the place of the file.
	pattern string
	writer  *os.File
	// unwritten is the rest of a half-written line.
	unwritten string
	want      []string
	stop      func()
}

// inWorld runs a test twice: with new inodes for new files, and with the inodes of removed files.
func inWorld(t *testing.T, test func(*world)) {
	t.Run("new inodes", func(t *testing.T) { onDisk(t, false, test) })
	t.Run("reused inodes", func(t *testing.T) { onDisk(t, true, test) })
}

func onDisk(t *testing.T, reuses bool, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		w := &world{T: t, store: newStore(), options: options(nil), stop: func() {}}
		w.disk = disk{t: t, reuses: reuses, attic: t.TempDir()}
		w.config = Config{File: filepath.Join(dir, "app.log"), Follow: true, StateDir: filepath.Join(dir, "state")}
		w.reopen()
		defer func() {
			w.stop()
			w.writer.Close()
		}()
		test(w)
	})
}

func (w *world) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (w *world) restart() {
	w.stop()
	ctx, cancel := context.WithCancel(w.Context())
	ended := make(chan error)
	c := w.config
	if w.pattern != "" {
		c.File = filepath.Join(filepath.Dir(c.File), w.pattern)
	}
	go func() { ended <- read(ctx, c, w.options, w.store) }()
	w.stop = func() {
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			w.Error(err)
		}
		w.stop = func() {}
	}
	synctest.Wait()
}

func (w *world) reopen() {
	w.writer.Close()
	var err error
	w.writer, err = os.OpenFile(w.config.File, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	must(w, err)
}

func (w *world) touch(path string) { must(w, os.Chtimes(path, time.Time{}, time.Now())) }

func (w *world) raw(text string) {
	w.pass(time.Millisecond)
	_, err := w.writer.WriteString(text)
	must(w, err)
	info, err := w.writer.Stat()
	must(w, err)
	paths, _ := filepath.Glob(filepath.Join(filepath.Dir(w.config.File), "*"))
	for _, path := range paths {
		if other, err := os.Stat(path); err == nil && os.SameFile(info, other) {
			w.touch(path)
		}
	}
}

// write writes n lines, and keeps the last keep bytes for later.
func (w *world) write(n, keep int) {
	text := numbered(len(w.want), len(w.want)+n)
	w.want = append(w.want, strings.Fields(text)...)
	text = w.unwritten + text
	w.raw(text[:len(text)-keep])
	w.unwritten = text[len(text)-keep:]
}

// shift makes room for app.log.1, and packs the file that had that name.
func (w *world) shift(pack bool) string {
	name := func(n int) string { return fmt.Sprintf("%s.%d", w.config.File, n) }
	former, _ := filepath.Glob(w.config.File + ".*")
	for n := len(former); n > 0; n-- {
		_, _ = os.Rename(name(n), name(n+1)), os.Rename(name(n)+".gz", name(n+1)+".gz")
	}
	if info, err := os.Stat(name(2)); err == nil && pack {
		text, err := os.ReadFile(name(2))
		must(w, errors.Join(err, w.disk.write(name(2)+".gz", packed(text)), os.Chtimes(name(2)+".gz", time.Time{}, info.ModTime()), w.disk.remove(name(2))))
	}
	return name(1)
}

func (w *world) rename(pack bool) {
	must(w, os.Rename(w.config.File, w.shift(pack)))
	must(w, w.disk.write(w.config.File, nil))
}

func (w *world) copyTruncate(pack bool) {
	w.pass(time.Millisecond)
	text, err := os.ReadFile(w.config.File)
	to := w.shift(pack)
	must(w, errors.Join(err, w.disk.write(to, text), os.Truncate(w.config.File, 0)))
	w.touch(to)
}

func (w *world) check(gaps int) {
	w.Helper()
	w.pass(time.Duration(3+min(len(w.want)/3, 15)) * time.Second)
	w.with(func() {
		if !slices.Equal(w.records, w.want) || len(w.bad) > 0 || w.status.Gaps != gaps || (w.status.GapReason != "") != (gaps > 0) || w.status.Err != nil || w.status.Lag != int64(0) {
			w.Fatalf("got %v\nwant %v\nbad lines %q, status %+v", w.records, w.want, w.bad, w.status)
		}
	})
}

func TestEveryLineOnceInOrder(t *testing.T) {
	for seed := range seed.Range(long.Pick(long.PickForGate(3, 12), 200)) {
		inWorld(t, func(w *world) {
			r := rand.New(rand.NewPCG(seed, 1))
			w.restart()
			var done []int
			defer func() {
				if w.Failed() {
					w.Logf("seed %d, operations %v", seed, done)
				}
			}()
			for range 25 {
				op := r.IntN(10)
				switch done = append(done, op); op {
				case 0, 1:
					w.write(1+r.IntN(4), r.IntN(2)*r.IntN(6))
				case 2:
					w.rename(r.IntN(2) == 0)
					w.pass(time.Duration(r.IntN(2)) * 2 * time.Second)
					w.write(r.IntN(3), 0) // the writer still has the old file
					w.reopen()
				case 3:
					w.copyTruncate(r.IntN(2) == 0)
					w.write(1+r.IntN(6), 0)
				case 4:
					w.stop()
				case 5:
					w.restart()
				case 6: // an outage of Spex begins or ends
					w.with(func() {
						if w.blocked == nil {
							w.blocked = make(chan struct{})
						} else {
							close(w.blocked)
							w.blocked = nil
						}
					})
				default:
					w.pass(time.Duration(r.IntN(1500)) * time.Millisecond)
				}
			}
			w.write(1, 0)
			w.stop()
			w.blocked = nil
			w.restart()
			w.check(0)
		})
	}
}

func TestHalfALineWaitsForItsRest(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(2, 3)
		w.restart()
		if w.pass(time.Minute); len(w.records) != 1 || len(w.bad) > 0 {
			w.Fatal(w.records, w.bad)
		}
		w.write(0, 0)
		w.check(0)
	})
}

func TestRestartGoesOnBehindWhatIsStored(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(5, 0)
		w.restart()
		w.check(0)
		w.with(func() { w.deaf = true })
		w.write(2, 0)
		if w.pass(3 * time.Second); w.status.Lag != 16 {
			w.Errorf("the lag is %d", w.status.Lag)
		}
		w.stop()
		w.deaf, w.puts = false, 0
		w.restart()
		if w.check(0); w.puts != 2 || w.places[6] != "app.log:7" {
			w.Errorf("%d records were read again, at %v", w.puts, w.places)
		}
		// Another cluster has nothing yet.
		w.stop()
		w.store, w.options.Destination = newStore(), into{"cluster/other", source.Elsewhere}
		w.restart()
		w.check(0)
	})
}

func TestFirstRunLeavesOutRotatedFiles(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(2, 0)
		w.copyTruncate(false)
		w.write(2, 0)
		w.want = w.want[2:]
		w.restart()
		w.check(0)
	})
}

func TestLostFileIsAGap(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(2, 0)
		w.restart()
		w.stop()
		must(w, os.Remove(w.config.File))
		w.restart()
		if w.status.Err == nil || !strings.Contains(w.status.Err.Error(), "does not exist") {
			w.Error(w.status)
		}
		w.reopen()
		w.write(3, 0)
		w.check(1)
	})
}

func TestFileThatIsPackedAtOnceIsNotReadAgain(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(5, 0)
		w.restart()
		w.pass(time.Second)
		must(w, errors.Join(os.WriteFile(w.config.File+".1.gz", packed([]byte(numbered(0, 5))), 0o600), os.Remove(w.config.File)))
		w.touch(w.config.File + ".1.gz")
		w.reopen()
		w.write(1, 0)
		if w.check(0); w.puts != 6 {
			w.Errorf("%d records were read", w.puts)
		}
	})
}

func TestDamagedArchiveIsAGap(t *testing.T) {
	for _, keep := range []int{4, 12} {
		inWorld(t, func(w *world) {
			w.write(2, 0)
			w.restart()
			w.stop()
			w.rename(false)
			w.reopen()
			w.pass(time.Second)
			damaged := w.shift(false) + ".gz"
			must(w, os.WriteFile(damaged, packed([]byte(numbered(100, 200)))[:keep], 0o600))
			w.touch(damaged)
			w.write(2, 0)
			w.restart()
			w.check(1)
		})
	}
}

func TestWriterWithoutAppendLeavesAHole(t *testing.T) {
	inWorld(t, func(w *world) {
		w.writer.Close()
		var err error
		w.writer, err = os.OpenFile(w.config.File, os.O_WRONLY, 0)
		must(w, err)
		w.restart()
		for range 3 {
			w.write(200, 0)
			w.pass(time.Second)
			w.copyTruncate(false)
		}
		w.write(1, 0)
		w.check(0)
	})
}

func TestNamesOfRotatedFiles(t *testing.T) {
	dir := t.TempDir()
	want := []string{"app.log.10.gz", "app.log.2", "app.log.1", "app-2026-01-31T18-00-00.000.log", "app.log-20260131", "app.log.old"}
	for _, name := range append([]string{"app.log", "app-errors.log", "app2.log", "app.1.log", "app-8081.log", "app.log.swp", "app.log.2.gz", "other.log.1"}, want...) {
		must(t, os.WriteFile(filepath.Join(dir, name), []byte("{}"), 0o600))
		must(t, os.Chtimes(filepath.Join(dir, name), time.Time{}, time.Unix(1, 0)))
	}
	for pattern, want := range map[string][]string{"": want, filepath.Join(dir, "app?.log"): {"app2.log"}} {
		former, err := rotation{file: filepath.Join(dir, "app.log"), pattern: pattern}.former()
		if err != nil || !slices.EqualFunc(former, want, func(e entry, name string) bool { return e.Name() == name }) {
			t.Errorf("%q: %v, %v", pattern, former, err)
		}
	}
}

func TestATruncationIsSeenAfterHalfAFirstLine(t *testing.T) {
	inWorld(t, func(w *world) {
		w.write(1, 4)
		w.restart()
		w.write(2, 0)
		w.copyTruncate(false)
		w.write(2, 0)
		w.check(0)
	})
}
