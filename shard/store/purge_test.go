package store

import (
	"bytes"
	"crypto/rand"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestPurge hides a text in cut entries, in an uncommitted entry that was replaced, in the ends of recycled write-ahead
// logs, and in an old snapshot.
func TestPurge(t *testing.T) {
	const secret = "qZ7#kV2!xJ9&wB4%" // compression finds nothing to shorten
	eachKind(t, func(t *testing.T, id uint32) {
		dir := t.TempDir()
		holders := func() (files []string) {
			must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
				if data, _ := os.ReadFile(path); bytes.Contains(data, []byte(secret)) {
					files = append(files, path)
				}
				return nil
			}))
			return files
		}
		s := mustOpen(t, dir, opts(t))
		g := mustGroup(t, s, id)
		setTerm(t, g, 2)
		for _, l := range entries(1, 6, 1) {
			if l.Index != 5 {
				l.Data = append(make([]byte, 64<<10), secret...)
			}
			must(t, g.Logs().StoreLog(l))
			must(t, s.db.Flush())
		}
		// Beside much data that stays, Pebble sees no reason to compact by itself.
		stays := entry(1, 1)
		stays.Data = make([]byte, 1<<20)
		rand.Read(stays.Data)
		must(t, mustGroup(t, s, id+1).Logs().StoreLog(stays))
		must(t, s.db.Compact(t.Context(), []byte{0}, []byte{255}, false))
		must(t, g.Logs().DeleteRange(6, 6))
		must(t, g.Logs().StoreLog(entry(6, 2)))
		writeSnapshot(t, g, 2, 1, secret)
		unfinished := newSink(t, g, 3, 1)
		writeSnapshot(t, g, 5, 1, "clean")
		if g.Purge(4) == nil {
			t.Error("a log that is not cut counts as purged")
		}
		must(t, g.Logs().DeleteRange(1, 4))
		if g.Purge(4) == nil {
			t.Error("an unfinished old snapshot counts as purged")
		}
		must(t, unfinished.Cancel())
		if holders() == nil {
			t.Fatal("no file has the text before the purge")
		}
		must(t, os.WriteFile(filepath.Join(g.dir, logFile+tmpSuffix), []byte("left by a crash"), 0o600))
		must(t, g.Purge(4))
		must(t, s.Purge(t.Context()))
		if files := holders(); files != nil {
			t.Errorf("these files still have the text: %v", files)
		}
		must(t, g.Logs().StoreLog(entry(7, 2)))
		must(t, s.Close())
		wantBounds(t, mustGroup(t, mustOpen(t, dir, opts(t)), id).Logs(), 5, 7)
	})
}
