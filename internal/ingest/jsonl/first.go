package jsonl

import (
	"slices"
	"strings"
	"time"
)

// The first run that follows a log has no cursor, but runs that did not follow it may have left checksums.

// coverage is how much of a file the checksums have.
type coverage int

const (
	unread coverage = iota
	// grown has got more lines since.
	grown
	whole
	// joined was the start of a longer input.
	joined
)

// coverageOf compares a file with the checksums, and changes none.
func (f *follower) coverageOf(path string) coverage {
	var s survey
	for first := range f.linesOf(path) {
		s = f.ids.of(first).survey(ofKind(f.linesOf(path), first.Prefixed))
		break
	}
	switch {
	case s.known.Lines == 0 || s.differs():
		return unread
	case s.own.Lines > 0:
		return grown
	case s.shorter():
		return joined
	}
	return whole
}

// takeOver makes a first run go on where earlier runs have stopped, if they count, and names the rotated files that it leaves out.
func (f *follower) takeOver(earlier bool) error {
	var files, rotated []entry
	var err error
	since, logOf := &f.cursor.Modified, func(string) string { return "" }
	switch o := f.order.(type) {
	case *chain:
		rotated, err = o.rotation.Load().former()
		files = append(slices.Clone(rotated), entriesOf([]string{f.File})...)
	case *fileSet:
		var matching map[string]bool
		files, matching, err = o.list()
		rotated = slices.DeleteFunc(slices.Clone(files), func(e entry) bool { return matching[e.path] })
		since, logOf = &o.since, family
		defer o.turnTo("")
	}
	if err != nil || len(rotated) == 0 {
		return err
	}
	var known map[string]bool
	if earlier {
		known = streamsIn(f.ids.plain.dir)
	}
	found, isUnread := map[string]bool{}, map[string]bool{}
	for _, e := range slices.Backward(files) {
		if len(known) == 0 || found[logOf(e.path)] {
			continue
		}
		covered, from := f.coverageOf(e.path), e.ModTime()
		isRotated := indexOf(rotated, e.FileInfo) >= 0
		// A present file may be so short that it only begins like an older one.
		if isUnread[e.path] = covered == unread; covered == unread || covered == joined && !isRotated {
			continue
		}
		if found[logOf(e.path)] = true; !isRotated {
			continue
		}
		if covered == grown {
			from = from.Add(-time.Nanosecond)
		}
		if covered == joined {
			f.Log.Warn("this file was read as the start of a longer input, as cat makes one: lines of the followed file that were in it count twice; "+
				"name several files by a pattern instead", "file", e.path)
		} else if from.Before(*since) {
			*since = from
		}
	}
	var names []string
	for _, e := range rotated {
		if !e.ModTime().After(*since) && (len(known) == 0 || isUnread[e.path] || !known[f.streamOf(e.path)]) {
			names = append(names, e.path)
		}
	}
	if len(names) > 0 {
		f.Log.Warn("no earlier place in this log is known, so its rotated files are left out: lines of theirs that Spex lacks stay unchecked until they are ingested without follow",
			"files", len(names), "newest", strings.Join(names[max(len(names)-10, 0):], " "))
	}
	return nil
}
