//go:build unix

package jsonl

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/testkit/long"
)

// memos is a source.Memory for one run at a time. After its first room memos, it only seems to keep them.
type memos struct {
	kept map[string]source.Memo
	room int
}

func (m *memos) Recall(context.Context) ([]source.Memo, error) {
	return slices.Collect(maps.Values(m.kept)), nil
}

func (m *memos) Keep(_ context.Context, next source.Memo) error {
	if m.kept[next.Key].Revision >= next.Revision {
		return source.ErrSuperseded
	}
	if m.room > 0 {
		m.kept[next.Key] = next
		m.room--
	}
	return nil
}

func TestALostStateDirectory(t *testing.T) {
	long.InGate(t)
	for name, c := range map[string]struct {
		story, want string
		room, gaps  int
	}{
		"nothing happened":       {story: "stop; forget", want: "12", room: 99},
		"two rotations":          {story: "stop; forget; write s.log 3; pack s.log s.log.2.gz; write s.log.1 4; write s.log 5", want: "12345", room: 99},
		"the file is gone":       {story: "stop; forget; write s.log 3; remove s.log; write s.log 4", want: "124", room: 99, gaps: 1},
		"files that begin alike": {story: "stop; forget; move s.log s.log.1; write s.log 134", want: "12134", room: 99},
		"an early kill":          {story: "write s.log 3; wait; stop; forget; write s.log 4; move s.log s.log.1; write s.log 5", want: "12345", room: 1},
		"a later run's memo": {story: "stop; move s.log s.log.1; write s.log 3; start; wait; wait; remove s.log.1; wait; stop; forget; write s.log 4",
			want: "1234", room: 99},
	} {
		for _, file := range []string{"s.log", "*.log"} {
			inWorld(t, func(w *world) {
				must(w, os.Remove(w.config.File))
				w.config.File = filepath.Join(filepath.Dir(w.config.File), file)
				w.options.Memory = &memos{kept: map[string]source.Memo{}, room: c.room}
				w.play("write s.log.9 0; write s.log 12; start; wait;" + c.story + "; start")
				w.pass(5 * time.Second)
				w.with(func() {
					if got := numbersOf(w.records); got != c.want || w.status.Gaps != c.gaps {
						w.Errorf("%s, %s: got %s, want %s; status %+v", name, file, got, c.want, w.status)
					}
				})
			})
		}
	}
}

func TestAMemoKeepsTheNewestFilesOfAPattern(t *testing.T) {
	c := cursor{Set: &setCursor{Others: map[string]bookmark{}}}
	for i := range int64(1000) {
		c.Set.Others[fmt.Sprint(i)] = bookmark{Modified: time.Unix(i, 0)}
	}
	content, err := c.forMemo()
	must(t, err)
	if _, has := parseCursor(content).Set.Others["999"]; !has || len(content) > maxMemoBytes || len(c.Set.Others) != 1000 {
		t.Errorf("%d bytes, with the newest file: %t; the cursor has %d files left", len(content), has, len(c.Set.Others))
	}
}
