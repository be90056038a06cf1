package mine

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/spexio/spex/internal/verdict/rules"
)

// isSimple reports whether a rule only asks that fields are present, have a sign, or repeat the metadata. In a wide log, such rules
// would take most of the judge's time.
func isSimple(c *candidate) bool {
	return !slices.ContainsFunc(c.conditions(), func(part *candidate) bool { return part.form != presenceForm && part.form != unchangedForm })
}

// screen tells the instances that obviously keep all simple rules from those that the judge must hear. It is not for concurrent use.
type screen struct {
	byAction map[string]*demands
	// valid has the last value of each field that was found to be of its type.
	valid map[*field]string
}

// demands are what simple rules ask of the steps with one action.
type demands struct {
	// rules has bit n set for rule n, and conditions are sorted by the name of their field.
	rules      uint64
	conditions []*candidate
}

func newScreen(list []*candidate) *screen {
	s := &screen{byAction: map[string]*demands{}, valid: map[*field]string{}}
	for i, c := range list {
		if !isSimple(c) {
			continue
		}
		for _, action := range c.Actions {
			d := cmp.Or(s.byAction[action], &demands{})
			d.rules |= 1 << i
			d.conditions = append(d.conditions, c.conditions()...)
			slices.SortFunc(d.conditions, func(a, b *candidate) int { return cmp.Compare(a.about, b.about) })
			s.byAction[action] = d
		}
	}
	return s
}

// passes reports whether an instance obviously keeps all simple rules, and returns the rules that it has a step for.
func (s *screen) passes(in *Instance) (supported uint64, ok bool) {
	if in.Past != nil {
		return 0, false
	}
	for i, st := range in.Steps {
		if st.Action == "" {
			return 0, false
		}
		d := s.byAction[st.Action]
		if d == nil {
			continue
		}
		open := d.conditions
		for name, text := range in.Data(i).All() {
			for len(open) > 0 && open[0].about == name && s.meets(open[0], text, in.Meta) {
				open = open[1:]
			}
		}
		if len(open) > 0 {
			return 0, false
		}
		supported |= d.rules
	}
	return supported, true
}

// meets reports whether the value of a field obviously meets a condition.
func (s *screen) meets(c *candidate, text string, meta map[string]string) bool {
	f := c.fields[0]
	if text == "" || text != s.valid[f] && !rules.Valid(f.kind, text) {
		return false
	}
	s.valid[f] = text
	if c.form == unchangedForm {
		return text == meta[f.name]
	}
	if c.sign == nil {
		return true
	}
	n, err := strconv.ParseFloat(text, 64)
	return err == nil && c.sign(n)
}
