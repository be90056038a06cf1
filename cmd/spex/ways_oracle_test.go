package main

// The oracle of TestEveryWayInFindsTheSame. It is written from docs/rules.md, docs/verdicts.md,
// docs/specifications.md and docs/logs.md, and uses nothing of Spex.
// If the two disagree, the manual decides.

import (
	"slices"
)

// Times are whole hours, and amounts are tenths.
const (
	absent  = -1 << 30 // a field that a record lacks
	forever = 1 << 30  // the timeout "none"
)

const (
	firstState = "s0"
	// creation is the action of a record that says only that its case begins.
	creation = "__initialisation__"
	// remark is the action that keeps the state: its edges are written with "in".
	remark = "e"
)

type edge struct{ from, action, to string }

// naiveSpec is a specification with "model: specification".
type naiveSpec struct {
	name       string
	edges      []edge
	conditions []naiveCondition
	deadlines  []naiveDeadline
	stay       map[string]int // timeouts
	pause      int            // transition_timeout, or forever
	recalls    []naiveRecall
	// meetsAll is set if the cases of its seed must have each form of a recall with each result, as those of the gate do.
	meetsAll bool
}

// operand is data.n, sum.A.n, count.A, last.A.n, the hours since the last A, or a constant.
type operand struct {
	kind, action string
	constant     int
}

// naiveCondition requires that the sum of left is at most that of right.
type naiveCondition struct {
	name        string
	actions     []string
	left, right []operand
	// unlessFirst, if set, is an action: the rule holds until there was such a step.
	unlessFirst string
	perKey      bool
	// exempt, if set, is a state in which the rule does not apply.
	exempt string
}

type naiveDeadline struct {
	name            string
	actions, expect []string
	within          int // absent: until the time in the field due
	perKey          bool
	exempt          string // as in naiveCondition
}

// record is a row of a log. What the log does not have is empty.
type record struct {
	id                 string
	hour               int
	old, action, state string
	n, due             int
	key                string
}

// finding is something wrong in one case, at the hour of the step that is wrong or that opened the deadline.
type finding struct {
	kind, rule string
	hour       int
}

// verdict is what is found in a case.
type verdict struct {
	findings  []finding
	unchecked []string // rules
	adopted   bool
	// adoptedIn is the state of the adoption. Only Spex sets it.
	adoptedIn string
	// doubtful has the rules that name an action which a step may or may not have had. Only the oracle sets it.
	doubtful []string
	// unproven has the deadlines that a missed step may have met in time. If the timers were first, their findings are withdrawn.
	unproven []finding
	// possible has the rules that a missing step or another order leaves open, and "" for a timeout. Only Spex sets it.
	possible []string
	// looped has the rules, and "" for the transition timeout, that depend on whether a record which repeats a state was a step. Only the
	// oracle sets it.
	looped []string
	// passed has the recalls that held at a step. Only the oracle sets it.
	passed []string
}

// happening is a step, with all that its record left open filled in.
type happening struct {
	record
	// wrong is "forbidden", "missed" or empty.
	wrong string
	// guessed is set if the record fits other actions too.
	guessed bool
	// unseenFrom is set if this stands for steps that nobody has seen, and is the state before them.
	unseenFrom string
	// adoptedIn is set if Spex has adopted the case here, in that state, because it was not told the beginning.
	adoptedIn string
	// repeats has the records after this step that only repeat its state.
	repeats []record
}

// leads reports whether transitions lead from one state to another, or the two are the same.
func (s naiveSpec) leads(from, to string) bool {
	reached := map[string]bool{from: true}
	for range s.edges {
		for _, e := range s.edges {
			reached[e.to] = reached[e.to] || reached[e.from]
		}
	}
	return reached[to]
}

func (s naiveSpec) knows(state string) bool {
	return slices.ContainsFunc(s.edges, func(e edge) bool { return e.from == state || e.to == state })
}

// actionsAfter returns the actions that can come after a state.
func (s naiveSpec) actionsAfter(state string) (after []string) {
	for _, e := range s.edges {
		if s.leads(state, e.from) {
			after = append(after, e.action)
		}
	}
	return after
}

func (s naiveSpec) reentered() bool {
	return slices.ContainsFunc(s.edges, func(e edge) bool { return e.to == firstState && e.action != remark })
}

// remembersFirstRemarks says whether a rule would have to know of the remarks of a case that is still in the first state.
func (s naiveSpec) remembersFirstRemarks() bool {
	counted := len(s.recalls) > 0 || slices.ContainsFunc(s.conditions, func(c naiveCondition) bool { return c.counts(remark) })
	timed := slices.ContainsFunc(s.deadlines, func(d naiveDeadline) bool { return slices.Contains(slices.Concat(d.actions, d.expect), remark) })
	return slices.Contains(s.edges, edge{firstState, remark, firstState}) && (counted || timed)
}

// fitting returns the transitions that a record without an old state may be.
func (s naiveSpec) fitting(r record) []edge {
	return slices.DeleteFunc(slices.Clone(s.edges), func(e edge) bool {
		actionFits := r.action == e.action || r.action == "" && e.action != remark
		return !actionFits || r.state != "" && r.state != e.to
	})
}

// mustBeNew says whether a record shows by itself that it is the first of its case.
func (s naiveSpec) mustBeNew(r record) bool {
	ways := s.fitting(r)
	onlyFromFirst := r.old == "" && len(ways) > 0 && !slices.ContainsFunc(ways, func(e edge) bool { return e.from != firstState })
	creates := r.action == creation || r.action == "" && r.old == "" && r.state == firstState
	firstStep := (r.old == firstState || onlyFromFirst) && !s.remembersFirstRemarks()
	return !s.reentered() && (creates || firstStep)
}

// adoptable says whether a record shows in which state its case is.
func (s naiveSpec) adoptable(r record) bool {
	ways := s.fitting(r)
	return r.state != "" || !slices.ContainsFunc(ways, func(e edge) bool { return e.to != ways[0].to })
}

// beganEarlier says whether the first record of a case shows that it is not the first that happened.
func (s naiveSpec) beganEarlier(first record) bool {
	return first.old != "" && !s.mustBeNew(first)
}

// target is the state after an action, for a record without a state.
func (s naiveSpec) target(from, action string) string {
	targets, mayMove := map[string]bool{}, false
	for _, e := range s.edges {
		if e.action == action {
			if e.from == from {
				return e.to
			}
			isAhead := s.leads(from, e.from) || s.leads(from, e.to) && !s.leads(e.to, from)
			targets[e.to], mayMove = true, mayMove || e.from != e.to && isAhead
		}
	}
	for to := range targets {
		if mayMove && len(targets) == 1 {
			return to
		}
	}
	return from
}

// pasts returns every sequence of steps that the records can stand for: several, if a state fits several actions.
func (s naiveSpec) pasts(records []record) [][]happening {
	state := firstState
	if s.beganEarlier(records[0]) {
		state = records[0].old
	}
	pasts := [][]happening{{{record: record{hour: records[0].hour, action: creation, state: state}}}}
	add := func(choices ...happening) {
		var longer [][]happening
		for _, past := range pasts {
			for _, h := range choices {
				h.guessed = len(choices) > 1
				longer = append(longer, append(slices.Clone(past), h))
			}
		}
		pasts, state = longer, choices[0].state
	}
	for _, r := range records {
		if r.old != "" && r.old != state {
			add(happening{record: record{hour: r.hour, state: r.old}, wrong: "missed", unseenFrom: state})
		}
		if r.action == creation {
			continue
		}
		if r.action == "" && r.state == state {
			for _, past := range pasts {
				latest := &past[len(past)-1]
				latest.repeats = append(slices.Clone(latest.repeats), r)
			}
			continue
		}
		if r.state == "" {
			r.state = s.target(state, r.action)
		}
		var choices []happening
		for _, e := range s.edges {
			if e.from == state && e.to == r.state && (r.action == "" || r.action == e.action) {
				h := happening{record: r}
				h.action = e.action
				choices = append(choices, h)
			}
		}
		if choices == nil {
			choices = []happening{{record: r, wrong: "forbidden"}}
		}
		add(choices...)
	}
	return pasts
}

// judge returns a verdict for each possible past of a case. Nothing else has happened until the hour end, which is included.
// adoptedIn is that of the verdict of Spex.
func (s naiveSpec) judge(records []record, end int, adoptedIn string) (verdicts []verdict) {
	for _, steps := range s.pasts(records) {
		v := verdict{adopted: s.beganEarlier(records[0])}
		for _, h := range steps {
			if h.wrong != "" {
				v.findings = append(v.findings, finding{h.wrong, "", h.hour})
			}
		}
		switch {
		case v.adopted:
			steps[0].unseenFrom = firstState
		case records[0].action == "" && records[0].state != firstState:
			steps[1].adoptedIn = adoptedIn
		case len(s.fitting(records[0])) == 0 && records[0].old == "" && records[0].state != adoptedIn:
			// A forbidden first record proves no earlier state, so the case is judged by what has really happened.
		default:
			steps[0].adoptedIn = adoptedIn
		}
		var guessed []string
		for _, h := range steps {
			if h.guessed {
				guessed = append(guessed, h.action)
			}
		}
		for _, c := range s.conditions {
			if slices.ContainsFunc(guessed, c.counts) || overlap(guessed, c.actions) {
				v.doubtful = append(v.doubtful, c.name)
			}
			c.judge(s, steps, &v)
		}
		for _, c := range s.recalls {
			if overlap(guessed, c.actions) || overlap(guessed, c.counted) {
				v.doubtful = append(v.doubtful, c.name)
			}
			c.judge(s, steps, &v)
		}
		for _, d := range s.deadlines {
			if overlap(guessed, d.actions) || overlap(guessed, d.expect) {
				v.doubtful = append(v.doubtful, d.name)
			}
			d.judge(s, steps, end, &v)
		}
		s.judgeTimeouts(steps, end, &v)
		v.looped = s.needingLoops(steps)
		verdicts = append(verdicts, v)
	}
	return verdicts
}

// needingLoops returns the result for verdict.looped. A record that repeats a state may be any action that keeps this state.
func (s naiveSpec) needingLoops(steps []happening) (rules []string) {
	for _, h := range steps {
		for _, e := range s.edges {
			if len(h.repeats) == 0 || e.from != h.state || e.to != h.state {
				continue
			}
			_, hasOwnTimeout := s.stay[h.state]
			if e.action != remark && !hasOwnTimeout {
				rules = append(rules, "")
			}
			rules = append(rules, s.rulesNeeding(e.action)...)
		}
	}
	return rules
}

// rulesNeeding returns the rules that count an action or expect it.
func (s naiveSpec) rulesNeeding(action string) (rules []string) {
	for _, c := range s.conditions {
		if c.counts(action) {
			rules = append(rules, c.name)
		}
	}
	for _, c := range s.recalls {
		if slices.Contains(c.counted, action) {
			rules = append(rules, c.name)
		}
	}
	for _, d := range s.deadlines {
		if slices.Contains(d.expect, action) {
			rules = append(rules, d.name)
		}
	}
	return rules
}

func overlap(a, b []string) bool {
	return slices.ContainsFunc(a, func(s string) bool { return slices.Contains(b, s) })
}

func (s naiveSpec) terminal(state string) bool {
	return slices.ContainsFunc(s.edges, func(e edge) bool { return e.to == state }) && !slices.ContainsFunc(s.edges, func(e edge) bool { return e.from == state && e.action != remark })
}

func (s naiveSpec) judgeTimeouts(steps []happening, end int, v *verdict) {
	// A remark restarts no time.
	all := steps
	steps = nil
	for i, h := range all {
		if h.action != remark || h.state != all[i-1].state {
			steps = append(steps, h)
		}
	}
	for i, h := range steps {
		limit, ofState := s.stay[h.state]
		if s.terminal(h.state) || ofState && i > 0 && steps[i-1].state == h.state {
			continue
		}
		if !ofState {
			limit = s.pause
		}
		until := end + 1
		if j := slices.IndexFunc(steps[i+1:], func(next happening) bool { return !ofState || next.state != h.state }); j >= 0 {
			until = steps[i+1+j].hour
		}
		if until > h.hour+limit {
			v.findings = append(v.findings, finding{"timeout", "", h.hour})
		}
	}
}

func (d naiveDeadline) judge(s naiveSpec, steps []happening, end int, v *verdict) {
	type deadline struct{ opened, passes int }
	open := map[string]deadline{}
	closeAt := func(key string, hour int) {
		if o, ok := open[key]; ok && hour > o.passes {
			v.findings = append(v.findings, finding{"rule_overdue", d.name, o.opened})
		}
		delete(open, key)
	}
	// waiting has the keys whose expected step has not come, also after their deadline.
	waiting := map[string]bool{}
	begin := func(hour int) { open["all"], waiting["all"] = deadline{hour, hour + d.within}, true }
	for i, h := range steps {
		if h.unseenFrom != "" && (i > 0 || s.awaits(d, h.state)) {
			mayMeet := slices.ContainsFunc(d.expect, func(action string) bool { return s.mayComeBetween(h.unseenFrom, h.state, action) })
			had := len(waiting) > 0
			some, every := s.openAfter(d, h.unseenFrom, h.state, waiting["all"])
			if had && mayMeet { // a deadline that had not passed by the step before may have been met
				v.doubtful = append(v.doubtful, d.name)
				for _, o := range open {
					v.unproven = append(v.unproven, finding{"rule_overdue", d.name, o.opened})
					if h.hour > o.passes {
						v.unchecked = append(v.unchecked, d.name)
					}
				}
				clear(open)
				clear(waiting)
			}
			switch {
			case waiting["all"] || !some:
			case every && d.needsNoData():
				begin(h.hour)
			case !s.awaits(d, h.state):
				v.doubtful = append(v.doubtful, d.name)
			default:
				v.unchecked = append(v.unchecked, d.name)
			}
		}
		closes, opens := slices.Contains(d.expect, h.action), slices.Contains(d.actions, h.action) && (d.exempt == "" || h.state != d.exempt)
		isAllowed := h.wrong == "" || i > 0 && slices.Contains(s.edges, edge{steps[i-1].adoptedIn, h.action, h.state}) // an adoption is trusted
		isFutile := !isAllowed && s.knows(h.state) && !overlap(d.expect, s.actionsAfter(h.state))
		if !d.perKey {
			h.key = "all"
		}
		for key, o := range open {
			if h.hour > o.passes || closes && (key == h.key || h.key == "") {
				closeAt(key, h.hour)
			}
		}
		if closes {
			delete(waiting, h.key)
		}
		_, isOpen := open[h.key]
		switch {
		case h.key == "" && (opens || closes):
			v.unchecked = append(v.unchecked, d.name)
		case isFutile: // only another forbidden step could meet the deadline
		case opens && !isOpen && d.within == absent && h.due == absent:
			v.unchecked = append(v.unchecked, d.name)
		case opens && !isOpen && d.within == absent:
			open[h.key] = deadline{h.hour, h.due}
		case opens && !isOpen:
			open[h.key] = deadline{h.hour, h.hour + d.within}
		}
		for key := range open {
			waiting[key] = true
		}
		if h.adoptedIn != "" && s.runsFromAdoption(d, h.adoptedIn) {
			begin(h.hour)
		}
	}
	for key := range open {
		closeAt(key, end+1)
	}
}

func (c naiveCondition) counts(action string) bool {
	return action != "" && (action == c.unlessFirst || slices.ContainsFunc(slices.Concat(c.left, c.right), func(t operand) bool { return t.action == action }))
}

func (c naiveCondition) judge(s naiveSpec, steps []happening, v *verdict) {
	for i, h := range steps {
		applies := slices.Contains(c.actions, h.action) && (c.exempt == "" || h.state != c.exempt)
		if c.perKey && h.key == "" && (applies || c.counts(h.action)) { // every action that a rule mentions needs the key
			v.unchecked = append(v.unchecked, c.name)
			continue
		}
		if !applies {
			continue
		}
		past := func(action string) seenSteps { return c.seenBefore(s, steps[:i], h.key, action) }
		result := atMostBetween(total(c.left, h, past, 0), total(c.left, h, past, many), total(c.right, h, past, 0), total(c.right, h, past, many))
		if first := past(c.unlessFirst); c.unlessFirst != "" && first.steps == nil {
			result = min(result, unknown)
			if !first.lacks {
				result = holds
			}
		}
		switch result {
		case unknown:
			v.unchecked = append(v.unchecked, c.name)
		case fails:
			v.findings = append(v.findings, finding{"rule_broken", c.name, h.hour})
		}
	}
}

// many is more steps than any rule asks for.
const many = 1000

// seenSteps has the earlier steps with one action and key. lacks is set if others may be unseen, and stale if one of those may be the last.
type seenSteps struct {
	steps        []happening
	lacks, stale bool
}

// seenBefore follows the definition at the top of internal/verdict/rules/unseen_totals.go.
func (c naiveCondition) seenBefore(s naiveSpec, earlier []happening, key, action string) (seen seenSteps) {
	for _, e := range earlier {
		switch {
		case e.unseenFrom != "" && !s.leads(e.unseenFrom, e.state):
			seen = seenSteps{lacks: true, stale: true}
		case e.unseenFrom != "" && s.mayComeBetween(e.unseenFrom, e.state, action), e.action == action && c.perKey && e.key == "":
			seen.lacks, seen.stale = true, true
		case e.action == action && (!c.perKey || e.key == key):
			seen.steps, seen.stale = append(seen.steps, e), false
		}
	}
	return seen
}

// atMostBetween is atMost for two values that lie between bounds.
func atMostBetween(aLow, aHigh, bLow, bHigh int) int {
	if result := atMost(aLow, bHigh); result == atMost(aHigh, bLow) {
		return result
	}
	return unknown
}

// total adds terms at a step, or returns absent. A count that lacks steps gets some more.
func total(terms []operand, h happening, past func(action string) seenSteps, more int) (sum int) {
	for _, t := range terms {
		var values []int
		seen := past(t.action)
		switch steps := seen.steps; {
		case t.kind == "number" || t.kind == "hours":
			values = []int{t.constant}
		case t.kind == "data":
			values = []int{h.n}
		case t.kind == "count" && seen.lacks:
			values = []int{10 * (len(steps) + more)}
		case seen.stale, t.kind == "sum" && seen.lacks:
			return absent
		case t.kind == "count":
			values = []int{10 * len(steps)}
		case t.kind == "sum":
			for _, e := range steps {
				values = append(values, e.n)
			}
		case steps == nil:
			return absent
		case t.kind == "last":
			values = []int{steps[len(steps)-1].n}
		case t.kind == "since":
			values = []int{h.hour - steps[len(steps)-1].hour}
		}
		for _, value := range values {
			if value == absent {
				return absent
			}
			sum += value
		}
	}
	return sum
}
