package jsonl

import (
	"cmp"
	"context"
	"log/slog"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// positions gives the lines of an input their positions, as they stand in the input: each piece of a container's line has one.
// Lines with a prefix or several records are counted apart. Earlier releases took them for bad lines, and the positions that they gave the others
// must stay the same.
type positions struct {
	plain, prefixed numbering
	// previous is the last line that has got a position, and unreadable stands for the bad lines since.
	previous   string
	unreadable uint64
}

func newPositions(dir string, log *slog.Logger) *positions {
	p := new(positions)
	p.plain.identities = identities{dir: dir, log: log}
	p.prefixed.identities = identities{dir: dir, log: log, kind: "prefixed"}
	return p
}

// record takes the next line of the input, and returns what there is for the sink. It has the errors of numbering.position.
func (p *positions) record(ctx context.Context, line jsonrecords.Record, bad *jsonrecords.Error, at source.Place) (r source.Record, ok bool, err error) {
	r = source.Record{JSON: string(line.Value), Inner: string(line.Inner), Place: at}
	if line.Text != "" {
		r.Position, err = p.of(line).position(ctx, line.Text)
		if err != nil {
			return r, false, err
		}
		p.previous, p.unreadable = line.Text, 0
	}
	if bad != nil {
		r = source.Record{Err: bad.Err, Hides: max(bad.Hides, bad.MayHold-1), Unreadable: p.identify(bad), Place: at}
		if bad.Appended {
			r.Hides = max(r.Hides, 1)
		}
		return r, true, nil
	}
	return r, r.JSON != "", nil
}

// of returns the numbering that counts a line.
func (p *positions) of(line jsonrecords.Record) *numbering {
	if line.Prefixed {
		return &p.prefixed
	}
	return &p.plain
}

// goOn makes the next line follow a bookmark. The zero value begins an input. With a nil input, lines only leave their checksums.
func (p *positions) goOn(in *input, b bookmark) {
	p.previous, p.unreadable = "", 0
	p.plain.resume(in, b.lastPosition, b.Lead)
	p.prefixed.resume(in, b.Prefixed, b.PrefixedLead)
}

// markIn gives a bookmark the positions of the last lines.
func (p *positions) markIn(b *bookmark) {
	b.lastPosition, b.Lead = p.plain.last(), p.plain.lead
	b.Prefixed, b.PrefixedLead = p.prefixed.last(), p.prefixed.lead
}

// noteRotation notes that a file, which ends at a bookmark, no longer has a name. So the next file of that name is another one.
func (p *positions) noteRotation(ctx context.Context, b bookmark, from string, to inode) error {
	endsAt := func(end lastPosition) func(*knownFile) {
		return func(f *knownFile) { f.Left, f.End, f.Inode = absolute(from), end, to }
	}
	return cmp.Or(p.plain.note(ctx, b.Lead, endsAt(b.lastPosition)), p.prefixed.note(ctx, b.PrefixedLead, endsAt(b.Prefixed)))
}

// noteEnd notes how the reading of a whole file has ended. Of half-written lines, only those with a prefix have positions.
func (p *positions) noteEnd(ctx context.Context, failed, withinLine bool) error {
	return cmp.Or(
		p.plain.note(ctx, p.plain.lead, func(f *knownFile) { f.Broken = failed }),
		p.prefixed.note(ctx, p.prefixed.lead, func(f *knownFile) { f.Broken = failed || withinLine }),
	)
}

func (p *positions) flush() {
	p.plain.flush()
	p.prefixed.flush()
}

func (p *positions) close() {
	p.plain.close()
	p.prefixed.close()
}
