package mapping

import (
	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/text/jsonrecords"
)

// unpack adds the fields of a line that a shipper has kept as text to the record, if only that line names the instance.
func (p *Mapper) unpack() error {
	outer := p.record.JSON
	field, ok := outer.LineField()
	if !ok {
		return nil
	}
	whole, _, err := outer.Unpacked(field)
	if err != nil && p.shipped {
		return err
	}
	whole = whole.Resolved(p.nested...)
	gains := false
	for _, s := range p.m.Steps {
		paths := s.id.Paths()
		had := countPresent(outer, paths)
		if had > 0 && had == len(paths) {
			return nil // the record is an event as it is
		}
		gains = gains || countPresent(whole, paths) > had
	}
	if gains {
		p.record.JSON = whole
		p.shipped = true
	}
	return nil
}

func countPresent(record jsonrecords.Value, paths [][]string) (n int) {
	for _, keys := range paths {
		if record.Get(jsonrecords.PathOf(keys...)) != "" {
			n++
		}
	}
	return n
}

// recentLines has a line for each remainder of their hashes. So it remembers most of the last ten thousand lines, and some before them.
type recentLines [1 << 15]struct {
	sum uint64
	at  source.Position
}

// warnOfDuplicate looks at a record whose step nothing identifies. Without a time, equal lines may well be different events.
func (p *Mapper) warnOfDuplicate(s *Step, r *source.Record) {
	if p.m.Source.JSONL == nil || s.time == nil || s.position != nil {
		return
	}
	if p.recent == nil {
		p.recent = new(recentLines)
	}
	sum := xxhash.Sum64String(r.JSON)
	last := &p.recent[sum%uint64(len(p.recent))]
	if last.sum == sum && last.at != r.Position {
		p.warn(s.time, "a line is identical to an earlier one, also in its time, and both count: if it was written twice, give the source skip_duplicates: true")
	}
	last.sum = sum
	last.at = r.Position
}
