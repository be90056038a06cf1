package guess

import (
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/internal/draft/mine"
)

// aftermathWords name the children and the kinds of rows that are meant to follow a cancellation, even if no row shows that.
var aftermathWords = vocabularyOf("refund chargeback return reversal note memo")

// Late rows are a habit of the application if more than one in habitOneIn instances get them. Among existing instances, they are
// exceptions up to one in exceptionOneIn.
const habitOneIn, exceptionOneIn = 4, 30

// arrivals is what the instances show of the rows of a tally in one state.
type arrivals struct {
	// watched counts the instances that entered the state in the watch, and watchedWithRows those that had rows then.
	watched, watchedWithRows int
	// onEntry counts the watched instances that got a row together with the state, and afterEntry those that got one later.
	onEntry, afterEntry int
	// existing counts the instances that were found in the state, and existingWithRows those that had rows.
	existing, existingWithRows int
	// watchedRows counts the rows with which the watched instances entered the state, and existingRows those of the existing ones.
	watchedRows, existingRows int
	// late has the existing instances with a row that is younger than their state.
	late []string
	// undated counts the other existing instances with rows whose times cannot show that they are older than the state.
	undated int
	// isHome is set if most existing instances with rows are in this state, and have rows far more often than the others.
	isHome bool
}

func (a arrivals) cameInWatch() bool { return a.onEntry+a.afterEntry > 0 }

// cameBefore reports whether the times of the existing rows show more than rare exceptions.
func (a arrivals) cameBefore() bool { return len(a.late) > max(1, a.existing/exceptionOneIn) }

// areBroughtAlong reports whether the watched instances entered the state with at least 3/4 as many rows each as the existing ones have.
func (a arrivals) areBroughtAlong() bool {
	return a.watched >= few && 4*a.watchedRows*a.existing >= 3*a.existingRows*a.watched
}

// seemsLate reports whether existing rows without telling times seem to have followed the state, later than the watch can show.
func (a arrivals) seemsLate() bool {
	isUnexplained := a.watched > 0 && a.watchedWithRows == 0 && a.undated >= few
	hasGrown := a.undated > 1 && a.isHome && !a.areBroughtAlong()
	return hasGrown || isUnexplained
}

// belong reports whether rows plainly belong in the state, so that nobody needs to be told of them.
func (a arrivals) belong() bool {
	isHabit := func(late, all int) bool { return late >= few && late*habitOneIn > all }
	isOften := isHabit(a.afterEntry, a.watched) || isHabit(len(a.late), a.existing)
	return a.onEntry > 0 || isOften || a.seemsLate()
}

func (t *tally) arrivalsIn(state string, heldOut func(id string) bool) (a arrivals) {
	measured := t.owner.measured
	since, isExact := t.owner.entryTime(state)
	others, othersWithRows := 0, 0
	for _, id := range measured.ids {
		if heldOut(id) {
			continue
		}
		before, isLate := &family{}, false
		for _, m := range measured.taken[id] {
			rows := len(where(m.family.below[t.of], t.counts))
			hasRows := rows > 0
			switch {
			case !m.Watched && m.State != state:
				others++
				othersWithRows += oneIf(hasRows)
			case !m.Watched:
				isYounger, isDated := t.hasYoungerRow(m.family, since)
				a.existing++
				a.existingWithRows += oneIf(hasRows)
				a.existingRows += rows
				if isYounger {
					a.late = append(a.late, id)
				} else {
					a.undated += oneIf(hasRows && !(isDated && isExact))
				}
			case m.State != state:
			case before.head == nil || before.state != state:
				a.watched++
				a.watchedWithRows += oneIf(hasRows)
				a.watchedRows += rows
				a.onEntry += oneIf(t.hasMore(m.family, before))
			default:
				isLate = isLate || t.hasMore(m.family, before)
			}
			before = m.family
		}
		a.afterEntry += oneIf(isLate)
	}
	a.isHome = a.existingWithRows > othersWithRows && a.existingWithRows*others > 2*othersWithRows*a.existing
	return a
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

// entryTime returns the column that tells when a row entered a state, or "". A column such as updated_at is not exact: it may be later.
func (n *Node) entryTime(state string) (column string, isExact bool) {
	if named := timesNamed(n.Table, words(state), ""); len(named) > 0 {
		return named[0], true
	}
	return n.Since.Column, !slices.Contains(timesNamed(n.Table, changeWords, ""), n.Since.Column)
}

// hasYoungerRow reports whether a row was created after the time in a column of the instance, and whether all of those times are known.
func (t *tally) hasYoungerRow(f *family, since string) (isYounger, isDated bool) {
	creation := timesNamed(t.of.Table, creationWords, "")
	entered := sampledTime(f.head.values[since])
	if len(creation) == 0 || entered.IsZero() || t.of.Table.Column(creation[0]).Kind != t.owner.Table.Column(since).Kind {
		return false, false
	}
	isDated = true
	for _, r := range where(f.below[t.of], t.counts) {
		created := sampledTime(r.values[creation[0]])
		isYounger = isYounger || created.After(entered)
		isDated = isDated && !created.IsZero()
	}
	return isYounger, isDated
}

// withLateRows adds to some limits those that forbid new rows of a child after a cancellation. No damage can earn them a place, since
// damages repeat only what an instance has done, and a cancelled one may never have had such a row.
func (p *Plan) withLateRows(n *Node, u usage, heldOut func(id string) bool, limits []*limit) []*limit {
	limits = slices.Clone(limits)
	for _, base := range p.baseTallies(n) {
		if base.of.uncounted != "" || aftermathWords.in(base.of.Table.Name) {
			continue
		}
		for _, l := range base.lateLimitsOfChild(u, heldOut) {
			covers := func(o *limit) bool {
				isWider := o.tally == l.tally || o.tally == base && base.states == nil
				return isWider && o.adds && slices.Equal(without(l.cancellations, o.within), l.cancellations)
			}
			i := slices.IndexFunc(limits, covers)
			if i < 0 {
				limits = append(limits, l)
				continue
			}
			wider := *limits[i]
			wider.breach.include(l.breach)
			limits[i] = &wider
		}
	}
	return limits
}

// lateLimitsOfChild returns the limits of all rows of a child, or those of each kind if some kind may follow a cancellation.
func (t *tally) lateLimitsOfChild(u usage, heldOut func(id string) bool) (limits []*limit) {
	all := where(t.owner.measured.tallies, func(o *tally) bool { return o.of == t.of })
	// A row is new in whichever state it begins.
	if whole := where(all, func(o *tally) bool { return o.states == nil && o.kind == "" }); len(whole) > 0 {
		t = whole[0]
	}
	kinds := where(all, func(o *tally) bool {
		return o.kind != "" && !o.incidental && (o.states == nil || slices.Equal(o.states, t.of.fates.live()))
	})
	isAftermath := func(o *tally) bool { return aftermathWords.in(o.kind) }
	limits = t.lateLimits(u, heldOut)
	isClosed := len(limits) == 1 && !limits[0].breach.refutes && !slices.ContainsFunc(kinds, isAftermath)
	if isClosed || len(kinds) == 0 {
		return limits
	}
	limits = nil
	for _, kind := range slices.DeleteFunc(kinds, isAftermath) {
		limits = append(limits, kind.lateLimits(u, heldOut)...)
	}
	return limits
}

// lateLimits returns one for the cancellations in which next to no row came, and a broken one for those in which more did. It returns none
// unless rows came elsewhere. Whatever its name, an end other than the usual one counts as a cancellation, unless rows come after
// another end.
func (t *tally) lateLimits(u usage, heldOut func(id string) bool) (limits []*limit) {
	in := map[string]arrivals{}
	for _, state := range u.states {
		in[state] = t.arrivalsIn(state, heldOut)
	}
	ends := where(u.states, u.isFinal)
	closed, broken := &limit{tally: t, adds: true}, &limit{tally: t, adds: true, breach: breach{refutes: true}}
	for _, state := range u.states {
		came := where(u.states, func(other string) bool { return other != state && in[other].cameInWatch() })
		comeLate := len(without(ends, came)) < len(ends)
		isShown := u.entered[state] >= 2*few
		mayReturn := len(t.of.parts()) > 1 && !paidWords.in(t.kind) // one kind of rows may be refunds
		isNamed := endedWords.in(state) && u.entered[state] > 0 && (!mayReturn || isShown)
		isRarer := slices.ContainsFunc(ends, func(end string) bool { return u.entered[end] > u.entered[state] })
		isOtherEnd := u.isFinal(state) && isRarer && !soundsDone(state)
		mayBeRetried := vocabularyOf("failed error").in(state)
		isCancellation := (isNamed || isOtherEnd && isShown && !comeLate) && !mayBeRetried
		switch a := in[state]; {
		case !isCancellation || len(came) == 0 || a.belong():
		case a.cameInWatch() || a.cameBefore():
			broken.forbid(state, a.late)
		default:
			closed.forbid(state, a.late)
		}
	}
	for id, life := range t.owner.measured.taken {
		if !heldOut(id) && slices.ContainsFunc(life[0].family.below[t.of], t.counts) {
			closed.breach.withRows = append(closed.breach.withRows, id)
		}
	}
	broken.breach.withRows = closed.breach.withRows
	for _, l := range []*limit{closed, broken} {
		if l.cancellations != nil {
			l.within = without(u.states, l.cancellations)
			limits = append(limits, l)
		}
	}
	return limits
}

// forbid adds a cancellation to a limit, with the existing instances that got rows in it.
func (l *limit) forbid(state string, late []string) {
	l.cancellations = append(l.cancellations, state)
	l.breach.late = append(l.breach.late, late...)
}

// A breach is what speaks against a limit on new rows.
type breach struct {
	// withRows has the instances that had rows when they were first seen, and late the existing ones among them that break the limit.
	withRows, late []string
	// refutes is set if late rows are no rare exceptions. They may be faults or a right way, so the rule is named and left out.
	refutes bool
}

// include adds the instances of a limit that this one covers.
func (b *breach) include(other breach) {
	b.withRows = sortedSet(slices.Concat(b.withRows, other.withRows))
	b.late = sortedSet(slices.Concat(b.late, other.late))
}

// addTo gives a hint the evidence of the existing rows. The judge finds the watched instances that break it, but cannot date those rows.
func (b breach) addTo(h *mine.Hint, child *Node) {
	if b.refutes {
		h.Needs = math.MaxInt
	}
	if len(b.late) == 0 {
		return
	}
	h.Counted, h.Support, h.Broken = true, len(b.withRows)-len(b.late), len(b.late)
	reason := fmt.Sprintf("A row of %s was created after it had entered its state.", child.Table.Name)
	for _, id := range b.late[:min(len(b.late), mine.MaxExceptions)] {
		h.Exceptions = append(h.Exceptions, mine.Exception{ID: id, Existing: true, Reason: reason})
	}
}
