package mine

import (
	"cmp"
	"slices"
	"time"

	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A screen leaves instances with more than screenSteps steps, or with a value of more than screenBytes, to the judge.
const screenSteps, screenBytes = 1000, 64

// screen tells the instances in which the judge would find nothing from those that the judge must hear. The screen reads each value
// once, keeps no history and explains nothing, so it is several times as fast. It knows only the plain case: an instance that is
// seen from its beginning, in the order of time, with plainly written values. It is not for concurrent use.
type screen struct {
	initial string
	// ways has the transitions, and the beginning as one from "".
	ways    map[spec.Transition]way
	actions map[string]*screenedAction
	// columns are sorted by name.
	columns []*column
	// texts gives each text its number. The first fixedTexts are those of the specification, and the rest those of the instance.
	texts      []string
	fixedTexts int
	needsTimes bool
	// room is what the rules without a key leave of spec.MaxTotalsBytes.
	room int

	// steps has the beginning and the steps of the instance, and open its deadlines so far.
	steps []screenedStep
	open  []openDeadline
}

// way is what a transition means to a screen. timeout is that of the state after it, and 0 without one.
type way struct {
	action  *screenedAction
	state   exact
	timeout time.Duration
}

type screenedStep struct {
	way
	time exact
}

// screenedAction has the rules that check the steps with an action, and those that expect them.
type screenedAction struct {
	triggers, closes []*screenedRule
	// keys has the columns that a step needs as keys, and keyedBytes bounds what it adds to the totals and deadlines with keys.
	keys       key
	keyedBytes int
}

type screenedRule struct {
	bit        uint64
	per        key
	isDeadline bool
	// value is that of require or within.
	when, value formula
}

type openDeadline struct {
	rule *screenedRule
	step int
	due  exact
}

// column has the values of a field in the instance of a screen.
type column struct {
	// field has no reader if rules get the values as they are.
	*field
	readsMeta bool
	meta      exact
	values    []exact
	// text is the last text that was parsed, and value the result.
	text  string
	value exact
}

// key has the columns of per.
type key []*column

func (c *column) keyAt(step int) exact {
	if c.values[step] == lacking {
		return c.meta
	}
	return c.values[step]
}

func (k key) same(step, other int) bool {
	return !slices.ContainsFunc(k, func(c *column) bool { return c.keyAt(step) != c.keyAt(other) })
}

// newScreen returns the screen for a compiled specification, or nil if that has something which a screen does not know. read has the
// fields whose values must be rewritten.
func newScreen(def *typesv1.Specification, read fields) *screen {
	if len(def.GetParts()) > 0 || def.GetTransitionTimeout() != nil {
		return nil
	}
	s := &screen{
		initial: def.GetInitialState(), ways: map[spec.Transition]way{}, actions: map[string]*screenedAction{},
		needsTimes: logcheck.HasDeadlines(def), room: spec.MaxTotalsBytes,
	}
	for _, f := range def.GetData() {
		s.columns = append(s.columns, &column{field: cmp.Or(read[f.Name], &field{name: f.Name, kind: f.Type})})
	}
	slices.SortFunc(s.columns, func(a, b *column) int { return cmp.Compare(a.name, b.name) })
	for i, r := range def.GetRules() {
		if !s.addRule(r, 1<<i) {
			return nil
		}
	}
	timeouts := map[string]time.Duration{}
	for _, t := range def.GetTimeouts() {
		timeouts[t.GetState()] = t.GetTimeout().AsDuration()
	}
	for _, t := range append([]*typesv1.Transition{{Action: spec.Initialisation, To: s.initial}}, def.GetTransitions()...) {
		s.ways[spec.Transition{From: t.From, Action: t.Action, To: t.To}] = way{s.action(t.Action), s.number(t.To), timeouts[t.To]}
	}
	s.fixedTexts = len(s.texts)
	return s
}

// addRule reports whether the screen can check a rule.
func (s *screen) addRule(m *typesv1.Rule, bit uint64) bool {
	// valueBytes bounds a total or a part of a key as the judge stores it. So the keys that fit are fewer than spec.MaxKeys.
	const valueBytes = screenBytes + 32
	r := &screenedRule{bit: bit, isDeadline: len(m.Expect) > 0}
	for _, name := range m.Per {
		c := s.column(name)
		c.readsMeta = true
		r.per = append(r.per, c)
	}
	concerned := slices.Concat(m.Actions, m.Expect)
	size := valueBytes * len(m.Per)
	for _, in := range m.Program {
		if in.Action != "" {
			concerned = append(concerned, in.Action)
			size += valueBytes + len(in.Action) + len(in.Field)
		}
	}
	if r.per == nil {
		s.room -= size
	}
	slices.Sort(concerned)
	for _, name := range slices.Compact(concerned) {
		a := s.action(name)
		if slices.Contains(m.Actions, name) {
			a.triggers = append(a.triggers, r)
		}
		if slices.Contains(m.Expect, name) {
			a.closes = append(a.closes, r)
		}
		if r.per != nil {
			a.keys = append(a.keys, r.per...)
			a.keyedBytes += size
		}
	}
	return len(m.ForEvery) == 0 && s.translate(r, m.Program)
}

func (s *screen) action(name string) *screenedAction {
	if s.actions[name] == nil {
		s.actions[name] = &screenedAction{}
	}
	return s.actions[name]
}

// column returns the column of a declared field.
func (s *screen) column(name string) *column {
	return s.columns[slices.IndexFunc(s.columns, func(c *column) bool { return c.name == name })]
}

// number returns the number of a text.
func (s *screen) number(text string) exact {
	n := slices.Index(s.texts, text)
	if n < 0 {
		n = len(s.texts)
		s.texts = append(s.texts, text)
	}
	return exact{whole: int64(n)}
}

func (s *screen) parse(kind typesv1.DataType, text string) (v exact, ok bool) {
	if kind == textType {
		return s.number(text), true
	}
	return parseExact(kind, text)
}

// passes reports whether the judge would find nothing in an instance. If so, bit n of passed is set if a step has fulfilled rule n,
// or has met its deadline.
func (s *screen) passes(in *Instance) (passed uint64, ok bool) {
	if !s.load(in) || !s.keepsTimeouts(in.Until) {
		return 0, false
	}
	s.open = s.open[:0]
	room := s.room
	for i, st := range s.steps {
		room -= st.action.keyedBytes
		lacksKey := slices.ContainsFunc(st.action.keys, func(c *column) bool { return c.keyAt(i) == lacking })
		if room < 0 || lacksKey || s.isOverdue(st.time) {
			return 0, false
		}
		for _, r := range st.action.closes {
			if n := s.deadlineOf(r, i); n >= 0 {
				s.open = slices.Delete(s.open, n, n+1)
				passed |= r.bit
			}
		}
		for _, r := range st.action.triggers {
			selected := r.when(i)
			if selected == no {
				continue
			}
			switch v := r.value(i); {
			case selected == lacking || v == lacking:
				return 0, false
			case !r.isDeadline && v == no:
				return 0, false
			case !r.isDeadline:
				passed |= r.bit
			case s.deadlineOf(r, i) < 0:
				s.open = append(s.open, openDeadline{r, i, st.time.plus(v)})
			}
		}
	}
	return passed, !s.isOverdue(s.end(in.Until))
}

// deadlineOf returns the place of the open deadline with a rule and the key of a step, or -1.
func (s *screen) deadlineOf(r *screenedRule, step int) int {
	return slices.IndexFunc(s.open, func(d openDeadline) bool { return d.rule == r && r.per.same(d.step, step) })
}

func (s *screen) isOverdue(now exact) bool {
	return slices.ContainsFunc(s.open, func(d openDeadline) bool { return d.due.less(now) })
}

// end returns the latest time that is known to have come.
func (s *screen) end(until time.Time) exact {
	last := s.steps[len(s.steps)-1].time
	if last.less(exactTime(until)) {
		return exactTime(until)
	}
	return last
}

func (s *screen) keepsTimeouts(until time.Time) bool {
	entered := s.steps[0]
	stayedTooLong := func(now exact) bool {
		return entered.timeout > 0 && entered.time.plus(exactDuration(entered.timeout)).less(now)
	}
	for _, st := range s.steps {
		if st.state == entered.state {
			continue
		}
		if stayedTooLong(st.time) {
			return false
		}
		entered = st
	}
	return !stayedTooLong(s.end(until))
}

// load reads an instance, and reports whether it is a plain one whose steps the transitions allow.
func (s *screen) load(in *Instance) bool {
	isNew := !in.Start.Adopted && in.Start.By == nil && in.Past == nil
	if !isNew || len(in.Steps) > screenSteps {
		return false
	}
	s.steps, s.texts = s.steps[:0], s.texts[:s.fixedTexts]
	for _, c := range s.columns {
		c.values, c.meta = c.values[:0], lacking
		if !c.readsMeta {
			continue
		}
		if text, has := in.Meta[c.name]; has && !s.read(c, text, &c.meta) {
			return false
		}
	}
	state := cmp.Or(in.Start.State, s.initial)
	if !s.addStep(spec.Transition{Action: spec.Initialisation, To: state}, in.Start.Time, "") {
		return false
	}
	for i, st := range in.Steps {
		if !s.addStep(spec.Transition{From: state, Action: st.Action, To: st.To}, in.EventOf(i).Time, in.Data(i)) {
			return false
		}
		state = st.To
	}
	return true
}

// The judge takes 1970-01-01 for no time, and refuses times from 2262 on.
var plainFrom, plainUntil = time.Unix(0, 0), time.Date(2262, 1, 1, 0, 0, 0, 0, time.UTC)

// addStep reports whether a step is plain and allowed.
func (s *screen) addStep(t spec.Transition, at time.Time, data rules.Data) bool {
	w, allowed := s.ways[t]
	step := len(s.steps)
	s.steps = append(s.steps, screenedStep{w, exactTime(at)})
	hasPlainTime := at.After(plainFrom) && at.Before(plainUntil)
	needsNoTime := at.IsZero() && !s.needsTimes
	goesBack := step > 0 && s.steps[step].time.less(s.steps[step-1].time)
	timeFits := (hasPlainTime || needsNoTime) && !goesBack
	if !allowed || !timeFits {
		return false
	}
	for _, c := range s.columns {
		c.values = append(c.values, lacking)
	}
	rest := s.columns
	for name, text := range data.All() {
		n := slices.IndexFunc(rest, func(c *column) bool { return c.name == name })
		if n < 0 {
			continue
		}
		if !s.read(rest[n], text, &rest[n].values[step]) {
			return false
		}
		rest = rest[n+1:]
	}
	return true
}

// read sets a value of a column, unless the text stands for a missing one. It reports whether the text is plain.
func (s *screen) read(c *column, text string, to *exact) (ok bool) {
	if text == "" || len(text) > screenBytes {
		return false
	}
	if text == c.text {
		*to = c.value
		return true
	}
	rewritten := c.read(text)
	if rewritten == "" {
		return true
	}
	*to, ok = s.parse(c.kind, rewritten)
	if ok && c.kind != textType { // the number of a text does not outlast the instance
		c.text, c.value = text, *to
	}
	return ok
}
