package eventlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

const (
	// The first records show the columns: so many, unless they have so many bytes before.
	jsonSampleRecords, jsonSampleBytes = 1000, 4 << 20
	// maxJSONColumns bounds the columns that the first records give; the options may name others. maxJSONPath bounds the
	// length of a name.
	maxJSONColumns, maxJSONPath = 1000, 1000
	// maxJSONGap bounds the bytes from one record to the end of the next.
	maxJSONGap = maxIdle + maxToken
)

var errJSONGap = fmt.Errorf("no record is in the last %d bytes", maxJSONGap)

// jsonBegin finds the beginning of an object or an array of them, and jsonLine an object in a line of its own.
var (
	jsonBegin = regexp.MustCompile(`^(\{|\[\s*[\[{\]])`)
	jsonLine  = regexp.MustCompile(`(?m)^\{\s*".*\}\r?$`)
)

// jsonTable reads JSON Lines or a JSON array as a table. Each value that is no object is a column, named by its dotted path.
type jsonTable struct {
	log  *Log
	in   *gapReader
	psql *psqlWatch
	r    *jsonrecords.Reader
	// columns has the position of each path. The first records had the first sampled of them.
	columns map[string]int
	sampled int
	// expected has the role of each column that the options name and no record has had so far.
	expected map[int]string
	// ended means that the first records are all there are.
	ended bool
	// wrapped is the path of a list of objects in the first record.
	wrapped string
	cells   []string
	// own has the paths that the program wrote, in those of the first records that have a wrapper.
	own map[string]bool
	// packed is the field that has the events as text, or nil.
	packed *jsonrecords.Path
	// naming has the columns whose numbers are names, and ids those whose numbers name a case.
	naming, ids []int
	// withNumbers has the columns in which a number had three decimals.
	withNumbers map[int]bool
}

// gapReader fails if it reads more than maxJSONGap bytes before n is set to 0 again.
type gapReader struct{ countingReader }

func (g *gapReader) Read(p []byte) (int, error) {
	if g.n > maxJSONGap {
		return 0, errJSONGap
	}
	return g.countingReader.Read(p)
}

// newJSONSource reads the first records.
func newJSONSource(l *Log, in io.Reader) (*tableSource, error) {
	l.counts.Unit = "record"
	psql := &psqlWatch{r: in}
	t := &jsonTable{log: l, psql: psql, in: &gapReader{countingReader{r: psql}}, columns: make(map[string]int), own: map[string]bool{}}
	t.r = jsonrecords.NewReader(t.in, jsonrecords.Options{MaxBytes: maxToken})
	s := emptyTableSource(l, t)
	s.json = t
	var first []jsonrecords.Record
	for size := 0; len(first) < jsonSampleRecords && size < jsonSampleBytes; {
		r, err := t.read()
		if t.ended = errors.Is(err, io.EOF); t.ended {
			break
		} else if err != nil {
			return nil, err
		}
		first, size = append(first, r), size+len(r.Value)
	}
	first, err := s.unpackFirst(first)
	if err != nil {
		return nil, err
	}
	for i, r := range first {
		for path := range r.Inner.Leaves() {
			if len(path) <= maxJSONPath && len(t.own) < maxJSONColumns {
				t.own[string(path)] = true
			}
		}
		for path, value := range r.Value.Leaves() {
			if len(path) > maxJSONPath {
				continue
			}
			if _, known := t.columns[string(path)]; !known && len(s.header) < maxJSONColumns {
				s.addColumn(string(path))
			}
			if i == 0 && t.wrapped == "" && value.Kind() == jsonrecords.Array && strings.HasPrefix(strings.TrimSpace(string(value[1:])), "{") {
				t.wrapped = string(path)
			}
		}
	}
	if len(first) == 0 {
		return nil, l.fail(0, ErrEmpty, "has no records", "")
	}
	t.sampled, s.headerLine = len(s.header), first[0].Line
	for _, r := range first {
		s.sample = append(s.sample, sampleRow{record: t.recordOf(r, make([]string, len(s.header)))})
	}
	return s, s.locate()
}

// addColumn adds a column for a path of JSON, and returns its position.
func (s *tableSource) addColumn(path string) int {
	s.json.columns[path] = len(s.header)
	s.header, s.json.cells = append(s.header, path), append(s.json.cells, "")
	return len(s.header) - 1
}

// expect adds a column that the first records lack, and returns its position, or -1 if no record follows them. Unless role is
// empty, it is an error if no record has it.
func (s *tableSource) expect(role, path string) int {
	t := s.json
	if t.ended && t.sampled < maxJSONColumns {
		return -1
	}
	at := s.addColumn(path)
	if role != "" {
		if t.expected == nil {
			t.expected = make(map[int]string)
		}
		t.expected[at] = role
	}
	for i, r := range s.sample { // they may have had more columns than were kept
		s.sample[i].cells = t.cellsOf(r.json, make([]string, len(s.header)))
	}
	return at
}

// checkExpected returns the error about a column that no record had.
func (s *tableSource) checkExpected() error {
	for at, name := range s.header {
		if role, lacking := s.json.expected[at]; lacking {
			return s.missingColumn(role, name)
		}
	}
	return nil
}

// read returns the next record that can be read.
func (t *jsonTable) read() (jsonrecords.Record, error) {
	l := t.log
	for {
		r, err := t.r.Next()
		if err == nil && r.Value == "" {
			continue
		} else if err == nil {
			t.in.n, r.Value = 0, r.Value.Resolved()
			cutOff := t.unpack(&r)
			if cutOff == nil {
				l.counts.Read++
				return r, nil
			}
			err = cutOff
		}
		var bad *jsonrecords.Error
		switch {
		case errors.Is(err, io.EOF):
			return r, io.EOF
		case !errors.As(err, &bad):
			return r, l.fail(r.Line, err, "cannot be read", "")
		}
		l.counts.Read++
		if err := t.passBad(bad); err != nil {
			return r, err
		}
	}
}

// passBad passes over a record that cannot be read, or returns the error about it.
func (t *jsonTable) passBad(bad *jsonrecords.Error) error {
	l := t.log
	if bad.Fatal || !l.opts.SkipBadLines {
		return l.fail(bad.Line, bad.Err, "cannot be read", t.hint(bad))
	}
	l.counts.pass(Bad, 1, bad.Line)
	l.noteBad(bad.Line)
	if bad.MayHold > 0 { // the lost records belong before the one that follows in their line
		l.badLines = append(l.badLines[:len(l.badLines)-1], slices.Repeat([]int{bad.Line - 1}, bad.MayHold)...)
	}
	if bad.Hides > 0 {
		l.notes.count("steps are missing, since a damaged object hides those that follow in its line", "", bad.Line)
	}
	if hint := t.psql.hint(); hint != "" {
		l.notes.say("steps may be missing, since %s", hint)
	}
	return nil
}

// hint says how to get past a record that cannot be read.
func (t *jsonTable) hint(bad *jsonrecords.Error) string {
	switch {
	case t.psql.hint() != "":
		return t.psql.hint()
	case t.log.counts.Read == 1 && t.r.Offset() > maxToken:
		return "a record is one event; if the events are a list within it, jq takes them out, as in: jq -c '.events[]'"
	case bad.Fatal:
		return ""
	}
	return "--skip-bad-lines passes over such records, and counts them"
}

func (t *jsonTable) next() (record, error) {
	r, err := t.read()
	if err != nil {
		return record{}, err
	}
	clear(t.cells)
	return t.recordOf(r, t.cells), nil
}

func (t *jsonTable) recordOf(r jsonrecords.Record, cells []string) record {
	text := string(r.Value)
	if r.Inner != "" {
		text = string(r.Inner) + r.Value.Writer()
	}
	return record{cells: t.cellsOf(r.Value, cells), line: r.Line, json: r.Value, text: text}
}

// valueAt returns what a record of JSON has for a column. It is absent in other formats.
func (s *tableSource) valueAt(r record, at int) jsonrecords.Value {
	name := s.header[at]
	if value := r.json.Get(dotted(name)); value != "" || !strings.Contains(name, ".") {
		return value
	}
	return r.json.Get(jsonrecords.PathOf(name))
}

func dotted(path string) jsonrecords.Path { return jsonrecords.PathOf(strings.Split(path, ".")...) }

// nestedState returns an error if the state in a record is an object. Without that record, its case would seem to deviate.
func (s *tableSource) nestedState(r record) error {
	at := s.stateAt
	if at < 0 {
		at = s.activityAt
	}
	if s.json == nil || raw(r.cells, at) != "" {
		return nil
	}
	value := s.valueAt(r, at)
	if value.Kind() != jsonrecords.Object || at != s.stateAt && !soundsLikeState(s.header[at]) {
		return nil
	}
	const flatten = `jq -c '(.%s | objects) |= ([paths(scalars) as $p | $p + [getpath($p)] | join(".")] | join("+"))'`
	return s.log.fail(r.line, nil, fmt.Sprintf("%s is the object %.60s, and a state must be a text or a number", s.header[at], value),
		fmt.Sprintf("this writes a nested state as outer.inner: "+flatten, s.header[at]))
}

// cellsOf puts the values of a record into cells, which are empty.
func (t *jsonTable) cellsOf(record jsonrecords.Value, cells []string) []string {
	for path, value := range record.Leaves() {
		if len(path) > maxJSONPath {
			continue
		}
		at, known := t.columns[string(path)]
		if !known {
			continue
		}
		if at >= t.sampled {
			delete(t.expected, at)
		}
		if cells[at] != "" { // by a key with dots, and by nested objects, which count
			value = cmp.Or(record.Get(dotted(string(path))), value)
		}
		if cells[at] = value.Text(); value.Kind() == jsonrecords.Number {
			if slices.Contains(t.ids, at) {
				cells[at] = t.idOf(cells[at])
			} else if slices.Contains(t.naming, at) {
				cells[at] = PlainNumber(cells[at])
			}
			cells[at] = sheetNumber(cells[at])
			t.seeNumber(at, cells[at])
		}
	}
	return cells
}

// isOCELJSON reports whether the first bytes of a JSON text are those of an object-centric log.
var isOCELJSON = regexp.MustCompile(`^\s*\{(?s:.*)"(ocel:(events|objects|global-[a-z]+)"|(objectTypes|eventTypes)"\s*:\s*\[\s*[{\]])`).Match
