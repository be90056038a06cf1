package jsonl

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/sys/signal"
)

const (
	// maxMemoBytes is the limit of source.Memo.Content.
	maxMemoBytes = 64 << 10
	// memoBytesAtOnce is how much of a memo may be written for each saveEvery. Every node stores it.
	memoBytesAtOnce = 4 << 10
	// lastMemoTime is how long the end of a run waits for Spex to take the memo.
	lastMemoTime = 2 * time.Second
)

// A memo is a copy of the cursor in Spex, for a run that has lost its state directory. It is for one goroutine at a time.
type memo struct {
	*reader
	revision uint64
	// kept is the cursor that Spex has, which takes size bytes.
	kept cursor
	size int
	// refused is set while the log says that Spex takes none.
	refused bool
}

func (m *memo) usable() bool { return !m.ReadOnly && m.Memory != nil }

func (m *memo) key() string { return "jsonl:" + nameOfLog(m.File) }

// recall returns nil if Spex has no cursor, or may lack lines before it.
func (m *memo) recall(ctx context.Context) (*cursor, error) {
	if !m.usable() {
		return nil, nil
	}
	all, err := m.Memory.Recall(ctx)
	i := slices.IndexFunc(all, func(one source.Memo) bool { return one.Key == m.key() })
	if err != nil || i < 0 {
		return nil, err
	}
	m.revision = all[i].Revision
	c := parseCursor(all[i].Content)
	if c == nil || m.Destination.Since(c.Destination) != source.Same {
		return nil, nil
	}
	return c, nil
}

// tend keeps the stored cursor in Spex until ctx ends.
func (m *memo) tend(ctx context.Context, stored func() *cursor) {
	for {
		m.keep(ctx, stored())
		if signal.Sleep(ctx, saveEvery*time.Duration(1+m.size/memoBytesAtOnce)) != nil {
			return
		}
	}
}

// keep stores a cursor, which may be nil. A failure stops no run: with an older memo, more lines are read again.
func (m *memo) keep(ctx context.Context, c *cursor) {
	if !m.usable() || c == nil || *c == m.kept {
		return
	}
	err := m.write(ctx, *c)
	if errors.Is(err, source.ErrSuperseded) { // by an earlier run or a second copy
		if _, err = m.recall(ctx); err == nil {
			err = m.write(ctx, *c)
		}
	}
	if ctx.Err() != nil || errors.Is(err, source.ErrSuperseded) {
		return
	}
	if err != nil && !m.refused {
		m.Log.Warn("Spex does not keep the place in the file: if the state directory is lost, rotated files may be missed", "error", err)
	}
	m.refused = err != nil
}

func (m *memo) write(ctx context.Context, c cursor) error {
	content, err := c.forMemo()
	if err != nil {
		return err
	}
	m.revision++
	if err := m.Memory.Keep(ctx, source.Memo{Key: m.key(), Revision: m.revision, Content: content}); err != nil {
		return err
	}
	m.kept, m.size = c, len(content)
	return nil
}

// forMemo leaves out the oldest files of a pattern until the rest fits. Those are then read from their start, and count once.
func (c cursor) forMemo() ([]byte, error) {
	for {
		content, err := json.Marshal(c)
		canShrink := c.Set != nil && len(c.Set.Others) > 0
		if err != nil || len(content) <= maxMemoBytes || !canShrink {
			return content, err
		}
		others := maps.Clone(c.Set.Others)
		paths := slices.SortedFunc(maps.Keys(others), func(a, b string) int { return others[a].Modified.Compare(others[b].Modified) })
		for _, path := range paths[:1+len(paths)/4] {
			delete(others, path)
		}
		c.Set = &setCursor{Since: c.Set.Since, Path: c.Set.Path, Others: others}
	}
}

// restoreChecksums writes those of the lines before a cursor that has come from the memo. Without them, a later file that begins
// with the same line would be taken for one that was read.
func (f *follower) restoreChecksums(ctx context.Context) error {
	var files []entry // the first look at the files reports an error
	marks := []bookmark{f.cursor.bookmark}
	switch o := f.order.(type) {
	case *chain:
		files, _ = o.rotation.Load().former()
		files = append(files, entriesOf([]string{f.File})...)
		for _, left := range f.cursor.Left.all() {
			marks = append(marks, left.bookmark)
		}
	case *fileSet:
		files, _, _ = o.list()
		marks = slices.AppendSeq(marks, maps.Values(f.cursor.Set.Others))
	}
	slices.SortFunc(marks, func(a, b bookmark) int { return a.Modified.Compare(b.Modified) })
	for _, b := range marks {
		if f.forgottenUntil.IsZero() {
			f.forgottenUntil = b.Modified
		}
		if err := cmp.Or(f.ids.plain.reserve(ctx, b.Lead), f.ids.prefixed.reserve(ctx, b.PrefixedLead)); err != nil {
			return err
		}
		i, err := b.find(files)
		if i < 0 || err != nil {
			continue
		}
		f.ids.goOn(nil, bookmark{})
		for line := range f.linesOf(files[i].path) {
			if int64(line.Line) > b.Last.Line {
				break
			}
			if _, err := f.ids.of(line).position(ctx, line.Text); err != nil {
				return err
			}
		}
	}
	f.ids.flush()
	return nil
}
