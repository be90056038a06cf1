package jsonl

import (
	"cmp"
	"path/filepath"
	"slices"
)

// A recognition decides whether the lines of a file that were read before are its own, or those of another file that begins alike.
// A line that counts twice accuses a correct system. So a file is a known one unless something shows that it is not.
// A line that differs shows that, unless the file may be an edited version: it has overwritten the known one, or the reading of that
// one has failed. Without such a line, only a rotation shows it. Nothing shows it if the lines have times: then equal lines are the same
// events. Where doubt remains, equal lines count once, with a warning.
type recognition struct {
	*register
	survey
	in *input
	// prefixed is the kind of the lines.
	prefixed bool
	// resumed is set if lines of the file are read already, with the lead of this number or with 0.
	resumed bool
	lead    int

	// marked has the marks with which the file begins.
	marked map[beginning]bool
	// rotated has the files that once had its name.
	rotated []entry
	// named is set while it has the name under which it was opened.
	named bool
}

// Why equal lines count once, although they may be those of another file.
const (
	mayBeEdited = "this input begins like an earlier one and then differs: it is taken for an edited version, so the equal lines count once; " +
		"if it is another log, give each event an id"
	mayBeCopied = "no line so far tells this file from an earlier input: it is taken for a copy, so the equal lines count once; " +
		"if it is another log, give each event a time or an id"
)

// mayBeNewer says why equal lines count again, although they may be those of the same file.
const mayBeNewer = "this file begins with all lines of the rotated one: it is taken for a new log, so the equal lines count again; " +
	"if it is a newer copy, give each event a time or an id, or keep no backup beside it"

// decide returns the file, and has the register know it. doubt is "" if its lines are certain to count as they should.
func (r *recognition) decide() (file *knownFile, doubt string) {
	r.findMarks()
	owner := r.owner()
	switch {
	case owner == nil:
		file = r.newFile(r.own)
	case owner.Mark.Lines > r.known.Lines: // a kill came before its checksums were written, or they were pruned
		file = owner
	default:
		file, doubt = r.compareWith(owner)
	}
	if file.Origin == r.in.path && file.Left == "" {
		file.Inode = r.in.inode
	}
	r.put(file, r.in.path)
	return file, doubt
}

func (r *recognition) findMarks() {
	r.marked = map[beginning]bool{}
	var longest uint64
	for _, file := range r.Files {
		r.marked[file.Mark] = false
		longest = max(longest, file.Mark.Lines)
	}
	var b beginning
	for line := range ofKind(r.in.lines, r.prefixed) {
		b = b.with(sumOf(line))
		if _, isMark := r.marked[b]; isMark {
			r.marked[b] = true
		}
		if b.Lines >= longest {
			return
		}
	}
}

// owner returns the file in which the last known line was first read, or nil if no line is known.
func (r *recognition) owner() *knownFile {
	owner := &knownFile{}
	for _, file := range r.Files {
		if !file.Open && r.marked[file.Mark] && file.Mark.Lines > owner.Mark.Lines {
			owner = file
		}
	}
	if owner.Mark.Lines < r.branch.Lines { // it came through a pipe, or an earlier release has read it
		return &knownFile{Mark: r.branch, Lead: owner.Lead, Shared: owner.Shared}
	}
	if owner.Mark.Lines == 0 {
		return nil
	}
	return owner
}

func (r *recognition) newFile(mark beginning) *knownFile {
	return &knownFile{Mark: mark, Origin: r.in.path, Inode: r.in.inode}
}

func (r *recognition) compareWith(owner *knownFile) (file *knownFile, doubt string) {
	r.named = r.in.hasItsName()
	r.rotated = r.in.rotated()
	if r.isContinuedByAnother(owner) {
		r.other = beginning{}
	}
	if !r.differs() {
		if isNew, doubt := r.followsRotation(owner); isNew {
			return r.withLead(), doubt
		}
		return r.copyOf(owner)
	}
	original := r.original(owner)
	if original == nil {
		return r.withLead(), ""
	}
	file = r.newFile(r.own)
	file.Lead, file.Shared = original.Lead, min(original.Shared, r.known.Lines)
	original.Broken = false
	return file, mayBeEdited
}

// isContinuedByAnother reports whether the file is the owner, whose stream goes on with the lines of a later file.
func (r *recognition) isContinuedByAnother(owner *knownFile) bool {
	isOwner := owner.Inode.is(r.in.inode) || r.resumed && isPacked.MatchString(r.in.path)
	later := r.newest(func(f *knownFile) bool { return f.Mark == r.other && f.Shared == r.known.Lines })
	if !isOwner || later == nil {
		return false
	}
	return !r.followsOneWith(r.other) // a successor of the later file may have the inode of the owner
}

// original returns the known file of which a file that differs may be an edited version, or nil if it is another file.
func (r *recognition) original(owner *knownFile) *knownFile {
	if r.in.forgotten || r.in.Dated { // another log would not repeat the times of this one
		return owner
	}
	namesake := r.newest(func(f *knownFile) bool { return slices.Contains(f.Paths, r.in.path) })
	if namesake != nil && namesake.Open && r.marked[namesake.Mark] {
		return nil
	}
	suspect := cmp.Or(namesake, r.newest(func(f *knownFile) bool { return f.Broken }))
	wasTakenForOwner := r.resumed && r.lead == owner.Lead
	if suspect == nil && (wasTakenForOwner || owner.Origin == "") {
		suspect = owner
	}
	if suspect == nil || r.hasLeft(suspect) || r.standsBeside(suspect, owner) {
		return nil
	}
	return suspect
}

// standsBeside reports whether another file of the log shows that this one is no version of a suspect.
func (r *recognition) standsBeside(suspect, owner *knownFile) bool {
	others := slices.Concat(r.rotated, r.in.relatives())
	if !suspect.Broken && suspect.Origin != "" { // this file may have passed for a copy while it was short
		others = append(others, entriesOf([]string{suspect.Origin})...)
	}
	if suspect != owner {
		return r.anyBegins(others, suspect.Mark)
	}
	if owner.Origin == r.in.path || owner.Inode.is(r.in.inode) {
		return r.anyBegins(others, r.other)
	}
	// The owner may be gone by now, so any file will do that goes on in another way.
	goesOnOtherwise := func(e entry) bool { return r.begins(e, r.known) && !r.begins(e, r.own) }
	if slices.ContainsFunc(others, goesOnOtherwise) {
		return true
	}
	sameType := filepath.Join(filepath.Dir(r.in.path), "*"+filepath.Ext(r.in.path))
	return owner.Origin == "" && filepath.Ext(r.in.path) != "" && r.anyBegins(matches(sameType), r.other)
}

// maxLinesByChance is how many lines a new log may repeat when it is first seen. With more, a line must differ to show that it is no copy.
const maxLinesByChance = 8

// followsRotation reports whether a rotation shows a file to be new, although no line of it differs. A newer copy that leaves a backup
// of the older one looks like a rotation, but repeats all lines of the older one.
func (r *recognition) followsRotation(owner *knownFile) (isNew bool, doubt string) {
	shownBefore := r.newest(func(f *knownFile) bool { return r.mayBe(f) && f.Lead == r.lead && f.Inode.is(r.in.inode) }) != nil
	switch {
	case r.in.forgotten, r.in.Dated: // a new log would not repeat the times of an old one
		return false, ""
	case shownBefore && (r.shorter() || r.anyBegins(r.rotated, r.known)):
		return true, ""
	case r.known.Lines > maxLinesByChance:
		return false, ""
	case r.shorter():
		return r.hasLeft(owner) || r.followsOneWith(r.known), ""
	case !r.in.Follow:
		return false, ""
	}
	return r.hasLeft(owner) && owner.End == r.end || r.wasRenamed(owner, r.known), mayBeNewer
}

// followsOneWith reports whether this file has taken its name from a file with a beginning.
func (r *recognition) followsOneWith(b beginning) bool { return r.named && r.anyBegins(r.rotated, b) }

// hasLeft reports whether a rotation has taken from a known file the name that this one has.
func (r *recognition) hasLeft(f *knownFile) bool {
	if !r.named || f.Left != r.in.path {
		return r.wasRenamed(f, f.Mark)
	}
	lacksNoLine := r.other.Lines == 0 // the inode alone says little: a new file may get that of a removed one
	movedBack := f.Inode == r.in.inode && lacksNoLine && !r.anyBegins(r.rotated, f.Mark)
	return !movedBack
}

// wasRenamed reports whether a known file that had the name of this one is among the rotated files, and has a beginning.
func (r *recognition) wasRenamed(f *knownFile, b beginning) bool {
	isIt := func(e entry) bool { return f.Inode.is(inodeOf(e.FileInfo)) && r.begins(e, b) }
	return r.named && f.Origin == r.in.path && slices.ContainsFunc(r.rotated, isIt)
}

// mayBe reports whether this file may be a known one that had no line of its own yet.
func (r *recognition) mayBe(f *knownFile) bool { return f.Open && r.marked[f.Mark] && !r.hasLeft(f) }

// withLead returns the file with a lead for all its known lines.
func (r *recognition) withLead() *knownFile {
	file := cmp.Or(
		r.newest(func(f *knownFile) bool { return f.Lead == r.lead && r.mayBe(f) }),
		r.newest(func(f *knownFile) bool { return f.Inode.is(r.in.inode) && r.mayBe(f) }),
		r.newest(func(f *knownFile) bool { return f.Left == "" && r.mayComeFrom(f.Origin) && r.mayBe(f) }),
	)
	if file == nil {
		file = r.newFile(r.own)
		file.Lead = r.freeLead()
	}
	file.Mark = cmp.Or(r.own, r.known)
	file.Open = r.own.Lines == 0
	file.Shared = r.known.Lines
	return file
}

// mayComeFrom reports whether the file may once have had a name. A file that has rotated ones is itself none.
func (r *recognition) mayComeFrom(path string) bool { return path == r.in.path || len(r.rotated) == 0 }

// freeLead returns a new number, unless the cursor has one that was lost with the state directory.
func (r *recognition) freeLead() int {
	if r.lead > 0 && r.newest(func(f *knownFile) bool { return f.Lead == r.lead }) == nil {
		r.Leads = max(r.Leads, r.lead)
		return r.lead
	}
	r.Leads++
	return r.Leads
}

// copyOf returns the known file for one that nothing tells apart: the owner, or a later file that had only lines of the owner.
func (r *recognition) copyOf(owner *knownFile) (file *knownFile, doubt string) {
	isEqual := func(f *knownFile) bool { return f.Mark == r.known && r.mayBe(f) }
	file = cmp.Or(
		r.newest(func(f *knownFile) bool { return f.Inode.is(r.in.inode) && isEqual(f) }),
		r.newest(func(f *knownFile) bool { return r.shorter() && isEqual(f) }),
		r.newest(func(f *knownFile) bool { return r.shorter() && f.Left == "" && r.mayBe(f) }),
		owner,
	)
	if file.Open && r.own.Lines > 0 {
		file.Mark, file.Open = r.own, false
	}
	if file.Origin == "" && !r.shorter() {
		file.Origin, file.Inode = r.in.path, r.in.inode
	}
	isItself := file.Inode.is(r.in.inode) || file.Inode == 0 && file.Origin == r.in.path
	isCovered := !file.Open || file.Mark == r.known
	mayBeTruncated := !r.resumed && r.known.Lines <= maxLinesByChance && r.followsOneWith(r.known)
	mayBeRotated := file.Left == r.in.path || mayBeTruncated
	if isItself && isCovered && !mayBeRotated {
		return file, ""
	}
	return file, mayBeCopied
}

// begins reports whether a file other than this one has a beginning.
func (r *recognition) begins(e entry, b beginning) bool {
	return !sameFile(e, r.in.file) && beginningOf(ofKind(r.in.linesOf(e.path), r.prefixed), b.Lines) == b
}

func (r *recognition) anyBegins(files []entry, b beginning) bool {
	return slices.ContainsFunc(files, func(e entry) bool { return r.begins(e, b) })
}
