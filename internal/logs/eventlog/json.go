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
	// inContainer is set if some of the first records had a wrapper, and ownTime if a program wrote a field time.
	inContainer, ownTime bool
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
	t := &jsonTable{log: l, psql: psql, in: &gapReader{countingReader{r: psql}}, columns: make(map[string]int)}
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
		t.inContainer, t.ownTime = t.inContainer || r.Inner != "", t.ownTime || r.Inner.Get(jsonrecords.PathOf(wrapperTime)) != ""
		for path, value := range r.Value.Leaves() {
			if len(path) > maxJSONPath {
				continue
			}
			if _, known := t.columns[string(path)]; !known && len(s.header) < maxJSONColumns {
				s.addColumn(string(path))
			}
			if len(first) == 1 && t.wrapped == "" && value.Kind() == jsonrecords.Array && strings.HasPrefix(strings.TrimSpace(string(value[1:])), "{") {
				t.wrapped = string(path)
			}
		}
	}
	if len(first) == 0 {
		return nil, l.fail(0, ErrEmpty, "has no records", "")
	}
	t.sampled, s.headerLine = len(s.header), first[0].Line
	for _, r := range first {
		s.sample = append(s.sample, sampleRow{record: record{cells: t.cellsOf(r, make([]string, len(s.header))), line: r.Line}, json: r.Value})
	}
	return s, s.locate()
}

// wrapperTime is the column with the time at which a container runtime took a line.
const wrapperTime = "time"

// guessOwnTimes is guessTimes, which takes the time of a wrapper only if the program has none.
func (s *tableSource) guessOwnTimes(rows [][]string, taken []int) (date, clock int, candidates []string) {
	if t := s.json; t != nil && t.inContainer && !t.ownTime {
		if date, clock, candidates = s.guessTimes(rows, append(slices.Clip(taken), slices.Index(s.header, wrapperTime))); date >= 0 || len(candidates) > 0 {
			return date, clock, candidates
		}
	}
	return s.guessTimes(rows, taken)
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
		s.sample[i].cells = t.cellsOf(jsonrecords.Record{Value: r.json, Line: r.line}, make([]string, len(s.header)))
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
			l.counts.Read++
			t.in.n, r.Value = 0, r.Value.Resolved()
			return r, nil
		}
		var bad *jsonrecords.Error
		switch {
		case errors.Is(err, io.EOF):
			return r, io.EOF
		case !errors.As(err, &bad):
			return r, l.fail(r.Line, err, "cannot be read", "")
		case bad.Fatal || !l.opts.SkipBadLines:
			return r, l.fail(bad.Line, bad.Err, "cannot be read", t.hint(bad))
		}
		l.counts.Read++
		l.counts.pass(Bad, 1, r.Line)
		l.noteBad(r.Line)
		if hint := t.psql.hint(); hint != "" {
			l.notes.say("events may be missing, since %s", hint)
		}
	}
}

// hint says how to get past a record that cannot be read.
func (t *jsonTable) hint(bad *jsonrecords.Error) string {
	switch {
	case t.psql.hint() != "":
		return t.psql.hint()
	case t.log.counts.Read == 0 && t.r.Offset() > maxToken:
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
	return record{cells: t.cellsOf(r, t.cells), line: r.Line}, nil
}

// cellsOf puts the values of a record into cells, which are empty.
func (t *jsonTable) cellsOf(r jsonrecords.Record, cells []string) []string {
	for path, value := range r.Value.Leaves() {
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
			value = cmp.Or(r.Value.Get(jsonrecords.PathOf(strings.Split(string(path), ".")...)), value)
		}
		if cells[at] = value.Text(); value.Kind() == jsonrecords.Number {
			cells[at] = sheetNumber(cells[at])
			t.seeNumber(at, cells[at])
		}
	}
	return cells
}

// isOCELJSON reports whether the first bytes of a JSON text are those of an object-centric log.
var isOCELJSON = regexp.MustCompile(`^\s*\{(?s:.*)"(ocel:(events|objects|global-[a-z]+)"|(objectTypes|eventTypes)"\s*:\s*\[\s*[{\]])`).Match
