package eventlog

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"unicode"

	"github.com/spexio/spex/internal/text/jsonrecords"
)

// usual has the usual names of the columns, without blanks and signs, in groups: a name of an earlier
// group is more certain.
var usual = struct{ cases, activities, times [][]string }{
	cases: [][]string{
		strings.Fields("caseconceptname case caseid casenumber caseno casekey caseidentifier"),
		{"issuekey"},
		compounds("trace instance processinstance workflow ticket incident order request claim application invoice loan permit contract job patient issue "+
			"fall vorgang vorgangs bestell beleg auftrag auftrags antrags rechnungs schaden", "key id no nr num number nummer ref"),
		strings.Fields("trace instance ticket incident order request claim fall vorgang beleg auftrag aktenzeichen caso dossier"),
		strings.Fields("bugid taskid visitid sessionid"),
	},
	activities: [][]string{
		strings.Fields("conceptname activity activityname aktivität tätigkeit actividad activité attività"),
		strings.Fields("event eventname eventtype eventaction action actiontaken actionname task taskname step stepname operation schritt aktion ereignis"),
		strings.Fields("status state newstatus newstate"),
	},
	times: [][]string{
		strings.Fields("timetimestamp timestamp datetime eventtime eventtimestamp zeitstempel"),
		strings.Fields("time date at zeit datum zeitpunkt when occurredat createdat changedat fecha horodatage"),
		strings.Fields("updated updatedat changed modified modifiedat lastmodified lastupdated"),
	},
}

// compounds returns each of the nouns with each of the ends.
func compounds(nouns, ends string) (names []string) {
	for noun := range strings.FieldsSeq(nouns) {
		for end := range strings.FieldsSeq(ends) {
			names = append(names, noun+end)
		}
	}
	return names
}

// identifiers are the usual ends of names of columns with identifiers.
var identifiers = strings.Fields("id no nr number nummer num key ref")

func soundsLikeIdentifier(name string) bool {
	name = plain(name)
	return slices.ContainsFunc(identifiers, func(end string) bool { return strings.HasSuffix(name, end) })
}

// mayBeCase returns the columns whose names sound like identifiers, for a message.
func mayBeCase(header []string, taken []int) (names []string) {
	for i, name := range header {
		if !slices.Contains(taken, i) && soundsLikeIdentifier(name) {
			names = append(names, name)
		}
	}
	return names
}

// repeats reports whether a column has a value several times.
func repeats(rows [][]string, at int) bool {
	seen := make(map[string]bool)
	for _, row := range rows {
		if cell := clean(raw(row, at)); seen[cell] {
			return true
		} else if cell != "" {
			seen[cell] = true
		}
	}
	return false
}

// advice says what may be wrong with a table that lacks a column, or nothing.
func (s *tableSource) advice(role string) string {
	if at := slices.IndexFunc(s.header[:min(len(s.header), maxStateColumns)], s.hasNewValues); role == "activity" && at >= 0 {
		return fmt.Sprintf("if the rows are changes of a state, give --state %q", s.header[at])
	}
	if s.json != nil {
		if s.json.wrapped == "" {
			return ""
		}
		return fmt.Sprintf("if the steps are the list %q, jq takes them out: jq -c '.%s[]'", s.json.wrapped, s.json.wrapped)
	}
	if jsonrecords.HasUnknownPrefix(strings.Join(s.header, ",")) {
		return jsonrecords.HintPrefix
	}
	if len(s.header) == 1 {
		return "if the line has several columns, name the character between them with --delimiter"
	}
	for _, row := range s.sampleEvents() {
		if at := slices.IndexFunc(row, jsonLine.MatchString); at >= 0 {
			return fmt.Sprintf("%q has JSON: if that has the steps, export the log as JSON", raw(s.header, at))
		}
	}
	for _, cell := range s.header {
		if _, can, _ := scanTime(cell); can != 0 {
			return "this line has a time, so the names of the columns may be missing: add a line with them above the first step"
		}
	}
	if times, _ := s.findTimes(s.sampleEvents(), nil); role == "activity" && len(times) > 1 {
		return "if each line is a whole instance, with a column for each activity, write a line for each step instead"
	}
	return ""
}

// plain returns a name in lower case, without blanks and signs.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if unicode.IsLetter(r) || unicode.IsDigit(r) {
			return unicode.ToLower(r)
		}
		return -1
	}, name)
}

// nameWords returns the words of a name in lower case: those of eventTs and of EVENT_TS are event and ts.
func nameWords(name string) []string {
	var b strings.Builder
	before := ' '
	for _, r := range name {
		if unicode.IsUpper(r) && unicode.IsLower(before) {
			b.WriteByte(' ')
		}
		b.WriteRune(unicode.ToLower(r))
		before = r
	}
	return strings.FieldsFunc(b.String(), func(r rune) bool { return !unicode.IsLetter(r) })
}

// isUsual reports whether a cell has the usual name of a column.
func isUsual(cell string) bool {
	if len(cell) > 40 {
		return false
	}
	name := plain(cell)
	return slices.ContainsFunc(slices.Concat(usual.cases, usual.activities, usual.times), func(group []string) bool { return slices.Contains(group, name) })
}

// guess finds the column for a role by its usual names. It returns the only column whose name is in the
// first group that has any. If there are several, it returns -1 and these. In JSON, the end of a path counts too, such as
// order_id in data.order_id; the shortest path wins.
func (s *tableSource) guess(groups [][]string, taken []int) (at int, candidates []string) {
	for _, group := range groups {
		least := math.MaxInt
		for i, name := range s.header {
			depth := s.depthIn(group, name)
			if depth < 0 || depth > least || slices.Contains(taken, i) || slices.Contains(candidates, name) {
				continue
			}
			if depth < least {
				least, candidates = depth, nil
			}
			at, candidates = i, append(candidates, name)
		}
		if len(candidates) > 0 {
			break
		}
	}
	if len(candidates) != 1 {
		return -1, candidates
	}
	return at, nil
}

// depthIn returns how many keys of a path stand before one of the usual names, or -1 if it ends in none.
func (s *tableSource) depthIn(usual []string, path string) int {
	for depth, more := 0, true; more; depth++ {
		if slices.Contains(usual, plain(path)) {
			return depth
		}
		_, path, more = strings.Cut(path, ".")
		more = more && s.json != nil
	}
	return -1
}

// guesser fills in the columns that the caller did not name.
type guesser struct {
	*tableSource
	given Columns
	rows  [][]string
	// taken are the columns that have a role, and found the parts of the note.
	taken []int
	found []string
}

// guessColumns fills in the columns that the caller did not name, if the header does not have the default
// ones. It leaves a default name where the guess is not certain, and sets the columns that it may be.
func (s *tableSource) guessColumns(rows [][]string) {
	o := &s.log.opts
	g := guesser{tableSource: s, given: o.Columns, rows: rows}
	c := g.given
	for _, name := range slices.Concat([]string{c.Case, c.Activity, c.Timestamp, c.State, c.FromState, c.Sequence}, o.MoreCase) {
		if at := column(s.header, name); name != "" && at >= 0 {
			g.taken = append(g.taken, at)
		}
	}
	s.maybe = make(map[string][]string)
	if c.Case == "" && column(s.header, DefaultCase) < 0 {
		g.guessCase()
	}
	if c.State == "" && c.FromState != "" && c.FromState != NoColumn {
		g.take("state", &s.cols.State, s.newStateOf(c.FromState))
	}
	if c.Activity == "" && column(s.header, DefaultActivity) < 0 {
		g.guessActivity()
	}
	state := orDefault(s.cols.State, s.cols.Activity)
	activityIsState := len(o.MoreActivity) == 0 && (soundsLikeState(state) || s.hasNewValues(state))
	if c.FromState == "" && (s.cols.State != "" || activityIsState) {
		if at := s.oldStateOf(state); !slices.Contains(g.taken, at) {
			g.take("old state", &s.cols.FromState, at)
		}
		s.noteUnreadOldStates(state)
	}
	if c.Timestamp == "" && column(s.header, DefaultTimestamp) < 0 {
		g.guessTime()
	}
	for _, name := range []*string{&s.cols.Timestamp, &s.cols.FromState} {
		if *name == NoColumn && column(s.header, NoColumn) < 0 {
			*name = ""
		}
	}
	if len(g.found) > 0 {
		flags := "--case, --activity and --timestamp"
		if s.cols.FromState != "" || s.cols.StatesAlone() {
			flags = "--case, --activity, --state, --from-state and --timestamp"
		}
		s.guessed = "reading " + strings.Join(g.found, ", ") + "; " + flags + " name other columns"
	}
}

// take gives a column a role, unless at is -1.
func (g *guesser) take(what string, name *string, at int) {
	if at >= 0 {
		*name = g.header[at]
		g.taken = append(g.taken, at)
		g.found = append(g.found, fmt.Sprintf("the %s from %q", what, *name))
	}
}

func (g *guesser) guessCase() {
	at, candidates := g.guessOwn(usual.cases, g.taken)
	if at < 0 && len(candidates) == 0 {
		// The number of a row never repeats, and that of a case does.
		if candidates = mayBeCase(g.header, slices.Concat(g.taken, g.wrapperColumns())); len(candidates) == 1 && repeats(g.rows, column(g.header, candidates[0])) {
			at = column(g.header, candidates[0])
		}
	}
	g.maybe["case"] = candidates
	g.take("instance", &g.cols.Case, at)
}

// guessActivity finds the column of the activity. A table without one may have states alone: those of a column that the user
// named, or of one with the old state beside it.
func (g *guesser) guessActivity() {
	groups := usual.activities
	if g.cols.State != "" && (g.given.FromState != "" || g.oldStateOf(g.cols.State) >= 0) {
		groups = groups[:len(groups)-1] // a third column of states has no activities
	}
	at, candidates := g.guessOwn(groups, g.taken)
	none := at < 0 && len(candidates) == 0
	if g.cols.State == "" {
		// A pair does not take the place of a column that has a usual name of the activity.
		pairs := slices.DeleteFunc(namesOfStates(g.header), func(name string) bool {
			return !none && name != raw(g.header, at) && !slices.Contains(candidates, name) || g.oldStateOf(name) < 0
		})
		if len(pairs) == 1 && !slices.ContainsFunc(candidates, func(name string) bool { return !soundsLikeState(name) }) {
			g.take("state", &g.cols.State, column(g.header, pairs[0]))
			at, none = -1, true
		}
	}
	if none && g.cols.State != "" {
		g.cols.Activity = g.cols.State
		g.found = append(g.found, "no activities")
	}
	g.maybe["activity"] = candidates
	g.take("activity", &g.cols.Activity, at)
}

func (g *guesser) guessTime() {
	// A second line of the header, or a total, has neither a case nor an activity.
	events := slices.DeleteFunc(slices.Clone(g.rows), func(row []string) bool {
		return len(g.taken) > 1 && !slices.ContainsFunc(g.taken, func(at int) bool { return clean(raw(row, at)) != "" })
	})
	at, clock, candidates := g.guessOwnTimes(events, g.taken)
	g.maybe["timestamp"] = candidates
	g.take("time", &g.cols.Timestamp, at)
	g.take("time of day", &g.clockName, clock)
	if at < 0 && len(candidates) == 0 {
		g.cols.Timestamp = ""
		if g.cols.Sequence == "" {
			g.found = append(g.found, "no times, so the steps keep the order of the file")
		}
	}
}
