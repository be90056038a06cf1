package mapping

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/text/jsonrecords"
	"github.com/spexio/spex/internal/text/wording"
)

// usage is what a Mapper knows of the parts of its mapping. A mistyped field in a condition or in an optional
// value makes no bad record, so nothing else would tell of it.
type usage struct {
	records int64
	// known has the fields of the first records.
	known []string
	// matched and lacks have, for each step, whether it has matched, and the first field that its condition lacked.
	matched []bool
	lacks   []error
	// valued has the optional expressions that were evaluated, and whether they ever had a value.
	valued map[*expression]bool
}

// The fields of the first sampleRecords records are kept for suggestions, up to sampleFields.
const sampleRecords, sampleFields = 100, 200

func (u *usage) noteRecord(record jsonrecords.Value) {
	if u.records++; u.records > sampleRecords {
		return
	}
	for path := range record.Leaves() {
		if name := "e." + string(path); len(u.known) < sampleFields && len(name) < 200 && !slices.Contains(u.known, name) {
			u.known = append(u.known, name)
		}
	}
}

func (u *usage) noteValue(x *expression, has bool) {
	if x != nil && !u.valued[x] {
		u.valued[x] = has
	}
}

// Hint returns what may help against an error of Map, or "".
func (p *Mapper) Hint(err error) string {
	missing, _ := errors.AsType[expr.Missing](err)
	if flat := strings.TrimPrefix(string(missing), "e."); strings.Contains(flat, ".") && p.record.JSON.Get(jsonrecords.PathOf(flat)).Kind() > jsonrecords.Null {
		return fmt.Sprintf("the record has a key with dots: write e[%q]", flat)
	}
	if hint := p.hintOfText(missing); hint != "" {
		return hint
	}
	if strings.HasPrefix(string(missing), "item") { // the known fields are those of records
		return ""
	}
	if missing == "" || len(p.known) == 0 || slices.Contains(p.known, string(missing)) {
		return ""
	}
	if p.m.Source.Abilities().OfRows && strings.HasPrefix(string(missing), "e.before") { // e.after would mean something else
		old := slices.DeleteFunc(slices.Clone(p.known), func(name string) bool { return !strings.HasPrefix(name, "e.before.") })
		return cmp.Or(wording.DidYouMean(string(missing), old), "only updates and deletions have an old row, and a whole one only if the database logs it, as with REPLICA IDENTITY FULL")
	}
	last := string(missing[strings.LastIndexByte(string(missing), '.'):])
	if i := slices.IndexFunc(p.known, func(name string) bool { return strings.HasSuffix(name, last) }); i >= 0 {
		return fmt.Sprintf("did you mean %q?", p.known[i])
	}
	if hint := wording.DidYouMean(string(missing), p.known); hint != "" {
		return hint
	}
	return "the first records have " + wording.List(p.known, "and")
}

// Unused returns a sentence for each step that has matched no record, and for each optional value that
// no record has had. It returns none before the first record.
func (p *Mapper) Unused() (notes []string) {
	if p.records == 0 {
		return nil
	}
	for i, s := range p.m.Steps {
		if !p.matched[i] && s.when != nil && !p.onlyWaits(s, p.lacks[i]) {
			note := fmt.Sprintf("%s: no record has matched %s", s.when.place, s.when)
			if hint := p.Hint(p.lacks[i]); hint != "" {
				note += fmt.Sprintf(": %v (%s)", p.lacks[i], hint)
			}
			notes = append(notes, note)
		}
		for _, x := range slices.Concat([]*expression{s.begins, s.from, s.after}, s.data, s.meta, s.provenance) {
			if has, evaluated := p.valued[x]; evaluated && !has {
				notes = append(notes, fmt.Sprintf("%s: no record has had a value for %s: %s", x.place, x.label(), x))
			}
		}
	}
	return notes
}

// onlyWaits reports whether the condition of a step cannot be mistyped: it takes every row, or it looks for an edit of columns that
// the database has confirmed.
func (p *Mapper) onlyWaits(s *Step, lacks error) bool {
	readsOldRow := slices.ContainsFunc(s.when.Columns(), func(c expr.Column) bool { return c.Before })
	isConfirmed := p.m.Source.Abilities().Joins && s.tied && lacks == nil
	isEdit := readsOldRow && len(s.vocabularies) == 0
	return s.when.String() == "true" || isEdit && isConfirmed
}
