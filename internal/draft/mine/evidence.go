package mine

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

// evidence is what some instances say about a candidate.
type evidence struct {
	support, broken, unchecked int
	watched, brokenInWatch     int
	exceptions                 []Exception
	// waits are those of a deadline or a timeout, in seconds.
	waits []float64
}

// settle sets the counts of a candidate to the sum of some evidence.
func (c *candidate) settle(parts []*evidence) {
	var sum evidence
	for _, e := range parts {
		sum.support += e.support
		sum.broken += e.broken
		sum.unchecked += e.unchecked
		sum.watched += e.watched
		sum.brokenInWatch += e.brokenInWatch
		sum.exceptions = append(sum.exceptions, e.exceptions...)
		sum.waits = append(sum.waits, e.waits...)
	}
	if h := c.hint; h != nil && h.Counted {
		sum.support, sum.waits = h.Support, nil
		sum.broken += h.Broken
		for _, e := range h.Exceptions {
			if !e.Existing {
				sum.brokenInWatch++
			}
		}
		sum.exceptions = slices.Concat(h.Exceptions, sum.exceptions)
	}
	c.watched, c.brokenInWatch = sum.watched, sum.brokenInWatch
	c.Support, c.Broken, c.Unchecked = sum.support, sum.broken, sum.unchecked
	c.Exceptions = sum.exceptions[:min(len(sum.exceptions), MaxExceptions)]
	if n := len(sum.waits); n > 0 {
		slices.Sort(sum.waits)
		c.Waits = &Waits{Median: durationOf((sum.waits[(n-1)/2] + sum.waits[n/2]) / 2), Longest: durationOf(sum.waits[n-1])}
	}
}

// hearing gathers evidence for as many candidates as one specification can have. It is not for concurrent use.
type hearing struct {
	judge   *logcheck.Judge
	initial string
	endings map[arrival]bool
	// list has the rules in the order of the specification, and then the timeouts. evidence has an element for each.
	list     []*candidate
	evidence []*evidence
	// passed has the last count of the judge for each rule.
	passed []uint64
	// ofBeginnings is set if a rule is about the beginning of an instance.
	ofBeginnings bool
	// read has the fields whose values must be rewritten for the rules, with readers of its own.
	read fields
	// screen is nil if the judge must hear all instances.
	screen *screen
}

// newHearing returns a hearing for the rules and then the timeouts of one specification.
func (k *checker) newHearing(list []*candidate) (*hearing, error) {
	def, err := compile.Specification(k.with(list...).Proto())
	if err != nil {
		return nil, err
	}
	judge, err := logcheck.NewPlanJudge(def)
	if err != nil {
		return nil, err
	}
	h := &hearing{judge: judge, initial: k.initial, endings: k.endings, list: list, passed: make([]uint64, len(def.Rules)), read: fields{}}
	for _, c := range list {
		h.evidence = append(h.evidence, &evidence{})
		h.ofBeginnings = h.ofBeginnings || slices.Contains(c.Actions, spec.Initialisation)
	}
	values := eventlog.NewValues(k.seen.Notation)
	for _, declared := range def.Data {
		if f := *k.fields[declared.Name]; f.reader != nil {
			f.decide(values, f.kind)
			h.read[f.name] = &f
		}
	}
	h.screen = newScreen(def, h.read)
	return h, nil
}

// verdict is what the judge says about a plan. Bit n of passed is set if a step fulfilled rule n.
type verdict struct {
	findings []logcheck.Finding
	passed   uint64
}

func (h *hearing) play(p *logcheck.Plan, until time.Time) verdict {
	v := verdict{findings: h.judge.CheckPlan(p, until)}
	for i, before := range h.passed {
		h.passed[i] = h.judge.Passed(i)
		if h.passed[i] > before {
			v.passed |= 1 << i
		}
	}
	return v
}

// verdicts returns what the judge says about the steps of an instance. Of existing rows, Spex checks only the rules that read totals.
// For the other rules, the rows of the children and the instance's own row are played as if they came now.
func (h *hearing) verdicts(seen *Instance) (live, children, own verdict) {
	if h.screen != nil {
		if passed, ok := h.screen.passes(seen); ok {
			return verdict{passed: passed}, children, own
		}
	}
	in := h.read.rewritten(*seen)
	live = h.play(&in.Plan, in.Until)
	if len(in.Past.GetSteps()) > 0 {
		children = h.play(rowsAsSteps(&in.Plan), time.Time{})
	}
	if in.Start.Adopted && h.ofBeginnings {
		own = h.play(&logcheck.Plan{Case: eventlog.Case{ID: in.ID, Meta: in.Meta}, Start: logcheck.Start{State: in.Start.State}, After: 1}, time.Time{})
	}
	return live, children, own
}

// hear adds the evidence of an instance, and returns its findings.
func (h *hearing) hear(in *Instance) []logcheck.Finding {
	live, children, own := h.verdicts(in)
	for i, c := range h.list {
		if c.hint != nil && c.hint.hasCounted(in) {
			continue
		}
		e := h.evidence[i]
		exception, unchecked := c.exception(&in.Plan, live.findings)
		held := live.passed&(1<<i) != 0
		addRows := func(v verdict) {
			held = held || v.passed&(1<<i) != 0
			if found, _ := c.exception(&in.Plan, v.findings); found != nil && exception == nil {
				found.Existing = true
				exception = found
			}
		}
		since := absent
		switch {
		case c.State != "":
			before := len(e.waits)
			e.waits, since = c.appendStays(e.waits, &in.Plan, cmp.Or(in.Start.State, h.initial))
			held = len(e.waits) > before
		case c.Require == "":
			if held || exception != nil || c.mayOpen(&in.Plan, h.read) {
				e.waits, since = c.appendWaits(e.waits, &in.Plan, h.read)
			}
		case c.after != "":
			held = held && c.comesAfter(&in.Plan, h.read)
		case c.totals:
			held = held || c.isCheckedInPast(&in.Plan)
		default:
			addRows(own)
			if !c.readsState { // nobody knows in which state a child row was written
				addRows(children)
			}
		}
		if exception == nil && !unchecked {
			exception = h.givenUp(c, in, since)
		}
		switch {
		case exception != nil:
			e.broken++
			if e.broken <= MaxExceptions {
				e.exceptions = append(e.exceptions, *exception)
			}
			if !exception.Existing {
				e.watched++
				e.brokenInWatch++
			}
		case unchecked:
			e.unchecked++
		case held:
			e.support++
			if !in.Bare() {
				e.watched++
			}
		}
	}
	return live.findings
}

func rowsAsSteps(p *logcheck.Plan) *logcheck.Plan {
	rows := &logcheck.Plan{Case: eventlog.Case{ID: p.ID, Meta: p.Meta}, Start: logcheck.Start{State: p.Start.State, Adopted: true}, After: 1}
	for i, row := range p.Past.Steps {
		rows.Events = append(rows.Events, eventlog.Event{Data: rules.Data(row.Data)})
		rows.Steps = append(rows.Steps, logcheck.Step{Action: row.Action, To: p.Start.State, Event: i})
	}
	return rows
}

// exception returns the first finding against a candidate, or nil and whether it was unchecked.
func (c *candidate) exception(p *logcheck.Plan, findings []logcheck.Finding) (e *Exception, unchecked bool) {
	for i := range findings {
		switch f := &findings[i]; {
		case c.form == timeoutForm && (f.Kind != logcheck.Timeout || f.Step.To != c.State), c.form != timeoutForm && f.Rule != c.Name:
		case f.Kind == logcheck.Unchecked:
			unchecked = true
		default:
			e = new(exceptionOf(f))
			e.Existing = e.Existing || c.hint != nil && p.WasFoundWaiting(f)
			return e, false
		}
	}
	return nil, unchecked
}

func exceptionOf(f *logcheck.Finding) Exception {
	return Exception{ID: f.Case, Line: f.Line, Existing: f.Existing, Reason: f.Reason}
}

// comesAfter reports whether a step that the rule checks comes after the action whose last step it reads, with the same key.
func (c *candidate) comesAfter(p *logcheck.Plan, read fields) bool {
	ready := map[string]bool{}
	for i, st := range p.Steps {
		action := cmp.Or(st.Action, st.To)
		if slices.Contains(c.Actions, action) && ready[c.keyAt(p, i, read)] {
			return true
		}
		if action == c.after {
			ready[c.keyAt(p, i, read)] = true
		}
	}
	return false
}

// isCheckedInPast reports whether a past has a row that the rule is about, and the rule needs no order.
func (c *candidate) isCheckedInPast(p *logcheck.Plan) bool {
	for _, row := range p.Past.GetSteps() {
		if slices.Contains(c.Actions, row.Action) {
			return c.form != balanceForm && c.form != earlierForm
		}
	}
	return false
}

// appendStays appends how long an instance was in the state of a timeout, each time that it left. It begins in state.
// If it is still there, since is when it came, and else absent.
func (c *candidate) appendStays(waits []float64, p *logcheck.Plan, state string) (_ []float64, since float64) {
	entered := p.Start.Time
	for i, st := range p.Steps {
		if st.To == state {
			continue
		}
		at := p.EventOf(i).Time
		if state == c.State && (i > 0 || !at.Equal(entered)) { // else only this step shows that the instance exists
			waits = appendWait(waits, seconds(entered), seconds(at))
		}
		state = st.To
		entered = at
	}
	if state != c.State {
		return waits, absent
	}
	return waits, seconds(entered)
}

// mayOpen reports whether the metadata of an instance meets the condition of a mined deadline.
func (c *candidate) mayOpen(p *logcheck.Plan, read fields) bool {
	if c.opens == nil || c.opens.field == nil {
		return c.hint == nil
	}
	f := c.opens.field
	text := read.read(f.name, p.Meta[f.name])
	if f.kind == boolType {
		text = strings.ToLower(text)
	}
	return text == c.opens.value
}

// appendWaits appends how long an instance waited for the steps that a deadline expects, and that came. since is when the oldest open
// wait began, and absent if there is none.
func (c *candidate) appendWaits(waits []float64, p *logcheck.Plan, read fields) (_ []float64, since float64) {
	open := map[string]float64{}
	if slices.Contains(c.Actions, spec.Initialisation) {
		open[""] = seconds(p.Start.Time)
	}
	for i, st := range p.Steps {
		action := cmp.Or(st.Action, st.To)
		opens := slices.Contains(c.Actions, action) && (c.opens == nil || c.opens.field != nil || c.opens.value == st.To)
		closes := slices.Contains(c.Expect, action)
		if !opens && !closes {
			continue
		}
		key := c.keyAt(p, i, read)
		at := seconds(p.EventOf(i).Time)
		if from, is := open[key]; is && closes {
			waits = appendWait(waits, from, at)
			delete(open, key)
		}
		if _, is := open[key]; opens && !is {
			if c.due != nil {
				at = secondsIn(read.valueAt(p, i, c.due.name))
			}
			open[key] = at
		}
	}
	since = absent
	for _, from := range open {
		since = min(since, from)
	}
	return waits, since
}

// appendWait appends a wait whose ends are known. A step before its due time has not waited.
func appendWait(waits []float64, from, until float64) []float64 {
	if math.IsNaN(until-from) || from == absent {
		return waits
	}
	return append(waits, max(0, until-from))
}

// keyAt joins the values that the i-th step has for the fields of Per.
func (c *candidate) keyAt(p *logcheck.Plan, i int, read fields) string {
	key := ""
	for _, name := range c.Per {
		key += read.valueAt(p, i, name) + "\x00"
	}
	return key
}

// valueAt returns a field of the i-th step, or else of the metadata, as rules will get it.
func (all fields) valueAt(p *logcheck.Plan, i int, field string) string {
	value := ""
	for name, text := range p.Data(i).All() {
		if name == field {
			value = all.read(field, text)
			break
		}
	}
	if value == "" {
		return all.read(field, p.Meta[field])
	}
	return value
}
