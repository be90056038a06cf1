package eventlog

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// unpackFirst decides whether the events are JSON as text in a field of the records. If so, it returns the first records with the
// fields of their events.
func (s *tableSource) unpackFirst(first []jsonrecords.Record) ([]jsonrecords.Record, error) {
	field, ok := packedField(first)
	if !ok {
		return first, nil
	}
	var outer, inner []jsonrecords.Value
	for _, r := range first {
		_, event, _ := r.Value.Unpacked(field) // a line that is cut off has no say
		outer = append(outer, r.Value)
		inner = append(inner, event)
	}
	outerPaths, innerPaths := pathsIn(outer), pathsIn(inner)
	if !s.needsInner(outerPaths, innerPaths) {
		s.noteUnreadInner(field, outerPaths, innerPaths)
		return first, nil
	}
	s.log.notes.mention("reading the steps from the JSON in %q", field)
	s.json.packed = &field
	kept := first[:0]
	for _, r := range first {
		bad := s.json.unpack(&r)
		if bad == nil {
			kept = append(kept, r)
		} else if err := s.json.passBad(bad); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// packedField returns a field in which a record has an object as text. The usual fields of shippers come first.
func packedField(records []jsonrecords.Record) (_ jsonrecords.Path, ok bool) {
	for _, r := range records {
		if field, ok := r.Value.LineField(); ok {
			return field, true
		}
	}
	for _, r := range records {
		for path, value := range r.Value.Leaves() {
			if value.HoldsObject() {
				return dotted(string(path)), true
			}
		}
	}
	return jsonrecords.Path{}, false
}

func pathsIn(records []jsonrecords.Value) []string {
	paths := map[string]bool{}
	for _, record := range records {
		for path := range record.Leaves() {
			if len(path) <= maxJSONPath && len(paths) < maxJSONColumns {
				paths[string(path)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(paths))
}

// needsInner reports whether records with the outer paths are no events without the inner paths.
func (s *tableSource) needsInner(outer, inner []string) bool {
	has := func(paths []string, given string, groups [][]string) bool {
		if given != "" {
			return column(paths, given) >= 0
		}
		names := slices.Concat(groups...)
		return slices.ContainsFunc(paths, func(path string) bool { return s.depthIn(names, path) >= 0 })
	}
	c := s.log.opts.Columns
	activity := cmp.Or(c.Activity, c.State)
	hasStates := activity == "" && len(namesOfStates(outer)) > 0
	if !has(outer, activity, usual.activities) && !hasStates {
		return true
	}
	return !has(outer, c.Case, usual.cases) && has(inner, c.Case, usual.cases)
}

// noteUnreadInner tells about a case that only the JSON in a field has. A shipper's trace_id and status look like a case and an activity too.
func (s *tableSource) noteUnreadInner(field jsonrecords.Path, outer, inner []string) {
	cases := slices.Concat(usual.cases...)
	at := slices.IndexFunc(inner, func(path string) bool { return s.depthIn(cases, path) >= 0 && column(outer, path) < 0 })
	if at >= 0 && s.log.opts.Columns.Case == "" {
		s.log.notes.say("%q has JSON as text, which was not read: if that has the steps, give --case %q", field, inner[at])
	}
}

// unpack adds the fields of its event to a record, if the log has its events as text.
func (t *jsonTable) unpack(r *jsonrecords.Record) *jsonrecords.Error {
	if t.packed == nil {
		return nil
	}
	whole, inner, err := r.Value.Unpacked(*t.packed)
	if err != nil {
		return &jsonrecords.Error{Line: r.Line, Err: err}
	}
	r.Value = whole.Resolved()
	r.Inner = inner
	return nil
}

// hiddenEvent returns an error if a record lacks a column of its case only because its JSON as text has a prefix. Without that
// record, a case could seem to conform, or to deviate.
func (s *tableSource) hiddenEvent(r record, caseAt int) error {
	if s.json == nil || s.json.packed == nil || raw(r.cells, caseAt) != "" {
		return nil
	}
	behind := record{json: r.json.Get(*s.json.packed).BehindPrefix()}
	if s.valueAt(behind, caseAt) == "" {
		return nil
	}
	const remove = `jq -c '(.%s | strings) |= sub("^[^{]+(?=[{])"; "")' removes such prefixes`
	field := *s.json.packed
	return s.log.fail(r.line, nil, fmt.Sprintf("the step in the field %q has an unknown prefix before its JSON", field), fmt.Sprintf(remove, field))
}

// wrapperColumns returns the columns that a container runtime or a shipper has added to the fields of the program.
func (s *tableSource) wrapperColumns() (columns []int) {
	if s.json == nil || len(s.json.own) == 0 {
		return nil
	}
	for at, name := range s.header {
		if !s.json.own[name] {
			columns = append(columns, at)
		}
	}
	return columns
}

// guessOwn is guess, which takes a column of a wrapper only if the program has none.
func (s *tableSource) guessOwn(groups [][]string, taken []int) (at int, candidates []string) {
	at, candidates = s.guess(groups, slices.Concat(taken, s.wrapperColumns()))
	if at >= 0 || len(candidates) > 0 {
		return at, candidates
	}
	return s.guess(groups, taken)
}

// guessOwnTimes is the same for guessTimes.
func (s *tableSource) guessOwnTimes(rows [][]string, taken []int) (date, clock int, candidates []string) {
	date, clock, candidates = s.guessTimes(rows, slices.Concat(taken, s.wrapperColumns()))
	if date >= 0 || len(candidates) > 0 {
		return date, clock, candidates
	}
	return s.guessTimes(rows, taken)
}
