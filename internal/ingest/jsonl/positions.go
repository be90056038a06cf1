package jsonl

import (
	"log/slog"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// positions gives the lines of an input their positions, as they stand in the input: each piece of a container's line has one.
// Lines with a prefix or several records are counted apart. Earlier releases took them for bad lines, and the positions that they gave the others
// must stay the same.
type positions struct {
	plain, prefixed identities
	// previous is the last line that has got a position, and unreadable stands for the bad lines since.
	previous   string
	unreadable uint64
}

func newPositions(dir string, log *slog.Logger) *positions {
	return &positions{plain: identities{dir: dir, log: log}, prefixed: identities{dir: dir, log: log, kind: "prefixed"}}
}

// record takes the next line of the input, and returns what there is for the sink.
func (p *positions) record(line jsonrecords.Record, bad *jsonrecords.Error, at source.Place) (r source.Record, ok bool) {
	r = source.Record{JSON: string(line.Value), Inner: string(line.Inner), Place: at}
	if line.Text != "" {
		r.Position = p.of(line).position(line.Text)
		p.previous, p.unreadable = line.Text, 0
	}
	if bad != nil {
		return source.Record{Err: bad.Err, Unreadable: p.identify(bad), Place: at}, true
	}
	return r, r.JSON != ""
}

// of returns the identities that count a line.
func (p *positions) of(line jsonrecords.Record) *identities {
	if line.Prefixed {
		return &p.prefixed
	}
	return &p.plain
}

// goOn makes the next line follow a bookmark. The zero value begins an input.
func (p *positions) goOn(b bookmark) {
	p.previous, p.unreadable = "", 0
	p.plain.goOn(b.lastPosition)
	p.prefixed.goOn(b.Prefixed)
}

func (p *positions) flush() {
	p.plain.flush()
	p.prefixed.flush()
}

func (p *positions) close() {
	p.plain.close()
	p.prefixed.close()
}
