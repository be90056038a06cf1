package longlived

import (
	"bytes"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/storage/kv"
	"github.com/spexio/spex/internal/storage/kv/pebblekv"
)

// pieceKind begins the keys of segments, like SegmentKind in fsm/internal/recordstore.
const pieceKind = 'p'

// InPieces returns how many of the instances have pieces in the stores below a directory that no process has open. It reads copies,
// since opening a store clears away what a kill has left.
func (s *Set) InPieces(t testing.TB, dir string) int {
	t.Helper()
	return InPieces(t, dir, s.IDs()...)
}

// InPieces is Set.InPieces for any instances.
func InPieces(t testing.TB, dir string, ids ...string) int {
	t.Helper()
	found := map[string]bool{}
	for _, original := range storesBelow(t, dir) {
		copied := t.TempDir()
		must(t, os.CopyFS(copied, os.DirFS(original)))
		withStore(t, copied, func(store kv.Store) {
			for _, id := range ids {
				if len(piecesOf(t, store, id)) > 0 {
					found[id] = true
				}
			}
		})
		must(t, os.RemoveAll(copied))
	}
	return len(found)
}

// DeletePiece deletes the piece of instance 0 that has a text, from the stores below a directory that no process has open.
func (s *Set) DeletePiece(t testing.TB, dir, text string) {
	t.Helper()
	deleted := 0
	for _, path := range storesBelow(t, dir) {
		withStore(t, path, func(store kv.Store) {
			for _, piece := range piecesOf(t, store, s.instances[0].id) {
				if bytes.Contains(piece.Value, []byte(text)) {
					must(t, store.Write(kv.Batch{Pairs: []kv.Pair{{Key: piece.Key}}}))
					deleted++
				}
			}
		})
	}
	if deleted != 1 {
		t.Fatalf("%d pieces in %s have %q, want one", deleted, dir, text)
	}
}

func storesBelow(t testing.TB, dir string) (stores []string) {
	t.Helper()
	must(t, filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if strings.HasSuffix(filepath.ToSlash(path), "/state/db") {
			stores = append(stores, path)
		}
		return err
	}))
	return stores
}

func withStore(t testing.TB, dir string, use func(kv.Store)) {
	t.Helper()
	shared := pebblekv.NewShared(pebblekv.Options{})
	defer shared.Close()
	store, err := shared.Open(dir)
	must(t, err)
	defer func() { must(t, store.Close()) }()
	use(store)
}

func piecesOf(t testing.TB, store kv.Store, id string) (pieces []kv.Pair) {
	t.Helper()
	must(t, store.Scan([]byte{pieceKind}, []byte{pieceKind + 1}, false, func(key, value []byte) bool {
		if bytes.Contains(key, []byte(id)) {
			pieces = append(pieces, kv.Pair{Key: bytes.Clone(key), Value: bytes.Clone(value)})
		}
		return true
	}))
	return pieces
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
