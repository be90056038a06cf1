package guess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
)

// How long instances stay in a state is read from the history and from the times in the rows, so no long watch is needed. The commits of
// the watch can raise a limit, but give none by themselves.

// finishes is the question that the timeouts answer.
const finishes = "Does the work finish?"

// leastLimit lets a worker restart.
const leastLimit = time.Minute

// One watched wait in so many does not set a limit: its instance may have been stuck, and repaired.
const rarely = 200

// A clock says what the times in the rows of a node mean.
type clock struct {
	*Node
	usage
	// now is when the watch has ended, and changes are its inserts and updates. Both are timed by the clock that writes the rows.
	now     time.Time
	changes []schema.Change
	// created and due are columns, and may be empty.
	created, due string
	// sets has the columns that each change into a state sets. stamp has the one of them that no other change sets, and that therefore
	// still tells when a row came after it has left.
	sets  map[string][]string
	stamp map[string]string
	// mayBeEarly has the states in which a row may be before it is due.
	mayBeEarly map[string]bool
	// dueUse has, for each state, how rows treat their due time there. It is empty without a due column.
	dueUse map[string]dueUse
}

func (n *Node) clockOf(u usage, now time.Time) *clock {
	c := &clock{Node: n, usage: u, now: now, sets: map[string][]string{}, stamp: map[string]string{}, mayBeEarly: map[string]bool{}}
	c.created = cmp.Or(timesNamed(n.Table, creationWords, "")...)
	c.advance(c.lead())
	c.due = c.dueColumn()
	times := columnNames(n.Table, func(column schema.Column) bool { return isMilestone(column) && isTime(column) && column.Name != c.due })
	for _, state := range u.states {
		enters := func(u schema.Change) bool { return n.state.of(u.After) == state && n.state.of(u.Before) != state }
		entries := where(n.seen.updates, enters)
		for _, column := range times {
			mark := n.markOf(column)
			keeps := func(u schema.Change) bool { return u.Before[column] == u.After[column] || !mark.isSet(u.After) }
			isSet := len(entries) > 0 && !slices.ContainsFunc(entries, keeps)
			isNamed := len(entries) == 0 && mark.word == plain(state)
			if !isSet && !isNamed {
				continue
			}
			c.sets[state] = append(c.sets[state], column)
			isShared := slices.ContainsFunc(n.seen.updates, func(u schema.Change) bool { return !keeps(u) && !enters(u) })
			if !isShared {
				c.stamp[state] = cmp.Or(c.stamp[state], column)
			}
		}
	}
	if c.due == "" {
		return c
	}
	c.dueUse = map[string]dueUse{}
	for _, state := range u.waitingStates() {
		c.dueUse[state] = c.dueUseOf(state)
	}
	for _, state := range u.states {
		c.mayBeEarly[state] = !c.hasStarted(state)
	}
	return c
}

// A wait is one stay of a row in a state, which has ended.
type wait struct {
	key    string
	began  time.Time
	lasted time.Duration
}

// waits is how long instances have stayed in one state.
type waits struct {
	ended []wait
	// open has the time since which each instance has stayed that is still there.
	open map[string]time.Time
}

func (w *waits) add(key string, from, until time.Time) {
	if !from.IsZero() && !until.Before(from) {
		w.ended = append(w.ended, wait{key, from, until.Sub(from)})
	}
}

// spread returns the median of the ended waits, the longest usual one, and the longest. They are 0 without waits.
func (w *waits) spread() (median, usual, longest time.Duration) {
	count := len(w.ended)
	if count == 0 {
		return 0, 0, 0
	}
	sorted := slices.SortedFunc(slices.Values(w.ended), func(a, b wait) int { return cmp.Compare(a.lasted, b.lasted) })
	return sorted[count/2].lasted, sorted[count-1-count/rarely].lasted, sorted[count-1].lasted
}

// slowestBefore returns the longest ended wait of the rows that did not come to the state in the watch.
func (w *waits) slowestBefore(came map[string]bool) (slowest wait) {
	for _, one := range w.ended {
		if !came[one.key] && one.lasted > slowest.lasted {
			slowest = one
		}
	}
	return slowest
}

// briefWarning stands beside a limit whose waits are brief evidence.
const briefWarning = "Warning: most of these waits come from a few hours or less, as in a test run. Raise the limit if real work may wait longer."

// boundWarning stands beside a limit that is far above the waits of the watch, of which it names the longest.
const boundWarning = "That is from an old row, and may include its time in other states. In the watch, the longest was %s."

// isBrief reports whether the ended waits come from a short time. Some old rows, or an earlier run of the same tests, change nothing.
func (w *waits) isBrief() bool {
	const busiestHours = 3
	byHour := map[int64]int{}
	for _, one := range w.ended {
		byHour[one.began.Truncate(time.Hour).Unix()]++
	}
	counts := slices.Sorted(maps.Values(byHour))
	others := 0
	for _, count := range counts[:max(0, len(counts)-busiestHours)] {
		others += count
	}
	return others < min(many, len(w.ended)/2)
}

// ofHistory returns the waits that the entries of a history show, and since when each row has had its last state there.
func (c *clock) ofHistory(state string) (w waits, since map[string]time.Time) {
	since = map[string]time.Time{}
	h := c.History
	if h == nil || h.time == "" {
		return w, since
	}
	entries := groupedBy(h.entries, h.columns)
	for _, row := range c.rows {
		var at time.Time
		if c.created != "" && c.Table.Column(c.created).Kind == h.Table.Column(h.time).Kind {
			at = sampledTime(row[c.created])
		}
		present := ""
		for _, e := range entries[valuesOf(row, h.targets)] {
			from, to := h.chosen.of(e, c.state[0].column)
			if present == "" && from != "" {
				present = c.state[0].nameOf(from)
			}
			if to == "" || c.state[0].nameOf(to) == present {
				continue
			}
			if present == state {
				w.add(identity(c.Table, row), at, sampledTime(e[h.time]))
			}
			present, at = c.state[0].nameOf(to), sampledTime(e[h.time])
		}
		if present == state {
			since[identity(c.Table, row)] = at
		}
	}
	return w, since
}

// began returns when a row entered a state, or an earlier time. A row that is scheduled for later begins to wait only then.
func (c *clock) began(row schema.Row, state string) time.Time {
	at := sampledTime(row[cmp.Or(c.stamp[state], c.created)])
	if c.stamp[state] == "" && c.state.of(row) == state {
		for _, column := range append([]string{c.Since.Column}, c.sets[state]...) {
			at = latest(at, sampledTime(row[column]))
		}
	}
	return latest(at, sampledTime(row[c.due]))
}

// ofRows returns the waits of the rows that have left a state, or longer ones: each ends with the next time that the row has. A row that
// can still come to the state may never have been there, so it counts only if the others are too few.
func (c *clock) ofRows(state string) waits {
	var all, past waits
	later := reach(c.moves, state)[1:]
	var ends []string
	for _, next := range later {
		ends = append(ends, without(c.sets[next], c.sets[state])...)
	}
	for _, row := range c.seen.latest {
		from := c.began(row, state)
		if !slices.Contains(later, c.state.of(row)) || c.stamp[state] != "" && sampledTime(row[c.stamp[state]]).IsZero() {
			continue
		}
		until := sampledTime(row[c.Since.Column])
		for _, column := range slices.Concat(ends, c.sets[c.state.of(row)]) {
			if at := sampledTime(row[column]); !at.Before(from) && (until.IsZero() || at.Before(until)) {
				until = at
			}
		}
		all.add(identity(c.Table, row), from, until)
		if c.stamp[state] != "" || !slices.Contains(reach(c.moves, c.state.of(row)), state) {
			past.add(identity(c.Table, row), from, until)
		}
	}
	if len(past.ended) < many {
		return all
	}
	return past
}

// ofWatch returns the waits between two commits of the watch, and the keys of the rows that came to the state in it.
func (c *clock) ofWatch(state string, heldOut func(id string) bool) (w waits, came map[string]bool) {
	came = map[string]bool{}
	if c.journal != nil {
		return w, came
	}
	entered := map[string]time.Time{}
	for _, change := range c.changes {
		if change.Before != nil && c.state.of(change.Before) == c.state.of(change.After) {
			continue
		}
		key := identity(c.Table, change.After)
		if at, waited := entered[key]; waited && !heldOut(c.Name+"-"+key) {
			if c.mayBeEarly[state] {
				at = latest(at, sampledTime(change.Before[c.due]))
			}
			w.add(key, at, change.Time)
		}
		delete(entered, key)
		if c.state.of(change.After) == state {
			entered[key], came[key] = change.Time, true
		}
	}
	return w, came
}

// ofTouched returns since when each row has waited that is still in a state, and that the watch saw updated there. Such an update may set
// the row's times anew, but only a new due time ends its wait.
func (c *clock) ofTouched(state string) map[string]time.Time {
	entered, open := map[string]time.Time{}, map[string]time.Time{}
	for _, change := range c.changes {
		key := identity(c.Table, change.After)
		stays := change.Before != nil && c.state.of(change.Before) == state && c.state.of(change.After) == state
		switch {
		case !stays || change.Before[c.due] != change.After[c.due]:
			entered[key] = latest(change.Time, sampledTime(change.After[c.due]))
			delete(open, key)
		case !c.seen.deleted[key]:
			entered[key] = cmp.Or(entered[key], c.began(change.Before, state))
			open[key] = entered[key]
		}
	}
	return open
}

// waitsIn takes the waits of the history if that has enough, and else those of the rows.
func (c *clock) waitsIn(state string) waits {
	w, since := c.ofHistory(state)
	if len(w.ended) < many && c.journal == nil {
		w = c.ofRows(state)
	}
	w.open = since
	touched := c.ofTouched(state)
	for _, row := range c.seen.latest {
		key := identity(c.Table, row)
		switch {
		case c.journal != nil:
		case c.state.of(row) == state && !c.seen.deleted[key]:
			w.open[key] = latest(since[key], cmp.Or(touched[key], c.began(row, state)))
		default: // it has left during the watch
			delete(w.open, key)
		}
	}
	return w
}

func latest(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// timeout returns the hint for a state, or the reason why there is none. It leaves the waits that began in the watch to the judge.
func (c *clock) timeout(state string, heldOut func(id string) bool) (h mine.Hint, why string) {
	w := c.waitsIn(state)
	if len(w.ended) < many {
		return h, "too few times in a history or in the rows show how long it takes"
	}
	watched, came := c.ofWatch(state, heldOut)
	median, usual, longest := w.spread()
	watchedMedian, watchedUsual, watchedLongest := watched.spread()
	if len(watched.ended) >= many { // these are exact
		median = watchedMedian
	}
	usual = max(usual, watchedUsual)
	h.State, h.Name = state, "timeout-"+state
	h.Waits = &mine.Waits{Median: median, Longest: max(longest, watchedLongest)}
	h.Timeout = max(leastLimit, amend.LimitFor(usual))
	if !slices.ContainsFunc(w.ended, func(one wait) bool { return c.now.Sub(one.began) >= h.Timeout }) {
		return h, "the rows are too young to show how long it may take"
	}
	slowest := w.slowestBefore(came)
	if slowest.lasted > h.Timeout { // the row went on, so it may be right
		h.Usual, h.Timeout = h.Timeout, amend.LimitFor(slowest.lasted)
	}
	if slowest.lasted > max(leastLimit, watchedLongest) {
		h.Slowest = c.Name + "-" + slowest.key
	}
	resting := 0
	for _, since := range w.open {
		if since.IsZero() || c.now.Sub(since) > max(usual, leastLimit) {
			resting++
		}
	}
	if few*resting > len(w.ended) {
		return h, "many instances stay in the states that others leave"
	}
	maps.DeleteFunc(w.open, func(key string, _ time.Time) bool { return came[key] })
	if c.mayBeEarly[state] && !c.tellsChanges() { // each update renews the deadline, so the judge cannot find these
		maps.Copy(w.open, c.ofTouched(state))
	}
	h.Exceptions = c.overdue(state, w.open, h.Timeout)
	h.Support = len(where(w.ended, func(one wait) bool { return one.lasted <= h.Timeout }))
	for i, row := range h.Exceptions {
		h.Exceptions[i].Existing = !came[strings.TrimPrefix(row.ID, c.Name+"-")]
	}
	h.Broken = len(h.Exceptions)
	h.Exceptions = h.Exceptions[:min(h.Broken, mine.MaxExceptions)]
	if w.isBrief() {
		h.Warning = briefWarning
	}
	if len(watched.ended) >= many && c.stamp[state] == "" && longest > max(leastLimit, 2*watchedLongest) {
		h.Warning = strings.TrimSpace(fmt.Sprintf(boundWarning, spec.FormatDuration(watchedLongest.Round(time.Second))) + " " + h.Warning)
	}
	h.Counted = true
	h.Description = fmt.Sprintf("A row of %s leaves %s within %s", c.Table.Name, state, spec.FormatDuration(h.Timeout))
	return h, ""
}

// overdue returns the rows that have stayed in a state for longer than a limit. open has since when each has been there.
func (c *clock) overdue(state string, open map[string]time.Time, limit time.Duration) (rows []mine.Exception) {
	for _, key := range sortedKeys(open) {
		if since := open[key]; !since.IsZero() && c.now.Sub(since) > limit {
			reason := fmt.Sprintf("It has been in %q since %s.", state, since.UTC().Format(time.RFC3339))
			rows = append(rows, mine.Exception{ID: c.Name + "-" + key, Existing: true, Reason: reason})
		}
	}
	return rows
}

// Overdue returns the rows that break a timeout at the end of the watch, as far as their own times show.
func (g *Guard) Overdue(state string, limit time.Duration) []mine.Exception {
	if g.clock == nil {
		return nil
	}
	c := g.clock
	if c.mayBeEarly[state] {
		c = c.withoutDue()
	}
	return c.overdue(state, c.waitsIn(state).open, limit)
}

// Lingering has the rows that have been in a state for over a day, whatever its limit.
type Lingering struct {
	State string
	Rows  []mine.Exception
	// IsUnusual is set if the watch has seen many waits in the state, and nearly all of them end.
	IsUnusual bool
}

// lingering counts a row's wait from its due time, unless the watched rows do not wait for that time.
func (c *clock) lingering(state string, heldOut func(id string) bool) Lingering {
	watched, came := c.ofWatch(state, heldOut)
	_, _, longest := watched.spread()
	open, unfinished := map[string]time.Time{}, 0
	for _, row := range where(c.seen.latest, func(row schema.Row) bool { return c.state.of(row) == state }) {
		key := identity(c.Table, row)
		since := sampledTime(row[cmp.Or(c.stamp[state], c.Since.Column)])
		switch {
		case c.seen.deleted[key]:
		case came[key]:
			unfinished++
		case since.IsZero():
		case c.dueUse[state].leftEarly >= many:
			open[key] = since
		default:
			open[key] = c.began(row, state)
		}
	}
	return Lingering{
		State:     state,
		Rows:      c.overdue(state, open, max(24*time.Hour, 2*longest)),
		IsUnusual: len(came) >= many && 10*unfinished <= len(came),
	}
}

// waitingStates returns the states from which instances are meant to go on.
func (u usage) waitingStates() []string {
	return where(u.states, func(state string) bool { return len(u.next(state)) > 0 && !isCalledOff(state) })
}

// addWaits gives a timeout to each state that instances leave in time.
func (gs *Guards) addWaits(g *Guard, u usage, heldOut func(id string) bool) {
	states := u.waitingStates()
	if len(states) == 0 {
		return
	}
	question := ""
	if g.Parent == nil {
		question = finishes
		gs.Answers = append(gs.Answers, Answer{Question: finishes})
	}
	c := g.clockOf(u, gs.end)
	g.clock = c
	g.UpdatesRenew = !g.tellsChanges() || g.hasRowDeadlines
	for _, state := range states {
		limits, why := c.limitsOf(state, heldOut)
		if why != "" {
			g.Untimed = append(g.Untimed, Untimed{state, why})
			continue
		}
		if strings.Contains(limits[0].Warning, briefWarning) {
			g.BrieflyTimed = append(g.BrieflyTimed, state)
		}
		g.Lingering = append(g.Lingering, c.lingering(state, heldOut))
		for _, limit := range limits {
			gs.add(g, limit, question)
		}
	}
	if len(g.Untimed) < len(states) {
		g.OtherDueTimes = c.otherDueTimes()
	}
	if a := gs.answerTo(question); a != nil && len(g.Untimed) > 0 {
		a.Why = g.Untimed[0].Why
	}
}

// Untimed is a state that instances leave, and that has no timeout.
type Untimed struct{ State, Why string }
