package local

import (
	"archive/zip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/node/diskstate"
	"github.com/spexio/spex/internal/testkit/longlived"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Each release has done two rounds of work, with snapshots in the first, and written what dump returned. From 7907e0d on, a directory has
// its state on disk, and was copied while it was open, so the second round is only in its log. From cc2fa10 on, the first round also has
// an instance "long" with 100 steps, which is stored in pieces.
func TestDirectoryOfARelease(t *testing.T) {
	for _, release := range []string{"b5c8301", "7907e0d", "06252bb", "cc2fa10", "d0a6779"} {
		t.Run(release, func(t *testing.T) { continueDirectoryOf(t, release) })
	}
}

func continueDirectoryOf(t *testing.T, release string) {
	archive := must(zip.OpenReader("testdata/" + release + ".zip"))(t)
	defer archive.Close()
	top := t.TempDir()
	check(t, os.CopyFS(top, archive))
	want := string(must(os.ReadFile(filepath.Join(top, "dump.txt")))(t))
	if strings.Contains(want, "\nlong ") && longlived.InPieces(t, top, "long") == 0 {
		t.Error("the release has stored no piece of its long instance")
	}
	for round := range 3 {
		m := open(t, Options{Dir: filepath.Join(top, "data"), SnapshotBytes: int64(round) * 4096})
		// Protobuf varies the spaces of its text from build to build.
		if got := dump(t, m); strings.ReplaceAll(got, " ", "") != strings.ReplaceAll(want, " ", "") {
			t.Fatalf("round %d:\n%s\nwant\n%s", round, got, want)
		}
		work(t, m, 2+round)
		want = dump(t, m)
		closed(t, m)
	}
}

// A copy of the open directory stands for that of a killed manager: its last steps are only in the log.
func TestLongInstancesAreReopened(t *testing.T) {
	dir, killed := t.TempDir(), t.TempDir()
	m := open(t, Options{Dir: dir})
	diaries := longlived.Begin(t, m, longlived.Options{Name: "diary", Mark: "dear"})
	closed(t, m)
	if got := diaries.InPieces(t, dir); got != longlived.Count {
		t.Fatalf("only %d instances have pieces", got)
	}
	m = open(t, Options{Dir: dir})
	diaries.Step(t, m, 40)
	check(t, os.CopyFS(killed, os.DirFS(dir)))
	closed(t, m)
	for _, dir := range []string{dir, killed} {
		m = open(t, Options{Dir: dir})
		diaries.Check(t, m)
		closed(t, m)
	}

	diaries.DeletePiece(t, dir, "dear-note-0-50.")
	m = open(t, Options{Dir: dir})
	defer closed(t, m)
	if err := diaries.Compare(t.Context(), m); errors.Is(err, longlived.ErrWrong) || !strings.Contains(fmt.Sprint(err), "damaged") {
		t.Errorf("without a piece: %v", err)
	}
}

// filled returns a closed directory whose log is cut, with instances that take several blocks.
func filled(t *testing.T, snapshotBytes int64) (dir string, ids []string) {
	dir = t.TempDir()
	m := open(t, Options{Dir: dir, SnapshotBytes: snapshotBytes})
	must(m.ApplySpecification(t.Context(), point("point")))(t)
	for i := range 8 {
		ids = append(ids, fmt.Sprint("i", i))
		var note strings.Builder
		for note.Len() < 6000 {
			note.WriteString(timedIDs())
		}
		must(m.Init(t.Context(), "point", ids[i], client.WithMeta(map[string]string{"note": note.String()})))(t)
	}
	closed(t, m)
	return dir, ids
}

func TestLostStateIsRefused(t *testing.T) {
	dir, _ := filled(t, 30_000)
	check(t, os.RemoveAll(filepath.Join(dir, stateDir)))
	if _, err := Open(t.Context(), Options{Dir: dir}); !errors.Is(err, diskstate.ErrDamaged) {
		t.Fatal(err)
	}
}

func TestDamageIsNeverNotFound(t *testing.T) {
	dir, ids := filled(t, 0) // one checkpoint, so the middle of its table has records alone, which Open does not read
	for _, table := range must(filepath.Glob(filepath.Join(dir, stateDir, "*", "*", "*.sst")))(t) {
		if data := must(os.ReadFile(table))(t); len(data) > 10_000 {
			data[len(data)/2] ^= 1
			check(t, os.WriteFile(table, data, 0o600))
		}
	}
	m := open(t, Options{Dir: dir})
	defer closed(t, m)
	damaged := func(err error) bool {
		var e *client.Error
		return errors.As(err, &e) && e.Reason == typesv1.Reason_REASON_UNAVAILABLE && strings.Contains(err.Error(), "damaged")
	}
	hit := ""
	for _, id := range ids {
		if _, err := m.Get(t.Context(), id); damaged(err) && hit == "" {
			hit = id
		} else if err != nil && !damaged(err) {
			t.Fatalf("%s: %v", id, err)
		}
	}
	if hit == "" {
		t.Fatal("no read met the damage")
	}
	if _, err := m.Init(t.Context(), "point", hit); !damaged(err) {
		t.Errorf("beginning the instance again: %v", err)
	}
	var last error
	for _, err := range m.List(t.Context(), client.ListFilter{}) {
		last = err
	}
	if !damaged(last) {
		t.Errorf("the list: %v", last)
	}
}
