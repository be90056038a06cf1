package guess

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/attach/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/logs/mine"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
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
	for _, column := range slices.DeleteFunc(columnNames(c.Table, isTime), bookkeepingWords.in) {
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
	return best
}

// isAwaited reports whether a time lies ahead in some rows, but in none that has finished, as a time of expiry would.
func (c *clock) isAwaited(column string) bool {
	ahead := where(c.seen.versions, func(row schema.Row) bool { return sampledTime(row[column]).Sub(c.now) > leastLimit })
	hasFinished := func(state string) bool { return c.isFinal(state) && !isCalledOff(state) }
	return len(ahead) > 0 && !slices.ContainsFunc(c.state.values(ahead), hasFinished)
}

// hasStarted reports whether no row was in a state before it was due, and the watch or a name such as running or started_at shows
// that this is no chance.
func (c *clock) hasStarted(state string) bool {
	isAhead := func(row schema.Row) bool { return c.state.of(row) == state && sampledTime(row[c.due]).After(c.now) }
	soundsStarted := runningWords.has(plain(state)) && len(c.dueUse[state].awaited) == 0
	isNamed := soundsStarted || startedWords.in(c.stamp[state])
	isShown := c.isOnlyPassed(state) && c.dueUse[state].leftEarly == 0
	return (isNamed || isShown) && !slices.ContainsFunc(c.seen.versions, isAhead)
}

// A dueUse is what the watch shows of the scheduled rows in one state.
type dueUse struct {
	// awaited has, for each row that stayed until it was due or still waits, how long before its due time it came.
	awaited []time.Duration
	// leftEarly counts the rows that went on before they were due, and cameLate those that had waited elsewhere and were due on arrival.
	leftEarly, cameLate int
	// longestPassage is the longest watched stay of those rows.
	longestPassage time.Duration
}

// timeUntilDue is negative for a row that has no due time.
func (c *clock) timeUntilDue(row schema.Row, at time.Time) time.Duration {
	return sampledTime(row[c.due]).Sub(at)
}

func (c *clock) isEarly(row schema.Row, at time.Time) bool { return c.timeUntilDue(row, at) > sameTick }

// dueUseOf returns how rows treat their due time in a state.
func (c *clock) dueUseOf(state string) (use dueUse) {
	entered, wasEarly := map[string]time.Time{}, map[string]bool{}
	for _, change := range c.seen.changes {
		key := identity(c.Table, change.After)
		was := change.Before != nil && c.state.of(change.Before) == state
		is := c.state.of(change.After) == state
		since, isWatched := entered[key]
		goesOn := was && !is && !isCalledOff(c.state.of(change.After))
		switch {
		case is && !was:
			entered[key] = change.Time
		case !goesOn || !isWatched: // this change ends no stay that the watch has seen whole
		case c.isEarly(change.Before, change.Time):
			use.leftEarly++
			use.longestPassage = max(use.longestPassage, change.Time.Sub(since))
		case c.isEarly(change.Before, since):
			use.awaited = append(use.awaited, c.timeUntilDue(change.Before, since))
		case wasEarly[key]:
			use.cameLate++
			use.longestPassage = max(use.longestPassage, change.Time.Sub(since))
		}
		wasEarly[key] = wasEarly[key] || c.isEarly(change.After, change.Time)
	}
	for _, row := range c.seen.latest {
		key := identity(c.Table, row)
		if c.state.of(row) != state || c.seen.deleted[key] || !c.isEarly(row, c.now) {
			continue
		}
		since := cmp.Or(entered[key], c.withoutDue().began(row, state))
		if isPassing := c.now.Sub(since) <= 2*use.longestPassage+sameTick; !isPassing {
			use.awaited = append(use.awaited, c.timeUntilDue(row, since))
		}
	}
	return use
}

// isOnlyPassed reports whether the watch shows that scheduled rows wait for their time in another state, and never in this one.
func (c *clock) isOnlyPassed(state string) bool {
	use := c.dueUse[state]
	isAwaitedIn := func(other string) bool { return len(c.dueUse[other].awaited) >= few }
	return len(use.awaited) == 0 && use.leftEarly+use.cameLate >= many && slices.ContainsFunc(c.states, isAwaitedIn)
}

// withoutDue returns a clock by which each wait begins when its row enters the state, as it does for a timeout.
func (c *clock) withoutDue() *clock {
	plain := *c
	plain.due, plain.mayBeEarly = "", nil
	return &plain
}

// limitsOf returns the time limits of a state, or the reason why it has none.
func (c *clock) limitsOf(state string, heldOut func(id string) bool) (limits []proposal, why string) {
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

// AccusesScheduledWork reports whether rows wait in a state for due times that lie beyond a timeout.
func (g *Guard) AccusesScheduledWork(state string, timeout time.Duration) bool {
	isBeyond := func(untilDue time.Duration) bool { return untilDue > timeout }
	return g.clock != nil && len(where(g.clock.dueUse[state].awaited, isBeyond)) >= few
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
	for _, state := range c.states {
		if stamp := c.stamp[state]; g.Since.Column == "" && stamp != "" && c.mayBeEarly[state] && len(c.next(state)) > 0 {
			isThere := invariant.Among(g.state.expression(after), []string{state}) + " && " + g.markOf(stamp).test(after, true)
			value = fmt.Sprintf("%s ? %s : (%s)", isThere, field(after, stamp), value)
		}
	}
	return value
}
