package eventlog

import "strings"

// tableCase collects the data of a case while the table is read. Cases that are not selected have no id.
type tableCase struct {
	id string
	// line is that of the first record, and events is how many there are.
	line, events uint32
	// extra has what most cases do not have.
	extra *caseExtra
}

type caseExtra struct {
	begin     *Begin
	beginAt   moment
	beginSum  uint64
	formerIDs []string
	meta      []string // values of the columns metaAt; nil while there is none
	// placeholders is like meta, for the placeholders that came before any value.
	placeholders []string
}

// more returns what most cases do not have, so that it can be changed.
func (c *tableCase) more() *caseExtra {
	if c.extra == nil {
		c.extra = &caseExtra{}
	}
	return c.extra
}

// addMeta stores the values that the case does not have yet. It returns their length.
func (c *tableCase) addMeta(record []string, at []int) (stored int) {
	for i, field := range at {
		if c.extra != nil && raw(c.extra.meta, i) != "" {
			continue
		}
		value := clean(raw(record, field))
		if value == "" {
			continue
		}
		values := &c.more().meta
		if IsPlaceholder(value) {
			values = &c.extra.placeholders
		}
		if *values == nil {
			*values = make([]string, len(at))
		}
		if (*values)[i] != "" {
			continue
		}
		(*values)[i] = strings.Clone(value)
		stored += len(value)
	}
	return stored
}

// findCase finds the case of a row whose identifier is written in this way for the first time, or begins it. known reports
// whether an earlier row has the case.
func (s *tableSource) findCase(r record) (n int, known bool, err error) {
	l := s.log
	row, line := r.cells, r.line
	id, err := s.exactKey(row, line)
	if err != nil {
		return 0, false, err
	}
	if n, known = s.byCase[id]; known {
		return n, true, nil
	}
	id = strings.Clone(id) // a part of the record would keep all of it
	if n, known = findAlike(&s.casesAs, s.byCase, id); known {
		l.notes.say("instances whose letters have their accents stored in different ways were read as one")
		return n, true, nil
	}
	if err := l.spend(caseBytes+len(id), line); err != nil {
		return 0, false, err
	}
	full, err := l.caseID(line, s.cols.Case, id)
	if err != nil {
		return 0, false, err
	}
	n = len(s.cases)
	if !l.opts.wanted(n) {
		full = ""
	}
	s.byCase[id] = n
	s.cases = append(s.cases, tableCase{id: full, line: uint32(line)})
	if ids := s.formerIDs(r); ids != nil {
		s.cases[n].more().formerIDs = ids
		err = l.spend(caseBytes, line)
	}
	return n, false, err
}
