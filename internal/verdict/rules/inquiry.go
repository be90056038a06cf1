package rules

import (
	"cmp"
	"slices"

	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// unseenRows has the rows that stand for unseen steps with the actions of one rule.
type unseenRows struct {
	// told has the actions of which byKey has all unseen steps. The rows are sorted by time, and those without one come first.
	told  []string
	byKey map[string][]*statev1.PastRow
	// keys has all keys that may have a deadline. For a rule with per, the empty one stands for those that nobody knows.
	keys []string
	// ownKey is the key of a step without data, or empty.
	ownKey string
}

// unseenRows returns those rows of the past that concern a rule and a doubt.
func (c *check) unseenRows(r *rule, doubt *statev1.DeadlineDoubt) unseenRows {
	past := c.Unseen.Past
	rows := unseenRows{byKey: map[string][]*statev1.PastRow{}}
	rows.told = slices.DeleteFunc(slices.Concat(r.Actions, r.Expect), func(action string) bool { return !Tells(past, action) })
	rows.ownKey, _ = (&check{Step: &Step{Meta: c.Meta}}).key(r)
	rows.keys = []string{rows.ownKey}
	byTime := func(a, b *statev1.PastRow) int { return cmp.Compare(a.EventTime, b.EventTime) }
	for _, row := range slices.SortedStableFunc(slices.Values(past.GetSteps()), byTime) {
		if !slices.Contains(rows.told, row.Action) {
			continue
		}
		key, why := (&check{Step: c.stepOf(row)}).key(r)
		isNew, sure := c.Unseen.isNew(row, doubt)
		if !sure || isNew && why != nil {
			rows.told = slices.DeleteFunc(rows.told, func(action string) bool { return action == row.Action })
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

// isNew reports whether a row stands for one of the unseen steps, and not for an earlier one.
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
	return false, row.EventTime != 0 && row.Once == 0 && slices.Contains(u.Past.GetActions(), row.Action)
}

// stepOf returns a row as expressions see it.
func (c *check) stepOf(row *statev1.PastRow) *Step {
	return &Step{Action: row.Action, Data: Data(row.Data), EventTime: row.EventTime, ID: c.ID, Meta: c.Meta, HeedsLeftOut: c.HeedsLeftOut, ofPast: true}
}

// inquiry finds out what unseen steps did to the deadline of one rule and key.
type inquiry struct {
	*check
	rule  *rule
	doubt *statev1.DeadlineDoubt
	key   string
	// from is the state before the steps, and stayed is set if they have kept it.
	from   string
	stayed bool
	rows   unseenRows
	// old is the deadline that was open before the steps, or nil.
	old *statev1.RuleDeadline

	// own has the rows with the key. Of these, openers may have opened a deadline, and closers have an expected action.
	own, openers, closers []*statev1.PastRow
	ways                  []way
	// rowsLack is set if the state proves a step that the rows lack.
	rowsLack bool
}

// decide keeps, ends or opens the deadline. It returns why the rule is unchecked, or nil.
func (q *inquiry) decide() *cause {
	q.sortRows()
	q.findWays()
	if q.old != nil && len(q.closers) == 0 && !someWay(q.ways, wayMet) {
		q.outlast(q.old)
		return nil
	}
	opener, open, sure := q.openAtEnd()
	var why *cause
	if q.old != nil {
		why = q.endOld(open)
	}
	awaited := slices.ContainsFunc(q.rule.Expect, q.Ahead) || q.Unseen.LeavesOpen && q.beyondState()
	switch {
	case !awaited && (q.from == "" || !open): // an old row that has finished waits for nothing
	case open && (q.key != "" || len(q.rule.Per) == 0):
		return cmp.Or(why, q.openNew(opener))
	case open, !sure && someWay(q.ways, wayOpened):
		return &cause{reason: unseen}
	case q.Unseen.LeavesOpen && q.rowWaits(): // the rows and the graph disagree
		return &cause{reason: unseen}
	}
	return why
}

// beyondState reports whether the rule is about more than changes of state, as that of a payment is for its order. An instance
// can then have finished while the deadline is open.
func (q *inquiry) beyondState() bool {
	return slices.ContainsFunc(slices.Concat(q.rule.Actions, q.rule.Expect), func(action string) bool {
		return Tells(q.Unseen.Past, action) || q.Unseen.Graph.onlyStays(action)
	})
}

// rowWaits reports whether a row has opened the deadline, and neither a row nor a step that has no rows is known to have met it.
func (q *inquiry) rowWaits() bool {
	if !q.rowsLack && everyWay(q.ways, wayMetUntold) {
		return false
	}
	return slices.ContainsFunc(q.openers, func(row *statev1.PastRow) bool {
		mayMeet := func(closer *statev1.PastRow) bool { return closer.EventTime == 0 || closer.EventTime >= row.EventTime }
		return q.selected(row) && !slices.ContainsFunc(q.closers, mayMeet)
	})
}

// selected reports whether the condition of the rule is known to hold for a row.
func (q *inquiry) selected(row *statev1.PastRow) bool {
	return q.rule.selectsBy(q.stepOf(row), ofStep) == truth(true)
}

func (q *inquiry) sortRows() {
	for _, row := range q.rows.byKey[q.key] {
		beforeOld := q.old != nil && row.Once == 0 && row.EventTime <= q.old.EventDue-q.old.Within
		if beforeOld || !slices.Contains(q.rows.told, row.Action) {
			continue
		}
		q.own = append(q.own, row)
		if slices.Contains(q.rule.Expect, row.Action) {
			q.closers = append(q.closers, row)
		}
		if slices.Contains(q.rule.Actions, row.Action) && !q.rule.exempts(q.stepOf(row), ofStep) {
			q.openers = append(q.openers, row)
		}
	}
}

// findWays finds what the runs that the graph and the rows allow do to the deadline.
func (q *inquiry) findWays() {
	w := walk{from: q.from, to: q.To, onlyLoops: q.stayed}
	if q.old != nil {
		w.start = wayOpen
	}
	// An earlier doubt begins at an earlier state, from which there may be a way although the latest steps had none.
	onGraph := !q.Unseen.Guessed && len(q.Unseen.Graph.ways(walk{from: q.From, to: q.To})) > 0
	if onGraph {
		w.effects = q.effects(true)
		q.ways = q.Unseen.Graph.ways(w)
	}
	q.rowsLack = len(q.ways) == 0 && onGraph
	if q.rowsLack {
		w.effects = q.effects(false)
		q.ways = q.Unseen.Graph.ways(w)
	}
	if len(q.ways) > 0 {
		return
	}
	q.ways = []way{w.start, wayMet | wayMetUntold}
	if slices.ContainsFunc(q.rule.Actions, q.Gap) && !q.rule.exempts(q.Step, ofInstance) {
		q.ways = append(q.ways, ^way(0), ^wayOpen)
	}
}

// effects returns walk.effects. If trustsRows is set, a change of state that the rows lack did not happen.
func (q *inquiry) effects(trustsRows bool) string {
	g := q.Unseen.Graph
	effects := make([]byte, len(g.edges))
	for _, action := range slices.Concat(q.rule.Actions, q.rule.Expect) {
		told, expected := slices.Contains(q.rows.told, action), slices.Contains(q.rule.Expect, action)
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
				effects[i] |= edgeUntold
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

// opens returns whether a step to a state opens the deadline, as the effect of an edge. The step is one of rows, if there are any.
func (q *inquiry) opens(rows []*statev1.PastRow, to string) byte {
	selected := q.rule.selectsBy(&Step{ID: q.ID, Meta: q.Meta, HeedsLeftOut: q.HeedsLeftOut, To: to}, ofEdge)
	for i, row := range rows {
		st := q.stepOf(row)
		st.To = to
		v := q.rule.selectsBy(st, ofStep)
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

// timed reports whether all of some rows have a time.
func timed(rows []*statev1.PastRow) bool {
	return !slices.ContainsFunc(rows, func(row *statev1.PastRow) bool { return row.EventTime == 0 })
}

// openAtEnd reports whether a deadline is open after the steps, if that is sure. opener is the row that has opened it, if known.
func (q *inquiry) openAtEnd() (opener *statev1.PastRow, open, sure bool) {
	ways := q.ways
	if !someWay(ways, wayOpen) {
		return nil, false, true
	}
	if slices.ContainsFunc(q.openers, q.selected) {
		ways = waysWith(ways, wayOpened)
	}
	ordered := len(q.closers) == 0 || timed(q.own)
	unmet := q.openers
	if n := len(q.closers); n > 0 {
		last := q.closers[n-1]
		unmet = slices.DeleteFunc(slices.Clone(unmet), func(row *statev1.PastRow) bool { return row != last && row.EventTime <= last.EventTime })
		if !someWay(ways, wayMet) { // the row has met it, although the graph has no such step there
			return nil, false, true
		}
		ways = waysWith(ways, wayMet)
	}
	if i := slices.IndexFunc(unmet, q.selected); i >= 0 && ordered && !someWay(ways, wayMetUntold) {
		return unmet[i], true, true
	}
	allTold := !someWay(ways, wayOpenedUntold)
	switch {
	case everyWay(ways, wayOpen):
		return nil, true, true
	case !someWay(ways, wayOpen):
		return nil, false, true
	case len(q.closers) == 0:
		return nil, false, false
	case allTold && ordered:
		return nil, false, len(unmet) == 0
	}
	// Nothing tells the order, so each expected row counts for one step that asks for it.
	return nil, false, !someWay(ways, wayOpenedAgain) || allTold && len(q.closers) >= len(q.openers)
}

// endOld is for an old deadline that the steps may have met. replaced is set if a deadline is open after them in any case.
func (q *inquiry) endOld(replaced bool) *cause {
	d := q.old
	hasKey := q.key == q.rows.ownKey
	byState := everyWay(q.ways, wayMet) && hasKey
	came := byState || len(q.closers) > 0
	// by is when the step had come at the latest. A row from before the deadline began does not tell when it came to count.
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
	if came || replaced || !d.Overdue {
		q.remove(d)
	}
	provenLate := first == 0 && !someWay(q.ways, wayMetUntold)
	switch {
	case q.excuse(d, by):
		q.passed |= q.rule.bit()
	case provenLate:
		q.state.Late |= q.rule.bit()
		if !d.Overdue {
			q.outlast(d)
			q.findLate(d)
		}
	case d.Overdue:
		q.remark(d)
		if !came && !replaced { // a past may still excuse it
			return &cause{reason: unseen}
		}
		q.state.Late |= q.rule.bit()
	case !replaced:
		q.doubt.Deadlines = append(q.doubt.Deadlines, d)
		return &cause{reason: unseen}
	case d.EventDue < q.time():
		q.doubt.OtherReason = true // the new deadline takes its place, so no past can tell any more
		return &cause{reason: unseen}
	}
	return nil
}

// openNew opens the deadline that the steps have left. opener may be nil.
func (q *inquiry) openNew(opener *statev1.PastRow) *cause {
	since := opener.GetEventTime()
	if n := len(q.openers); opener == nil && n > 0 && !someWay(q.ways, wayOpenedUntold) {
		if timed(q.openers) {
			since = q.openers[n-1].EventTime
		}
		if n == 1 {
			opener = q.openers[0]
		}
	}
	if since == 0 && !someWay(q.ways, wayFresh) {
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
