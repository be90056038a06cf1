package jsonl

import (
	"io"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
)

// A copyWatch notices that the present file was copied without a truncation that the tail has seen. Between two looks, it may have been
// truncated and have got the same lines again.
type copyWatch struct {
	// known has the rotated files that need no look. looked is when they were listed.
	known  []entry
	looked time.Time
}

// begin takes the files that are rotated already for known.
func (w *copyWatch) begin(c *chain) {
	w.known, w.looked = c.rotatedOf(c.f.File), time.Now()
}

// hasNew reports whether a file that is not packed has joined the rotated ones.
func (w *copyWatch) hasNew(c *chain) bool {
	isNew := func(e entry) bool { return indexOf(w.known, e.FileInfo) < 0 && !isPacked.MatchString(e.path) }
	return slices.ContainsFunc(c.rotatedOf(c.f.File), isNew)
}

// look is called at the end of the present file.
func (w *copyWatch) look(c *chain, t *tail) {
	if time.Since(w.looked) < linger || !t.hasCursor {
		return
	}
	w.looked = time.Now()
	for _, e := range changedAfter(c.rotatedOf(c.f.File), t.since) {
		if indexOf(w.known, e.FileInfo) >= 0 || time.Since(e.ModTime()) < linger {
			continue
		}
		w.known = append(w.known, e)
		begins, whole := compareCopy(e, t)
		if !begins || t.checkSame(false) != nil {
			continue
		}
		if whole {
			c.f.Log.Warn(mayBeCopied, "file", e.path)
		} else {
			c.f.noteGap("the log was copied and truncated unnoticed, since it began again with the same lines: ingest the copy without follow", "file", e.path)
		}
	}
}

// compareCopy reports whether a file that is not packed begins as that of a tail does, and whether the tail's has all its text.
func compareCopy(e entry, t *tail) (begins, whole bool) {
	file, err := e.reopen()
	if err != nil {
		return false, false
	}
	defer file.close()
	if begins, _ = file.has(t.head, t.start); !begins || sameFile(e, t.entry) {
		return false, false
	}
	sum := xxhash.New()
	size, err := io.Copy(sum, file.File)
	return err == nil, landmark{Bytes: int(size), Sum: sum.Sum64()}.isIn(t.logFile)
}
