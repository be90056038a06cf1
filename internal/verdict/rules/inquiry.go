package rules

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// unseenRows holds the backfilled rows that stand for unseen steps which may open or meet the deadlines of one rule.
type unseenRows struct {
	// coveredActions has the actions for which byKey has every unseen step. The rows of a key are sorted by time, and rows without a time
	// come first.
	coveredActions []string
	byKey          map[string][]*statev1.PastRow
	// keys has all keys that may have a deadline. For a rule with per, the empty key stands for the keys that nobody knows.
	keys []string
	// ownKey is the key that the instance's metadata gives to a step without data, or empty.
	ownKey string
}

// unseenRows selects the rows of the backfill that have an action of the rule r, and belong to the unseen steps that doubt describes.
func (c *stepCheck) unseenRows(r *rule, doubt *statev1.DeadlineDoubt) unseenRows {
	past := c.Unseen.Backfill
	rows := unseenRows{byKey: map[string][]*statev1.PastRow{}}
	rows.coveredActions = slices.DeleteFunc(slices.Concat(r.Actions, r.Expect), func(action string) bool { return !BackfillCovers(past, action) })
	rows.ownKey, _ = (&stepCheck{Step: &Step{Meta: c.Meta}}).key(r)
	rows.keys = []string{rows.ownKey}
	byTime := func(a, b *statev1.PastRow) int { return cmp.Compare(a.EventTime, b.EventTime) }
	for _, row := range slices.SortedStableFunc(slices.Values(past.GetSteps()), byTime) {
		if !slices.Contains(rows.coveredActions, row.Action) {
			continue
		}
		key, why := (&stepCheck{Step: c.stepOf(row)}).key(r)
		isNew, sure := c.Unseen.isNew(row, doubt)
		if !sure || isNew && why != nil {
			rows.coveredActions = slices.DeleteFunc(rows.coveredActions, func(action string) bool { return action == row.Action })
		} else if isNew {
			rows.byKey[key] = append(rows.byKey[key], row)
			rows.keys = append(rows.keys, key)
		}
	}
	for _, d := range c.state.Deadlines {
		if int(d.Rule) == r.index {
			rows.keys = append(rows.keys, d.Key)
		}
	}
	slices.Sort(rows.keys)
	rows.keys = slices.Compact(rows.keys)
	return rows
}

// isNew reports whether a backfilled row stands for one of the unseen steps that doubt describes, and not for an earlier step. sure is
// false if neither the row's key nor its time can tell.
func (u *Unseen) isNew(row *statev1.PastRow, doubt *statev1.DeadlineDoubt) (isNew, sure bool) {
	switch {
	case doubt.From == "":
		return true, true
	case row.Once != 0 && doubt.KeysTell:
		return !slices.Contains(u.Keys, row.Once), true
	case row.EventTime > doubt.Since:
		return true, true
	}
	// A row with a key may have been created long before it came to count, and an opening value may stand for several steps.
	return false, row.EventTime != 0 && row.Once == 0 && slices.Contains(u.Backfill.GetActions(), row.Action)
}

// stepOf converts a backfilled row into a Step of this instance, so that expressions can read it.
func (c *stepCheck) stepOf(row *statev1.PastRow) *Step {
	return &Step{Action: row.Action, Data: Data(row.Data), EventTime: row.EventTime, ID: c.ID, Meta: c.Meta, HeedsLeftOut: c.HeedsLeftOut, ofBackfill: true}
}

// A deadlineInference works out what unseen steps, before an adoption or in a gap, did to the deadline of one rule and key. Its evidence is
// the paths that the specification allows between the states before and after those steps, and the backfilled rows. Where the evidence
// allows different results, it leaves the rule unchecked.
//
// For example, take unpaid --[pay]-> paid --[ship]-> shipped, and a rule that expects ship after pay. Every path to paid has pay and no
// ship, so an order that is adopted as paid has an open deadline.
type deadlineInference struct {
	*stepCheck
	rule  *rule
	doubt *statev1.DeadlineDoubt
	key   string
	// from is the state before the unseen steps, and is empty for an adoption. stayed is set if they have kept that state.
	from   string
	stayed bool
	rows   unseenRows
	// old is the deadline that was open before the unseen steps, or nil.
	old *statev1.RuleDeadline

	// own has the rows with this key. Of these, openers may have opened a deadline, and closers have an expected action.
	own, openers, closers []*statev1.PastRow
	// outcomes has the distinct effects that the possible paths have on the deadline.
	outcomes []pathEffect
	// rowsIncomplete is set if the instance's state proves a step that the rows lack.
	rowsIncomplete bool
}

// decide keeps, ends or opens the deadline, as the paths and the rows prove. It returns why the rule is unchecked, or nil.
func (q *deadlineInference) decide() *unknownReason {
	q.classifyRows()
	q.findOutcomes()
	if q.old != nil && len(q.closers) == 0 && !somePath(q.outcomes, pathMet) {
		q.flagDeadlineInGap(q.old)
		return nil
	}
	opener, open, sure := q.openAtEnd()
	var why *unknownReason
	if q.old != nil {
		why = q.endOld(open)
	}
	awaited := slices.ContainsFunc(q.rule.Expect, q.Ahead) || q.Unseen.LeavesOpen && q.beyondState()
	switch {
	case !awaited && (q.from == "" || !open): // an old row that has finished waits for nothing
	case open && (q.key != "" || len(q.rule.Per) == 0):
		return cmp.Or(why, q.openNew(opener))
	case open, !sure && somePath(q.outcomes, pathOpened):
		return &unknownReason{reason: unseen}
	case q.Unseen.LeavesOpen && q.rowWaits(): // the rows and the graph disagree
		return &unknownReason{reason: unseen}
	}
	return why
}

// beyondState reports whether the rule concerns more than changes of state: one of its actions has rows of its own or never changes the
// state, like the capture of an order's payment. An instance can then have finished while the deadline is open.
func (q *deadlineInference) beyondState() bool {
	return slices.ContainsFunc(slices.Concat(q.rule.Actions, q.rule.Expect), func(action string) bool {
		return BackfillCovers(q.Unseen.Backfill, action) || q.Unseen.Graph.onlyStays(action)
	})
}

// rowWaits reports whether a row has opened the deadline, and neither a row nor a step that has no rows is known to have met it.
func (q *deadlineInference) rowWaits() bool {
	if !q.rowsIncomplete && everyPath(q.outcomes, pathMetWithoutRow) {
		return false
	}
	return slices.ContainsFunc(q.openers, func(row *statev1.PastRow) bool {
		mayMeet := func(closer *statev1.PastRow) bool { return closer.EventTime == 0 || closer.EventTime >= row.EventTime }
		return q.selected(row) && !slices.ContainsFunc(q.closers, mayMeet)
	})
}

// selected reports whether the condition of the rule is known to hold for a row.
func (q *deadlineInference) selected(row *statev1.PastRow) bool {
	return q.rule.selectsBy(q.stepOf(row), stepOperands) == truth(true)
}

// classifyRows fills own, openers and closers from the rows with the deadline's key. It skips the rows that are dated no later than the
// start of the old deadline, unless they have a row key.
func (q *deadlineInference) classifyRows() {
	for _, row := range q.rows.byKey[q.key] {
		beforeOld := q.old != nil && row.Once == 0 && row.EventTime <= q.old.EventDue-q.old.Within
		if beforeOld || !slices.Contains(q.rows.coveredActions, row.Action) {
			continue
		}
		q.own = append(q.own, row)
		if slices.Contains(q.rule.Expect, row.Action) {
			q.closers = append(q.closers, row)
		}
		if slices.Contains(q.rule.Actions, row.Action) && !q.rule.exempts(q.stepOf(row), stepOperands) {
			q.openers = append(q.openers, row)
		}
	}
}

// findOutcomes sets outcomes to what the paths that the graph and the rows allow do to the deadline. If no path fits the rows, it sets
// rowsIncomplete and also allows changes of state that have no row. If the graph has no path either, it assumes that anything may have
// happened.
func (q *deadlineInference) findOutcomes() {
	w := pathQuery{from: q.from, to: q.To, onlyLoops: q.stayed}
	if q.old != nil {
		w.start = pathOpen
	}
	// An earlier DeadlineDoubt begins at an earlier state, from which there may be a path although the latest unseen steps had none.
	onGraph := !q.Unseen.Guessed && len(q.Unseen.Graph.pathEffects(pathQuery{from: q.From, to: q.To})) > 0
	if onGraph {
		w.effects = q.effects(true)
		q.outcomes = q.Unseen.Graph.pathEffects(w)
	}
	q.rowsIncomplete = len(q.outcomes) == 0 && onGraph
	if q.rowsIncomplete {
		w.effects = q.effects(false)
		q.outcomes = q.Unseen.Graph.pathEffects(w)
	}
	if len(q.outcomes) > 0 {
		return
	}
	q.outcomes = []pathEffect{w.start, pathMet | pathMetWithoutRow}
	if slices.ContainsFunc(q.rule.Actions, q.Gap) && !q.rule.exempts(q.Step, instanceOperands) {
		q.outcomes = append(q.outcomes, ^pathEffect(0), ^pathOpen)
	}
}

// effects returns a byte for each edge of the graph, whose bits say what that transition does to the deadline (edgeMeets, edgeOpens and so
// on). If trustsRows is set, a change of state that the rows lack counts as not taken.
func (q *deadlineInference) effects(trustsRows bool) string {
	g := q.Unseen.Graph
	effects := make([]byte, len(g.edges))
	for _, action := range slices.Concat(q.rule.Actions, q.rule.Expect) {
		told, expected := slices.Contains(q.rows.coveredActions, action), slices.Contains(q.rule.Expect, action)
		rows := slices.DeleteFunc(slices.Clone(q.own), func(row *statev1.PastRow) bool { return row.Action != action })
		for _, i := range g.byAction[action] {
			t := g.edges[i]
			if told && len(rows) == 0 {
				if len(q.rule.Per) > 0 && !expected && len(q.rows.byKey) > 0 { // the step had another key
					continue
				}
				if trustsRows || t.From == t.To {
					effects[i] = edgeAbsent
					continue
				}
			}
			if len(rows) == 0 {
				effects[i] |= edgeWithoutRow
			}
			if expected {
				effects[i] |= edgeMeets
			}
			if slices.Contains(q.rule.Actions, action) {
				effects[i] |= q.opens(rows, t.To)
			}
		}
	}
	return string(effects)
}

// opens returns whether a step into the state to opens the deadline: edgeOpens, edgeMayOpen or 0. If there are rows, the step is one of
// them.
func (q *deadlineInference) opens(rows []*statev1.PastRow, to string) byte {
	selected := q.rule.selectsBy(&Step{ID: q.ID, Meta: q.Meta, HeedsLeftOut: q.HeedsLeftOut, To: to}, edgeOperands)
	for i, row := range rows {
		st := q.stepOf(row)
		st.To = to
		v := q.rule.selectsBy(st, stepOperands)
		if i > 0 && v != selected {
			return edgeMayOpen
		}
		selected = v
	}
	switch {
	case selected == truth(false):
		return 0
	case selected == truth(true) && (len(rows) > 0 || q.key == q.rows.ownKey):
		return edgeOpens
	}
	return edgeMayOpen
}

// allTimed reports whether every row has an event time.
func allTimed(rows []*statev1.PastRow) bool {
	return !slices.ContainsFunc(rows, func(row *statev1.PastRow) bool { return row.EventTime == 0 })
}

// openAtEnd reports whether a deadline is certainly open after the unseen steps. sure is false if the evidence allows both answers. opener
// is the row that opened the deadline, or nil if that is unknown.
func (q *deadlineInference) openAtEnd() (opener *statev1.PastRow, open, sure bool) {
	ways := q.outcomes
	if !somePath(ways, pathOpen) {
		return nil, false, true
	}
	if slices.ContainsFunc(q.openers, q.selected) {
		ways = pathsWith(ways, pathOpened)
	}
	ordered := len(q.closers) == 0 || allTimed(q.own)
	unmet := q.openers
	if n := len(q.closers); n > 0 {
		last := q.closers[n-1]
		unmet = slices.DeleteFunc(slices.Clone(unmet), func(row *statev1.PastRow) bool { return row != last && row.EventTime <= last.EventTime })
		if !somePath(ways, pathMet) { // the row has met the deadline, although the graph has no such step there
			return nil, false, true
		}
		ways = pathsWith(ways, pathMet)
	}
	if i := slices.IndexFunc(unmet, q.selected); i >= 0 && ordered && !somePath(ways, pathMetWithoutRow) {
		return unmet[i], true, true
	}
	allTold := !somePath(ways, pathOpenedWithoutRow)
	switch {
	case everyPath(ways, pathOpen):
		return nil, true, true
	case !somePath(ways, pathOpen):
		return nil, false, true
	case len(q.closers) == 0:
		return nil, false, false
	case allTold && ordered:
		return nil, false, len(unmet) == 0
	}
	// Nothing tells the order, so each expected row counts for one step that asks for it.
	return nil, false, !somePath(ways, pathOpenedAgain) || allTold && len(q.closers) >= len(q.openers)
}

// endOld decides about the deadline that was open before the unseen steps, which may have met it: it was met, was missed, or stays
// undecided. replaced is set if a deadline is certainly open after those steps. endOld returns why the rule is unchecked, or nil.
func (q *deadlineInference) endOld(replaced bool) *unknownReason {
	d := q.old
	hasKey := q.key == q.rows.ownKey
	byState := everyPath(q.outcomes, pathMet) && hasKey
	came := byState || len(q.closers) > 0
	// by is the latest time at which the expected step came, or 0. A row from before the deadline began does not tell when it came to
	// count.
	var by int64
	first := slices.IndexFunc(q.closers, func(row *statev1.PastRow) bool { return row.EventTime >= d.EventDue-d.Within })
	if first >= 0 {
		by = q.closers[first].EventTime
	}
	if entered := q.Unseen.Entered; byState && entered > d.EventDue-d.Within {
		by = min(cmp.Or(by, entered), entered)
	}
	if came {
		by = min(cmp.Or(by, q.time()), q.time())
	}
	provenLate := first == 0 && !somePath(q.outcomes, pathMetWithoutRow)
	provenInTime := by != 0 && by <= d.EventDue
	if q.Unseen.DoubtsFindings && !provenLate && !provenInTime {
		q.withdrawUnproved(d)
	}
	if came || replaced || !d.Overdue {
		q.removeDeadline(d)
	}
	switch {
	case q.withdrawIfInTime(d, by):
		q.passed |= q.rule.bit()
	case provenLate:
		q.state.Late |= q.rule.bit()
		if !d.Overdue {
			q.flagDeadlineInGap(d)
			q.addLateFinding(d)
		}
	case d.Overdue:
		q.flagFindingInGap(d)
		if !came && !replaced { // a later backfill may still show that it was met
			return &unknownReason{reason: unseen}
		}
		q.state.Late |= q.rule.bit()
	case !replaced:
		q.doubt.Deadlines = append(q.doubt.Deadlines, d)
		return &unknownReason{reason: unseen}
	case d.EventDue < q.time():
		q.doubt.OtherReason = true // the new deadline replaces it, so no later backfill can decide it
		return &unknownReason{reason: unseen}
	}
	return nil
}

// openNew opens the deadline that the unseen steps have left running, from the latest time at which it can have begun. opener is the row
// that opened it, or nil. openNew returns why it cannot, or nil.
func (q *deadlineInference) openNew(opener *statev1.PastRow) *unknownReason {
	since := opener.GetEventTime()
	if n := len(q.openers); opener == nil && n > 0 && !somePath(q.outcomes, pathOpenedWithoutRow) {
		if allTimed(q.openers) {
			since = q.openers[n-1].EventTime
		}
		if n == 1 {
			opener = q.openers[0]
		}
	}
	if since == 0 && !somePath(q.outcomes, pathFresh) {
		since = q.Unseen.Entered
	}
	if since > q.time() {
		since = 0
	}
	st, known := &Step{ID: q.ID, Meta: q.Meta, HeedsLeftOut: q.HeedsLeftOut, EventTime: cmp.Or(since, q.time())}, []string{"id", "meta", "time"}
	if opener != nil {
		st.Data, known = Data(opener.Data), append(known, "data")
	}
	return q.openUnseen(q.rule.index, q.key, q.from == "", since, evaluate(q.rule.code, st, nil, known))
}
