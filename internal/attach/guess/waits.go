package guess

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/spexio/spex/internal/attach/invariant"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/logs/mine"
	"github.com/spexio/spex/internal/verdict/amend"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/spec"
)

// How long instances stay in a state is read from the history and from the times in the rows, so no long watch is needed.

// finishes is the question that the timeouts answer.
const finishes = "Does the work finish?"

// leastLimit lets a worker restart.
const leastLimit = time.Minute

// dueWords name the column before whose time a row is not to be worked on.
var dueWords = vocabularyOf("scheduled schedule run due next available execute perform process deliver send visible after before")

// A clock says what the times in the rows of a node mean.
type clock struct {
	*Node
	usage
	// created and due are columns, and may be empty. entry has the column that the change into a state sets.
	created, due string
	entry        map[string]string
}

func (n *Node) clockOf(u usage) clock {
	c := clock{Node: n, usage: u, entry: map[string]string{}, created: cmp.Or(timesNamed(n.Table, creationWords, "")...), due: n.dueColumn()}
	for _, state := range u.states {
		entries := where(n.seen.updates, func(u schema.Change) bool { return n.state.of(u.After) == state && n.state.of(u.Before) != state })
		c.entry[state] = cmp.Or(columnNames(n.Table, func(column schema.Column) bool {
			mark := n.markOf(column.Name)
			keeps := func(u schema.Change) bool {
				return u.Before[column.Name] == u.After[column.Name] || !mark.isSet(u.After)
			}
			isSet := len(entries) > 0 && !slices.ContainsFunc(entries, keeps)
			isNamed := len(entries) == 0 && mark.word == plain(state)
			isStamp := isMilestone(column) && isTime(column) && column.Name != c.due
			return isStamp && (isSet || isNamed)
		})...)
	}
	return c
}

func (n *Node) dueColumn() string {
	if n.journal != nil {
		return ""
	}
	return cmp.Or(columnNames(n.Table, func(c schema.Column) bool {
		return isTime(c) && dueWords.in(c.Name) && !bookkeepingWords.in(c.Name)
	})...)
}

// waits is how long instances have stayed in one state.
type waits struct {
	ended []time.Duration
	// began has the beginnings of the ended waits.
	began []time.Time
	// open has the time since which each instance has stayed that is still there.
	open map[string]time.Time
}

func (w *waits) add(from, until time.Time) {
	if from.IsZero() || until.Before(from) {
		return
	}
	w.ended = append(w.ended, until.Sub(from))
	w.began = append(w.began, from)
}

// briefWarning stands beside a limit whose waits are brief evidence.
const briefWarning = "Warning: most of these waits come from a few hours or less, as in a test run. Raise the limit if real work may wait longer."

// isBrief reports whether the ended waits come from a short time. Some old rows, or an earlier run of the same tests, change nothing.
func (w *waits) isBrief() bool {
	const busiestHours = 3
	byHour := map[int64]int{}
	for _, at := range w.began {
		byHour[at.Truncate(time.Hour).Unix()]++
	}
	counts := slices.Sorted(maps.Values(byHour))
	others := 0
	for _, count := range counts[:max(0, len(counts)-busiestHours)] {
		others += count
	}
	return others < min(many, len(w.began)/2)
}

// ofHistory returns the waits that the entries of a history show, and since when each row has had its last state there.
func (c clock) ofHistory(state string) (w waits, since map[string]time.Time) {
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
				w.add(at, sampledTime(e[h.time]))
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
func (c clock) began(row schema.Row, state string) time.Time {
	at := sampledTime(row[cmp.Or(c.entry[state], c.created)])
	if c.entry[state] == "" && c.state.of(row) == state {
		at = latest(at, sampledTime(row[c.Since.Column]))
	}
	return latest(at, sampledTime(row[c.due]))
}

// ofRows returns the waits of the rows that have left a state, or longer ones: each ends with the next time that the row has.
func (c clock) ofRows(state string) (w waits) {
	later := reach(c.moves, state)[1:]
	for _, row := range c.seen.latest {
		from := c.began(row, state)
		if !slices.Contains(later, c.state.of(row)) || c.entry[state] != "" && sampledTime(row[c.entry[state]]).IsZero() {
			continue
		}
		until := sampledTime(row[c.Since.Column])
		for _, next := range later {
			if at := sampledTime(row[c.entry[next]]); !at.Before(from) && (until.IsZero() || at.Before(until)) {
				until = at
			}
		}
		w.add(from, until)
	}
	return w
}

// waitsIn takes the waits of the history if that has enough, and else those of the rows.
func (c clock) waitsIn(state string) waits {
	w, since := c.ofHistory(state)
	if len(w.ended) < many && c.journal == nil {
		w = c.ofRows(state)
	}
	w.open = since
	for _, row := range c.seen.latest {
		key := identity(c.Table, row)
		switch {
		case c.journal != nil:
		case c.state.of(row) == state:
			w.open[key] = latest(since[key], c.began(row, state))
		default: // it has left during the watch
			delete(w.open, key)
		}
	}
	return w
}

func latest(a, b time.Time) time.Time { return slices.MaxFunc([]time.Time{a, b}, time.Time.Compare) }

// timeout returns the hint for a state, or the reason why there is none.
func (c clock) timeout(state string, now time.Time) (h mine.Hint, why string) {
	w := c.waitsIn(state)
	if len(w.ended) < many {
		return h, "too few times in a history or in the rows show how long it takes"
	}
	slices.Sort(w.ended)
	count := len(w.ended)
	h.State, h.Name = state, "timeout-"+state
	h.Waits = &mine.Waits{Median: w.ended[count/2], Longest: w.ended[count-1]}
	usual := w.ended[count-1-count/rarely] // an instance that was stuck and has been repaired must not set the limit
	h.Timeout = max(leastLimit, amend.LimitFor(usual))
	if now.Sub(slices.MinFunc(w.began, time.Time.Compare)) < h.Timeout {
		return h, "the rows are too young to show how long it may take"
	}
	h.Support = len(where(w.ended, func(wait time.Duration) bool { return wait <= h.Timeout }))
	h.Broken = count - h.Support
	resting := 0
	for _, key := range sortedKeys(w.open) {
		age := now.Sub(w.open[key])
		if w.open[key].IsZero() || age > max(usual, leastLimit) {
			resting++
		}
		if !w.open[key].IsZero() && age > h.Timeout {
			h.Broken++
			reason := fmt.Sprintf("It has been in %q since %s.", state, w.open[key].UTC().Format(time.RFC3339))
			h.Exceptions = append(h.Exceptions, mine.Exception{ID: c.Name + "-" + key, Existing: true, Reason: reason})
		}
	}
	if few*resting > count {
		return h, "many instances stay in the states that others leave"
	}
	h.Exceptions = h.Exceptions[:min(len(h.Exceptions), mine.MaxExceptions)]
	if w.isBrief() {
		h.Warning = briefWarning
	}
	h.Counted = true
	h.OneIn = many
	h.Description = fmt.Sprintf("A row of %s leaves %s within %s", c.Table.Name, state, spec.FormatDuration(h.Timeout))
	return h, ""
}

// addWaits gives a timeout to each state that instances leave in time.
func (gs *Guards) addWaits(g *Guard, u usage) {
	states := where(u.states, func(state string) bool { return len(u.next(state)) > 0 && !isCalledOff(state) })
	if len(states) == 0 {
		return
	}
	question := ""
	if g.Parent == nil {
		question = finishes
		gs.Answers = append(gs.Answers, Answer{Question: finishes})
	}
	c := g.clockOf(u)
	for _, state := range states {
		h, why := c.timeout(state, gs.end)
		if h.Warning != "" {
			g.BrieflyTimed = append(g.BrieflyTimed, state)
		}
		switch {
		case why != "":
			g.Untimed = append(g.Untimed, Untimed{state, why})
		case c.due != "" && c.entry[state] == "":
			gs.add(g, c.afterDue(h), question)
		default:
			gs.add(g, proposal{Hint: h}, question)
		}
	}
	if a := gs.answerTo(question); a != nil && len(g.Untimed) > 0 {
		a.Why = g.Untimed[0].Why
	}
}

// Untimed is a state that instances leave, and that has no timeout.
type Untimed struct{ State, Why string }

// afterDue turns a timeout into a deadline that counts from the time for which a row is scheduled. Each change of the row renews it.
func (c clock) afterDue(h mine.Hint) proposal {
	state := c.stateDatum()
	due := &datum{action: rowAction, name: c.due, kind: typesv1.DataType_DATA_TYPE_TIME, of: c.Node, columns: []string{c.due}, value: c.timeValue(c.due)}
	at := field("data", c.due)
	isLater := at + " > time"
	if column := c.Table.Column(c.due); !column.NotNull || column.Epoch != "" {
		isLater = "has(" + at + ") && " + isLater
	}
	h.Actions, h.Expect = []string{rowAction}, []string{rowAction}
	h.When = invariant.Among(field("data", state.name), []string{h.State})
	h.Within = fmt.Sprintf(`(%s ? %s - time : duration("0s")) + duration(%q)`, isLater, at, spec.FormatDuration(h.Timeout))
	h.Description += " of its " + c.due
	h.Name = "leaves-" + h.State
	h.State, h.Timeout = "", 0
	return proposal{Hint: h, data: []*datum{state, due}}
}

// openingTime continues the opening of a row with the time from which the deadline of an existing row counts, or is empty.
func (g *Guard) openingTime() string {
	if !slices.ContainsFunc(g.Hints, func(h mine.Hint) bool { return len(h.Expect) > 0 }) {
		return ""
	}
	column := cmp.Or(g.Since.Column, cmp.Or(timesNamed(g.Table, creationWords, "")...), g.dueColumn())
	return ", time: " + inFlow(g.timeValue(column))
}
