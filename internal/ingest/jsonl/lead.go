package jsonl

import (
	"context"
	"errors"
	"fmt"

	"github.com/spexio/spex/internal/ingest/source"
)

// The lines with which a file begins like another one have that file's identities, so Spex would drop them. They count in a stream
// of their own instead: the lead of the file. All further lines keep their identities. Therefore a reader that knows nothing of the
// lead, such as an earlier release or a run that gets the file through a pipe, counts no line twice.

// lead is what a bookmark keeps of the recognition of its file.
type lead struct {
	// Register is the stream of the first record, and Mark the sum of knownFile.Mark.
	Register string `json:"register"`
	Mark     uint64 `json:"mark"`
	// Number is 0 for a file without a lead. Lines is how many lines have counted in the lead, and Over is set behind them.
	Number int    `json:"number,omitempty"`
	Lines  uint64 `json:"lines,omitempty"`
	Over   bool   `json:"over,omitempty"`
}

func (l lead) lasts() bool { return l.Number > 0 && !l.Over }

// errRewind says that the lines so far were taken for those of another file: the file must be read from its start.
var errRewind = errors.New("the file must be read again")

// numbering gives one kind of lines their positions: their identities, or places in the lead of their file.
type numbering struct {
	identities
	lead lead
	in   *input
	// file and streams are from the last recognition in this reading, and leadStream is the name of the lead.
	file       *knownFile
	streams    map[string]bool
	leadStream string
}

// resume makes the next line follow a position in an input. Zero values begin the input.
func (n *numbering) resume(in *input, after lastPosition, l lead) {
	n.goOn(after)
	n.in, n.lead = in, l
	n.file, n.streams = nil, nil
}

// position may fail with errRewind, with errMoved, or with the error of ctx.
func (n *numbering) position(ctx context.Context, line string) (source.Position, error) {
	if n.lead.lasts() && !n.knowsNextLine() {
		if err := n.recognize(ctx); err != nil {
			return source.Position{}, err
		}
	}
	at, err := n.identity(line, func(stream string) error {
		if n.streams[stream] {
			return nil
		}
		return n.recognize(ctx)
	})
	if err != nil || !n.lead.lasts() {
		return at, err
	}
	if n.file == nil || n.lead.Lines >= n.file.Shared {
		n.lead.Over = true
		return at, nil
	}
	n.lead.Lines++
	return source.Position{Stream: n.leadStream, Offset: n.lead.Lines - 1}, nil
}

// knowsNextLine reports whether the last recognition tells if the next line is in the lead.
func (n *numbering) knowsNextLine() bool {
	return n.file != nil && (!n.file.Open || n.lead.Lines < n.file.Shared)
}

// recognize finds the lead of the file. That is stored before a checksum of the file's own lines is, so a kill changes no decision.
func (n *numbering) recognize(ctx context.Context) error {
	if n.dir == "" || n.in == nil {
		return nil
	}
	resumed := n.next.Stream != ""
	if n.in.lines == nil { // a pipe
		if resumed && !n.in.doubted {
			n.in.doubted = true
			n.log.Warn(mayBeEdited, "file", n.in.path)
		}
		return nil
	}
	n.flush()
	first := n.firstStream()
	if first == "" {
		return n.in.check()
	}
	r := recognition{in: n.in, prefixed: n.kind != "", resumed: resumed, lead: n.lead.Number}
	var file *knownFile
	var doubt string
	err := editRegister(ctx, n.dir, first, func(known *register) error {
		r.register, r.survey = known, n.surveyInput()
		file, doubt = r.decide()
		return n.in.check()
	})
	if err != nil {
		return n.excuse(err)
	}
	if doubt != "" {
		n.log.Warn(doubt, "file", n.in.path, "equal_lines", r.known.Lines)
	}
	hasMissedLines := file.Lead != n.lead.Number || n.lead.Over && file.Shared > n.lead.Lines
	if resumed && file.Lead > 0 && hasMissedLines {
		return errRewind
	}
	n.file, n.streams = file, r.streams
	n.lead.Register, n.lead.Mark, n.lead.Number = first, file.Mark.Sum, file.Lead
	n.leadStream = n.branch(source.Position{Stream: "lead " + first}, fmt.Sprint(file.Lead)).Stream
	return nil
}

// firstStream returns the stream of the first line of the input, or "" without one.
func (n *numbering) firstStream() string {
	for line := range ofKind(n.in.lines, n.kind != "") {
		return n.branch(source.Position{}, line).Stream
	}
	return ""
}

// surveyInput looks again at a file that seems shorter than its stream: it may have grown, and another copy may have read that.
func (n *numbering) surveyInput() survey {
	lines := ofKind(n.in.lines, n.kind != "")
	s := n.survey(lines)
	for before := (beginning{}); s.shorter() && s.known != before; {
		before = s.known
		s = n.survey(lines)
	}
	return s
}

// note changes what the register knows of the file with a lead.
func (n *numbering) note(ctx context.Context, l lead, change func(*knownFile)) error {
	return n.edit(ctx, l, func(r *register) {
		if file := r.newest(func(f *knownFile) bool { return f.Lead == l.Number && f.Mark.Sum == l.Mark }); file != nil {
			change(file)
		}
	})
}

// reserve keeps later files from getting the number of a lead that the register has lost.
func (n *numbering) reserve(ctx context.Context, l lead) error {
	return n.edit(ctx, l, func(r *register) { r.Leads = max(r.Leads, l.Number) })
}

func (n *numbering) edit(ctx context.Context, l lead, change func(*register)) error {
	if n.dir == "" || l.Register == "" {
		return nil
	}
	return n.excuse(editRegister(ctx, n.dir, l.Register, func(r *register) error {
		change(r)
		return nil
	}))
}

// excuse goes on without the register after an error: a full disk must not stop the checking.
func (n *numbering) excuse(err error) error {
	if !errors.Is(err, errUnkept) {
		return err
	}
	n.log.Warn("if this file begins like another one, the equal lines may count once", "error", err)
	return nil
}
