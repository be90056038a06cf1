package guess

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/text/wording"
)

// maxStates is the most values that a status column is believed to have. noState stands for null and for the empty text.
const maxStates, noState = 60, mapping.NoState

var (
	statusWords  = vocabularyOf("status state")
	addressWords = vocabularyOf("city zip zipcode postcode postal street")
	// doneWords name the states in which a payment or a parcel has taken place. halfDoneWords do if a table has no such state.
	doneWords     = vocabularyOf("settled paid succeeded success successful captured completed complete done finished processed shipped delivered sent fulfilled refunded")
	halfDoneWords = vocabularyOf("approved confirmed accepted authorized authorised issued posted received")
)

// A Status is a column with the state of a row.
type Status struct {
	Column string
	// Lookup is the table whose rows name the values, or nil.
	Lookup *schema.Table
	// Others has the columns that also look like a status.
	Others []string

	// target and label are the columns of Lookup, and names has the labels by the targets.
	target, label string
	names         map[string]string
	// mayLack is set if rows are expected to have no value, and mayBeEmpty if some have the empty text.
	mayLack, mayBeEmpty bool
	score               int
	candidates          []*Status
}

// status returns the likeliest status column, or nil.
func (p *Plan) status(t *schema.Table) *Status {
	chosen, isChosen := p.chosen[flagStatus][t]
	var all []*Status
	for _, c := range t.Columns {
		s := &Status{Column: c.Name, score: statusScore(t, c)}
		for _, k := range p.keys[t] {
			if to := p.table(k.To); to != nil && len(k.Columns) == 1 && k.Columns[0] == c.Name && labelOf(to, k.Targets[0]) != "" {
				s.Lookup, s.target, s.label = to, k.Targets[0], labelOf(to, k.Targets[0])
			}
		}
		if isChosen && c.Name == chosen || !isChosen && s.score > 0 && (c.Kind != schema.UUID || s.Lookup != nil) {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortStableFunc(all, func(a, b *Status) int { return b.score - a.score })
	all[0].candidates = all
	return all[0]
}

// statusScore is 0 for a column that is no status.
func statusScore(t *schema.Table, c schema.Column) int {
	if c.Generated || !slices.Contains([]schema.Kind{schema.Text, schema.Integer, schema.UUID}, c.Kind) || slices.Equal(t.Key, []string{c.Name}) {
		return 0
	}
	rest := besides(c.Name, vocabularyOf("id code cd current aasm workflow fsm"))
	if len(rest) == 0 {
		return 0
	}
	last, qualifiers := rest[len(rest)-1], rest[:len(rest)-1]
	if last == "state" && slices.ContainsFunc(t.Columns, func(o schema.Column) bool {
		return addressWords.in(o.Name) && slices.Equal(besides(o.Name, addressWords, vocabulary{"code"}), qualifiers)
	}) {
		return 0
	}
	score := 0
	switch {
	case statusWords.has(last):
		score = 100
	case vocabularyOf("stage phase lifecycle").has(last):
		score = 50
	case len(qualifiers) == 0 && len(words(t.Name)) > 0 && (last == plain(t.Name)+"status" || last == plain(t.Name)+"state"):
		score = 100
	default:
		return 0
	}
	if len(qualifiers) > 0 {
		score -= 5
	}
	if slices.ContainsFunc(qualifiers, func(w string) bool { return !slices.Contains(words(t.Name), w) }) {
		score -= 30
	}
	return score
}

// labelOf returns the column that names the rows of a lookup table, unless its key does.
func labelOf(t *schema.Table, key string) string {
	if c := t.Column(key); c.Kind == schema.Text && plain(key) != "id" {
		return ""
	}
	for _, word := range vocabularyOf("code slug key name label title status state value") {
		for _, c := range t.Columns {
			if c.Kind == schema.Text && c.Name != key && (vocabulary{word}).ends(c.Name) {
				return c.Name
			}
		}
	}
	return ""
}

func noStatus(t *schema.Table) error {
	could := columnNames(t, func(c schema.Column) bool {
		return (c.Kind == schema.Text || c.Kind == schema.Bool || c.Kind == schema.Integer && !(vocabulary{"id"}).ends(c.Name)) && !slices.Contains(t.Key, c.Name)
	})
	if len(could) == 0 {
		return fmt.Errorf("%s has no status column: name a table whose rows go through states, such as orders or jobs", t)
	}
	return fmt.Errorf("%s has no column that looks like a status: if one of %s is one, name it with %s; otherwise name a table whose rows go through states, such as orders or jobs",
		t, wording.List(could[:min(len(could), 12)], "or"), flagStatus)
}

// refineStatus prefers a column whose values differ, and reads the names of its values.
func (p *Plan) refineStatus(n *Node) error {
	rows, all := p.sample.Rows[n.Table], n.Status.candidates
	distinct := func(s *Status) int {
		values := map[string]bool{}
		for _, row := range rows {
			values[row[s.Column]] = true
		}
		return len(values)
	}
	worth := func(s *Status) int {
		switch count := distinct(s); {
		case count > maxStates:
			return 0
		case count == 1 && len(rows) >= 20:
			return s.score - 40
		}
		return s.score
	}
	s := slices.MaxFunc(all, func(a, b *Status) int { return worth(a) - worth(b) })
	if _, chosen := p.chosen[flagStatus][n.Table]; !chosen && distinct(s) > maxStates {
		return fmt.Errorf("the column %s of %s has more than %d values, so it is hardly a status: write %s %[2]s=COLUMN, or %[4]s %[2]s=%[5]s", s.Column, n.Table.Name, maxStates, flagStatus, None)
	}
	n.Status, s.candidates, s.names = s, all, map[string]string{}
	for _, other := range all {
		if other != s {
			s.Others = append(s.Others, other.Column)
		}
	}
	c := n.Table.Column(s.Column)
	s.mayLack = !c.NotNull && c.Default == ""
	for _, row := range rows {
		value, ok := row[s.Column]
		s.mayLack, s.mayBeEmpty = s.mayLack || !ok, s.mayBeEmpty || ok && value == ""
	}
	if named := p.sample.Rows[s.Lookup]; len(named) <= maxStates {
		for _, row := range named {
			if row[s.label] != "" {
				s.names[row[s.target]] = row[s.label]
			}
		}
	}
	return nil
}

// stateOf returns the state for a value of the column.
func (s *Status) stateOf(value string) string { return cmp.Or(s.names[value], value, noState) }

var constant = regexp.MustCompile(`^(?:'([^']*)'(?:::.*)?|(\d+))$`)

// Default returns the state that the database gives a new row, or "".
func (n *Node) Default() string {
	if m := constant.FindStringSubmatch(n.Table.Column(n.Status.Column).Default); m != nil {
		return n.Status.stateOf(m[1] + m[2])
	}
	return ""
}

// states counts the rows of the sample in each state that is known.
func (p *Plan) states(n *Node) map[string]int {
	states := map[string]int{}
	for _, state := range slices.AppendSeq(slices.Clone(n.Table.Column(n.Status.Column).Labels), maps.Values(n.Status.names)) {
		states[state] = 0
	}
	for _, row := range p.sample.Rows[n.Table] {
		states[n.Status.stateOf(row[n.Status.Column])]++
	}
	return states
}

// means reports whether a state is one of some words, as "PartiallyShipped" and "payment_settled" are, and "not_paid" is not.
func means(state string, v vocabulary) bool {
	rest := besides(state, vocabularyOf("partially partial partly fully payment order status state"))
	return len(rest) == 1 && v.has(rest[0])
}

// counts returns the states in which a child has taken place.
func (p *Plan) counts(n *Node) []string {
	if chosen, ok := p.chosen[flagCounts][n.Table]; ok {
		return strings.Split(chosen, ",")
	}
	states := p.states(n)
	known := slices.Sorted(maps.Keys(states))
	for _, v := range []vocabulary{doneWords, halfDoneWords} {
		if done := slices.DeleteFunc(slices.Clone(known), func(state string) bool { return !means(state, v) }); len(done) > 0 {
			return done
		}
	}
	if len(p.sample.Rows[n.Table]) == 0 {
		return nil
	}
	// Most rows end well. A few rows with words may all be under way.
	commonest := slices.MaxFunc(known, func(a, b string) int { return states[a] - states[b] })
	if _, err := strconv.Atoi(commonest); err != nil && len(p.sample.Rows[n.Table]) < 20 {
		return nil
	}
	return []string{commonest}
}
