package guess

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest/schema"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// A limit says in which states amounts of an instance's row may change, or rows of a child may come or go.
type limit struct {
	// It has either columns, or a tally with adds, removes or both.
	columns       []string
	tally         *tally
	adds, removes bool
	// within has the states that allow it. Columns may also change on the way into those of entering.
	within, entering []string
	// cancellations, unless it is nil, has all the states that forbid it. A state that nobody has seen yet is then allowed.
	cancellations []string
	// breach has the instances that got rows after a cancellation.
	breach breach
	// isSeen is set if a column changed in the watch.
	isSeen bool
	// counts is set if it only says that a column rises by 1 on the way into the state of entering.
	counts bool
}

// isFirmlyAbsent reports whether a state forbids what did not happen there. A short watch shows little, so many instances, the
// transitions or its name must speak for that.
func (u usage) isFirmlyAbsent(state string, anywhere int, isLine bool) bool {
	isSeldom := anywhere < 2*few && (anywhere > 0 || isLine)
	isOften := anywhere >= many && u.entered[state] >= 2*few
	isShown := !isSeldom && (u.entered[state] >= many || isOften)
	isOver := u.isFinal(state) || soundsDone(state) || isCalledOff(state)
	return isShown || isOver
}

// editLimits returns one for each amount of an instance's row that never changed, or changed often.
func (n *Node) editLimits(u usage, heldOut func(id string) bool) (limits []*limit) {
	for _, column := range n.amountsThatMatter() {
		within, entering := map[string]int{}, map[string]int{}
		changes := where(n.seen.changesOf(column), func(c schema.Change) bool { return !heldOut(n.Name + "-" + identity(n.Table, c.After)) })
		for _, c := range changes {
			if to := n.state.of(c.After); to == n.state.of(c.Before) {
				within[to]++
			} else {
				entering[to]++
			}
		}
		// A column that begins at 0 waits for something that may be rare.
		isGiven := len(where(n.seen.inserts, func(row schema.Row) bool { return numberIn(row, column) != 0 })) >= few
		isMain := n.main() != nil && slices.Contains(n.main().columns, column)
		isShown := len(changes) == 0 && isGiven || len(changes) >= 2*few
		lacksState := n.journal != nil && len(changes) > 0 // the row of a journal's owner does not tell its state
		if !isMain && !isShown || lacksState {
			continue
		}
		l := &limit{columns: []string{column}, isSeen: len(changes) > 0}
		for _, state := range u.states {
			// An application may fix an amount on the way into a state, and clear it when it calls something off.
			isEntryShown := u.entered[state] >= many || u.entered[state] >= few && !isCalledOff(state)
			switch {
			case within[state] > 0 || !u.isFirmlyAbsent(state, len(changes), false):
				l.within = append(l.within, state)
			case entering[state] > 0 || !isEntryShown && n.journal == nil:
				l.entering = append(l.entering, state)
			}
		}
		limits = append(limits, l)
	}
	if kind := n.fixedKind(); kind != nil {
		limits = append(limits, &limit{columns: []string{kind.column}})
	}
	return where(limits, func(l *limit) bool { return len(l.within) < len(u.states) })
}

// freezesAmount reports whether a limit fixes the chief amount of the workflow, or another amount that was edited in some state.
// What was paid or refunded is not meant: it follows payments, which may come late.
func (n *Node) freezesAmount(l *limit) bool {
	if l.tally != nil || l.counts {
		return false
	}
	return slices.ContainsFunc(n.measures, func(m *measure) bool {
		isChief := m.main && n.Parent == nil
		isEdited := l.isSeen && len(l.within) > 0
		isOwed := n.isMoney(m) && !n.isTaken(m)
		freezes := isChief || isEdited && isOwed
		return freezes && slices.Contains(m.columns, l.columns[0])
	})
}

// fixedKind returns the column that says what kind of thing an instance is, if no change of it was seen.
func (n *Node) fixedKind() *axis {
	kind, _ := n.kind()
	if kind == nil || !kindWords.ends(stemOf(kind.column)) || !n.isTrait(kind) {
		return nil
	}
	return kind
}

// rowLimits returns one for the rows of a tally that come, and one for those that go.
func (t *tally) rowLimits(u usage, heldOut func(id string) bool) (limits []*limit) {
	if t.of.uncounted != "" {
		return nil
	}
	for _, action := range []string{t.add(), t.remove()} {
		l := &limit{tally: t, adds: action == t.add(), removes: action == t.remove()}
		l.within = where(u.states, func(state string) bool { return !t.isForbidden(action, state, u, heldOut) })
		mayBeNever := l.removes && len(t.of.Table.Key) > 0
		if len(l.within) < len(u.states) && (len(l.within) > 0 || mayBeNever) {
			limits = append(limits, l)
		}
	}
	return limits
}

func (t *tally) isForbidden(action, state string, u usage, heldOut func(id string) bool) bool {
	n := t.of
	here, anywhere := u.times(state, action)
	if n.isLine() { // where lines come, they may go
		here, anywhere = u.times(state, t.add(), t.remove())
	}
	mayGo := endedWords.in(state) || anywhere == 0 && n.takesBack() // what was called off may be cleared away
	switch {
	case here > 0:
		return false
	case action == t.remove() && mayGo:
		return false
	case action == t.add() && !n.isLine():
		if a := t.arrivalsIn(state, heldOut); a.cameBefore() || a.seemsLate() { // rows may come later than a watch lasts
			return false
		}
		isShown := u.entered[state] >= 2*few
		mayReturn := refundWords.in(n.Table.Name) || len(n.parts()) > 1
		isTooLate := endedWords.in(state) && (!mayReturn || isShown)
		return anywhere >= many && isShown || isTooLate
	}
	return u.isFirmlyAbsent(state, anywhere, n.isLine())
}

// takesBack reports whether rows are known to stop counting.
func (n *Node) takesBack() bool {
	stops := func(from, to string) bool {
		return slices.Contains(n.fates.done, from) && to != Gap && !slices.Contains(n.fates.done, to)
	}
	if n.History != nil {
		for _, life := range n.History.Lives {
			for i := 1; i < len(life); i++ {
				if stops(life[i-1], life[i]) {
					return true
				}
			}
		}
	}
	isUntraced := len(n.fates.done) > 0 && (n.History == nil || n.History.Unused != "")
	watched := ways{moves: n.state.moves(n.seen), states: n.fates.known}
	mayHaveStopped := func(state string) bool { return !watched.isEntered(state) && !slices.Contains(n.fates.done, state) }
	if isUntraced && slices.ContainsFunc(n.state.values(n.seen.existing), mayHaveStopped) {
		return true
	}
	return !n.isLine() && slices.ContainsFunc(n.seen.latest, n.isDeleted)
}

// isBrokenBy is a check. The rows of a transaction may be written before or after its change of state.
func (l *limit) isBrokenBy(before, now *family) bool {
	switch {
	case before == nil, slices.Contains(l.within, now.state):
		return false
	case l.counts:
		enters := before.state != now.state && slices.Contains(l.entering, now.state)
		return enters && riseOf(l.columns[0], before.head.values, now.head.values) != 1
	case l.tally == nil:
		changed := slices.ContainsFunc(l.columns, func(c string) bool { return before.head.values[c] != now.head.values[c] })
		return changed && (before.state == now.state || !slices.Contains(l.entering, now.state))
	case slices.Contains(l.within, before.state):
		return false
	}
	isAdded := l.adds && l.tally.hasMore(now, before)
	return isAdded || l.removes && l.tally.hasMore(before, now)
}

// hasMore reports whether a row counts in one family that the other lacks, or has with another amount.
func (t *tally) hasMore(f, other *family) bool {
	main := t.of.main()
	isAlike := func(a, b *stored) bool {
		hasAmount := main == nil || main.of(a.values) == main.of(b.values)
		return t.counts(b) && a.key == b.key && hasAmount
	}
	return slices.ContainsFunc(f.below[t.of], func(r *stored) bool {
		return t.counts(r) && !slices.ContainsFunc(other.below[t.of], func(o *stored) bool { return isAlike(r, o) })
	})
}

// joinLimits makes one limit of those that are about the same table, and have the same states.
func joinLimits(all []*limit) (joined []*limit) {
	for _, l := range all {
		i := slices.IndexFunc(joined, func(o *limit) bool {
			hasRoom := len(o.columns) < maxJoinedColumns && !o.counts && !l.counts
			isAlike := hasRoom && o.tally == l.tally && o.isSeen == l.isSeen && l.cancellations == nil
			return isAlike && slices.Equal(o.within, l.within) && slices.Equal(o.entering, l.entering)
		})
		if i < 0 {
			joined = append(joined, new(*l))
			continue
		}
		joined[i].columns = slices.Concat(joined[i].columns, l.columns)
		joined[i].adds = joined[i].adds || l.adds
		joined[i].removes = joined[i].removes || l.removes
	}
	return joined
}

// maxJoinedColumns keeps the expression of a limit within the size that a rule may have.
const maxJoinedColumns = 4

// TooLate follows the name of a child in the name of the rule that forbids its new rows after a cancellation.
const TooLate = "-too-late"

// rule returns the limit of the instances of a node as a rule.
func (l *limit) rule(n *Node) proposal {
	if l.counts {
		return l.counterRule(n)
	}
	if l.tally == nil {
		return l.editRule(n)
	}
	t := l.tally
	r := spec.Rule{Require: invariant.Among("state", l.within)}
	var verbs []string
	if l.adds {
		r.Actions = append(r.Actions, t.add())
		r.Name = t.name + "-added"
		verbs = append(verbs, "added")
	}
	if l.removes {
		r.Actions = append(r.Actions, t.remove())
		r.Name = t.name + "-changed"
		verbs = append(verbs, "changed or removed")
	}
	subject := t.qualified("Rows of " + t.of.Table.Name)
	r.Description = fmt.Sprintf("%s are %s only in %s", subject, strings.Join(verbs, ", "), strings.Join(l.within, " or "))
	switch {
	case l.cancellations != nil:
		r.Name = strings.TrimPrefix(plain(t.kind)+"_"+t.of.Name, "_") + TooLate
		r.Require = invariant.NotAmong("state", l.cancellations)
		r.Description = subject + " are not added in " + strings.Join(l.cancellations, " or ")
	case len(l.within) == 0: // a rule on the action itself could never hold
		r.Actions = []string{commitAction}
		r.Require = field("count", t.remove()) + " == 0"
		r.Description = subject + " are never changed or removed"
	}
	p := proposal{Hint: mine.Hint{Rule: mine.Rule{Rule: r}}, tallies: []*tally{t}}
	l.breach.addTo(&p.Hint, "It seems to have got a row of "+t.of.Table.Name+" after it had entered its state.")
	return p
}

// editRule compares the step of a row with the one before it. Each has all values and the state of one change, so the order of the
// other steps in a transaction cannot excuse it.
func (l *limit) editRule(n *Node) proposal {
	var p proposal
	previous := field("last", rowAction)
	var same, changed []string
	for _, c := range l.columns {
		if kind := n.fixedKind(); kind != nil && kind.column == c {
			p.data = append(p.data, n.datumOf(kind, rowAction))
		} else {
			p.data = append(p.data, n.dataOf(&measure{columns: []string{c}}, rowAction)...)
		}
		same = append(same, field("data", c)+" == "+field(previous, c))
		changed = append(changed, field("data", c)+" != "+field(previous, c))
	}
	state := "state"
	if n.journal == nil && len(l.within)+len(l.entering) > 0 {
		p.data = append(p.data, n.stateDatum())
		state = field("data", n.stateDatum().name)
	}
	var allowed, places []string
	if len(l.within) > 0 {
		allowed = append(allowed, invariant.Among(state, l.within))
		places = append(places, "in "+strings.Join(l.within, " or "))
	}
	if len(l.entering) > 0 {
		allowed = append(allowed, fmt.Sprintf("%s && %s != %s", invariant.Among(state, l.entering), state, field(previous, n.stateDatum().name)))
		places = append(places, "on the way into "+strings.Join(l.entering, " or "))
	}
	subject := strings.Join(l.columns, " and ") + " of " + n.Table.Name
	r := spec.Rule{Name: l.columns[0] + "-changed", Actions: []string{rowAction}}
	// Under a when, the rule would count as never checked as long as no row is updated.
	r.Require = strings.Join(append([]string{field("count", rowAction) + " == 0", strings.Join(same, " && ")}, allowed...), " || ")
	r.Description = subject + " may change only " + strings.Join(places, ", or ")
	switch {
	case len(allowed) == 0:
		r.Description = subject + " may never change"
	case l.isSeen: // then a false alarm can be told from the changes that were right
		r.When = field("count", rowAction) + " > 0 && " + grouped(changed)
		r.Require = strings.Join(allowed, " || ")
	}
	p.Hint = mine.Hint{Rule: mine.Rule{Rule: r}}
	return p
}

// grouped joins conditions of which one must hold, so that && may follow.
func grouped(conditions []string) string {
	if len(conditions) == 1 {
		return conditions[0]
	}
	return "(" + strings.Join(conditions, " || ") + ")"
}

// stateDatum has the state of a row beside its other values.
func (n *Node) stateDatum() *datum {
	name := unique("state", "_", func(name string) bool { return n.Table.Column(name) != nil && !n.state.has(name) })
	d := &datum{action: rowAction, name: name, kind: typesv1.DataType_DATA_TYPE_TEXT, of: n, value: n.state.expression(after)}
	for _, a := range n.state {
		d.columns = append(d.columns, a.column)
	}
	return d
}
