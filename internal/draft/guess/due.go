package guess

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Scheduled work is not late before it is due. So a state in which rows may wait for a due time gets a deadline that counts from that
// time, and only the other states get timeouts.

// dueAction is the step that starts a deadline. It is apart from rowAction, so that a change of another column restarts none.
const dueAction = "set_due"

// deadlineAction returns the action that starts and ends the deadlines of a node.
func (n *Node) deadlineAction() string {
	if n.hasRowDeadlines {
		return rowAction
	}
	return dueAction
}

var (
	// dueWords name the column before whose time a row is not to be worked on.
	dueWords = vocabularyOf(`scheduled schedule run due next available execute perform process deliver send visible after before
		eta planned wake fire retry earliest`)
	// expiryWords name the time by which something is to be over.
	expiryWords = vocabularyOf("expire expiry expiration lease valid until timeout deadline ttl")
	// startedWords name the time at which a worker has taken a row.
	startedWords = vocabularyOf("started start begun running processing locked claimed picked attempted")
	// runningWords name, each by itself, a state in which a worker has the row.
	runningWords = vocabularyOf("running executing started")
)

// dueColumn returns the time for which rows are scheduled, or "". Rows that wait for a time say more than its name does.
func (c *clock) dueColumn() (best string) {
	if c.journal != nil {
		return ""
	}
	most := 0
	for _, column := range c.ownTimes() {
		score := 0
		if c.isAwaited(column) {
			score += 3
		}
		if dueWords.in(column) {
			score += 2
		}
		isItsName := func(state string) bool { return plain(state) == c.markOf(column).word }
		if mayBeStamp := startedWords.in(column) || slices.ContainsFunc(c.states, isItsName); mayBeStamp {
			score--
		}
		if score > most {
			best, most = column, score
		}
	}
	if best == "" {
		return cmp.Or(where(c.ownTimes(), c.wasAwaited)...)
	}
	return best
}

// isAwaited reports whether a time lies ahead in some rows, but in none that has finished, as a time of expiry would.
func (c *clock) isAwaited(column string) bool {
	ahead := where(c.seen.versions, func(row schema.Row) bool { return sampledTime(row[column]).Sub(c.now) > leastLimit })
	return len(ahead) > 0 && !slices.ContainsFunc(c.state.values(ahead), c.hasFinished)
}

// wasAwaited reports whether the watch saw rows begin with a time ahead and finish after it, and few finish before it. A test suite
// schedules its work only seconds ahead, so that no row waits any longer when the watch ends. Work that outlasts a short lease looks
// the same, so the column must not be named like one.
func (c *clock) wasAwaited(column string) bool {
	scheduled, awaited, early := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, change := range c.changes {
		key := identity(c.Table, change.After)
		isAhead := sampledTime(change.After[column]).Sub(c.ownTimeOf(change)) > sameTick
		isFinished := c.hasFinished(c.state.of(change.After))
		switch {
		case isFinished && isAhead:
			early[key] = true
		case isFinished && scheduled[key]:
			awaited[key] = true
		case isAhead && change.Before == nil:
			scheduled[key] = true
		}
	}
	return !expiryWords.in(column) && len(awaited) >= few*max(1, len(early))
}

// ownTimeOf returns the time of a change by the clock that has dated the row, if that is behind the database's.
func (c *clock) ownTimeOf(change schema.Change) time.Time {
	own := sampledTime(change.After[c.Since.Column])
	isWritten := change.Before[c.Since.Column] != change.After[c.Since.Column]
	if isWritten && isTimeOfCommit(own, change) && own.Before(change.Time) {
		return own
	}
	return change.Time
}

// secondDueTime returns a column besides the due time for which rows wait in a state, such as that of a retry, or "".
func (c *clock) secondDueTime(state string) string {
	return cmp.Or(where(without(c.ownTimes(), []string{c.due}), func(column string) bool {
		isAhead := func(row schema.Row, at time.Time) bool {
			return c.state.of(row) == state && sampledTime(row[column]).Sub(at) > sameTick
		}
		waits := c.isAwaited(column) && slices.ContainsFunc(c.seen.existing, func(row schema.Row) bool { return isAhead(row, c.now) })
		for _, change := range c.changes {
			to := c.state.of(change.After)
			if to != state && !isCalledOff(to) && isAhead(change.Before, change.Time) {
				return false
			}
			waits = waits || isAhead(change.After, change.Time)
		}
		return waits && !expiryWords.in(column)
	})...)
}

// otherDueTimes returns the columns, apart from the due time, whose time came for some rows between their start and the end of the
// watch, by the database's clock or the application's. Rows may wait for such a time too, although no limit counts from it.
func (c *clock) otherDueTimes() []string {
	return where(without(c.ownTimes(), []string{c.due}), func(column string) bool {
		wasAhead := func(change schema.Change) bool {
			at := sampledTime(change.After[column])
			isAhead := at.After(change.Time) || c.isAfterCreation(at, change)
			return change.Before == nil && isAhead && at.Before(c.now)
		}
		return len(where(c.seen.changes, wasAhead)) >= few
	})
}

// isAfterCreation reports whether a time lies ahead by the clock that has just dated a new row. That clock may be behind the database's.
func (c *clock) isAfterCreation(at time.Time, insert schema.Change) bool {
	created := sampledTime(insert.After[c.created])
	return isTimeOfCommit(created, insert) && at.Sub(created) > sameTick
}

// ownTimes returns the time columns that are not only kept for the record, as created_at is.
func (c *clock) ownTimes() []string {
	return slices.DeleteFunc(columnNames(c.Table, isTime), bookkeepingWords.in)
}

func (c *clock) hasFinished(state string) bool { return c.isFinal(state) && !isCalledOff(state) }

// hasStarted reports whether no row was in a state before it was due, and the watch or a name such as running or started_at shows
// that this is no chance.
func (c *clock) hasStarted(state string) bool {
	isAhead := func(row schema.Row) bool { return c.state.of(row) == state && sampledTime(row[c.due]).After(c.now) }
	soundsStarted := runningWords.has(plain(state)) && c.dueUse[state].waited == 0
	isNamed := soundsStarted || startedWords.in(c.stamp[state])
	isShown := c.isOnlyPassed(state) && c.dueUse[state].leftEarly == 0
	return (isNamed || isShown) && !slices.ContainsFunc(c.seen.versions, isAhead)
}

// A dueUse is what the watch shows of the scheduled rows in one state.
type dueUse struct {
	// waited counts the rows that stayed until they were due, or that still wait.
	waited int
	// leftJustBefore counts the rows that went on within a tick before they were due. They may have waited by another clock, or not at all.
	leftJustBefore int
	// leftEarly counts the rows that went on before they were due, and cameLate those that had waited elsewhere and were due on arrival.
	leftEarly, cameLate int
}

// showsWaiting reports whether enough rows have surely waited.
func (u dueUse) showsWaiting() bool { return u.waited-u.leftJustBefore >= few }

func (c *clock) isEarly(row schema.Row, at time.Time) bool {
	return sampledTime(row[c.due]).Sub(at) > sameTick
}

// dueUseOf returns how rows treat their due time in a state. A row has waited only if it stayed far longer than those that did not: work
// that starts early can last beyond its due time.
func (c *clock) dueUseOf(state string) (use dueUse) {
	entered, wasEarly := map[string]time.Time{}, map[string]bool{}
	var untilDue []time.Duration
	var longestWork, longestEarly time.Duration
	for _, change := range c.changes {
		key := identity(c.Table, change.After)
		was := change.Before != nil && c.state.of(change.Before) == state
		is := c.state.of(change.After) == state
		goesOn := was && !is && !isCalledOff(c.state.of(change.After))
		since, isWatched := entered[key]
		stay := change.Time.Sub(since)
		switch {
		case is && !was:
			entered[key] = change.Time
		case !goesOn || !isWatched: // this change ends no stay that the watch has seen whole
		case c.isEarly(change.Before, change.Time):
			use.leftEarly++
			longestEarly = max(longestEarly, stay)
		case c.isEarly(change.Before, since):
			untilDue = append(untilDue, stay)
			use.leftJustBefore += oneIf(sampledTime(change.Before[c.due]).After(change.Time))
		default:
			use.cameLate += oneIf(wasEarly[key])
			longestWork = max(longestWork, stay)
		}
		wasEarly[key] = wasEarly[key] || c.isEarly(change.After, change.Time)
	}
	use.waited = len(where(untilDue, func(stay time.Duration) bool { return stay > 2*longestWork }))
	for _, row := range c.seen.latest {
		key := identity(c.Table, row)
		if c.state.of(row) == state && !c.seen.deleted[key] && c.isEarly(row, c.now) {
			since := cmp.Or(entered[key], c.withoutDue().began(row, state))
			use.waited += oneIf(c.now.Sub(since) > 2*max(longestWork, longestEarly)+sameTick)
		}
	}
	return use
}

// isOnlyPassed reports whether the watch shows that scheduled rows wait for their time in another state, and not in this one. One in a
// hundred may be stuck here, and is then an exception to the timeout.
func (c *clock) isOnlyPassed(state string) bool {
	use := c.dueUse[state]
	passed := use.leftEarly + use.cameLate
	waiting := where(c.states, func(other string) bool { return other != state && c.dueUse[other].showsWaiting() })
	mayWaitToo := slices.ContainsFunc(waiting, func(other string) bool { return c.leadToSameWork(state, other) })
	return passed >= many && use.waited <= passed/100 && len(waiting) > 0 && !mayWaitToo
}

// leadToSameWork reports whether two states lead to one that is no end, as queued and retrying lead to running.
func (c *clock) leadToSameWork(a, b string) bool {
	isWork := func(next string) bool { return c.moves[move{b, next}] > 0 && !c.isFinal(next) && !isCalledOff(next) }
	return slices.ContainsFunc(c.next(a), isWork)
}

// withoutDue returns a clock by which each wait begins when its row enters the state, as it does for a timeout.
func (c *clock) withoutDue() *clock {
	plain := *c
	plain.due, plain.mayBeEarly = "", nil
	return &plain
}

// limitsOf returns the time limits of a state, or the reason why it has none.
func (c *clock) limitsOf(state string, heldOut func(id string) bool) (limits []proposal, why string) {
	if column := c.secondDueTime(state); column != "" {
		return nil, "rows may wait there until their " + column
	}
	limit, why := c.timeout(state, heldOut)
	if c.mayBeEarly[state] && c.isOnlyPassed(state) {
		if fromEntry, whyNone := c.withoutDue().timeout(state, heldOut); whyNone == "" {
			limits = append(limits, proposal{Hint: fromEntry})
			// The times of an old row may include its wait in another state. The timeout is then loose, and the deadline stays beside it.
			if why != "" || fromEntry.Timeout <= limit.Timeout {
				return limits, ""
			}
		}
	}
	switch {
	case why != "":
		return nil, why
	case c.mayBeEarly[state]:
		return append(limits, c.afterDue(limit)), ""
	}
	return []proposal{{Hint: limit}}, ""
}

// WaitsForDueTime reports whether the watch has seen rows wait in a state until they are due, so that a timeout would accuse them.
func (g *Guard) WaitsForDueTime(state string) bool {
	return g.clock != nil && g.clock.dueUse[state].waited > 0 && g.clock.mayBeEarly[state] && !g.clock.isOnlyPassed(state)
}

// afterDue turns a timeout into a deadline that counts from the time for which a row is scheduled. A new due time renews it.
func (c *clock) afterDue(h mine.Hint) proposal {
	action := c.deadlineAction()
	state := c.stateDatum()
	state.action = action
	due := &datum{action: action, name: c.due, kind: typesv1.DataType_DATA_TYPE_TIME, of: c.Node, columns: []string{c.due}}
	due.value = c.timeValue(c.due)
	at := field("data", c.due)
	isLater := at + " > time"
	if column := c.Table.Column(c.due); !column.NotNull || column.Epoch != "" {
		isLater = "has(" + at + ") && " + isLater
	}
	h.Actions, h.Expect = []string{action}, []string{action}
	h.When = invariant.Among(field("data", state.name), []string{h.State})
	h.Within = fmt.Sprintf(`(%s ? %s - time : duration("0s")) + duration(%q)`, isLater, at, spec.FormatDuration(h.Timeout))
	h.Description += " of its " + c.due
	h.Name = "leaves-" + h.State
	h.State, h.Timeout = "", 0
	return proposal{Hint: h, data: []*datum{state, due}}
}

// startsDeadlines reports whether the steps of an action start deadlines.
func (g *Guard) startsDeadlines(action string) bool {
	return slices.ContainsFunc(g.Hints, func(h mine.Hint) bool { return isRenewedBy(action, h.Rule.Rule) })
}

// IsRenewed reports whether a rule is a deadline that a step of the instance's row starts anew.
func IsRenewed(r spec.Rule) bool { return isRenewedBy(dueAction, r) || isRenewedBy(rowAction, r) }

func isRenewedBy(action string, r spec.Rule) bool {
	return slices.Contains(r.Actions, action) && slices.Contains(r.Expect, action)
}

// openingTime returns the time from which the deadline of an existing row counts.
func (g *Guard) openingTime() string {
	c := g.clock
	value := g.timeValue(cmp.Or(g.Since.Column, c.created, c.due))
	if g.Since.Column != "" {
		return value
	}
	for _, state := range c.states {
		mayWait := c.mayBeEarly[state] && len(c.next(state)) > 0
		if stamp := c.stamp[state]; stamp != "" && mayWait {
			isThere := invariant.Among(g.state.expression(after), []string{state}) + " && " + g.markOf(stamp).test(after, true)
			value = fmt.Sprintf("%s ? %s : (%s)", isThere, field(after, stamp), value)
		}
	}
	return value
}
