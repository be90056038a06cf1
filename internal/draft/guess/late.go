package guess

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/internal/draft/mine"
)

// aftermathWords name the children and the kinds of rows that are meant to follow a cancellation, even if no row shows that.
var aftermathWords = vocabularyOf("refund chargeback return reversal note memo")

// Late rows are a habit of the application if more than one in habitOneIn instances get them.
const habitOneIn = 4

// A watch would hardly have missed something by chance that it should have seen so often.
const hardlyMissed = 3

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
	// late has the existing instances with a row that is younger than their state, or with more than the watch can explain.
	late []string
	// undated counts the other existing instances with rows whose times cannot show that they are older than the state.
	undated int
	// isHome is set if most existing instances with rows are in this state, and have rows far more often than the others.
	isHome bool
}

func (a arrivals) cameInWatch() bool { return a.onEntry+a.afterEntry > 0 }

// cameBefore reports whether the existing rows show that rows come in the state.
func (a arrivals) cameBefore() bool { return len(a.late) > 0 }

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
	var entries []load
	undated := map[string]load{}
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
				younger, isDated := t.youngerRows(m.family, since, 0)
				a.existing++
				a.existingWithRows += oneIf(hasRows)
				a.existingRows += rows
				if len(younger) > 0 {
					a.late = append(a.late, id)
				} else if hasRows && !(isDated && isExact) {
					undated[id] = t.loadOf(m.family)
				}
			case m.State != state:
			case before.head == nil || before.state != state:
				a.watched++
				a.watchedWithRows += oneIf(hasRows)
				a.watchedRows += rows
				entries = append(entries, t.loadOf(m.family))
				a.onEntry += oneIf(t.hasMore(m.family, before))
			default:
				isLate = isLate || t.hasMore(m.family, before)
			}
			before = m.family
		}
		a.afterEntry += oneIf(isLate)
	}
	a.undated = len(undated)
	a.late = append(a.late, unexplained(undated, a.existing, entries)...)
	a.isHome = a.existingWithRows > othersWithRows && a.existingWithRows*others > 2*othersWithRows*a.existing
	return a
}

// A load is what an instance has of the rows of a tally.
type load struct {
	rows int
	// exceeds is set if their amounts add up to more than that of the instance.
	exceeds bool
}

func (t *tally) loadOf(f *family) load {
	rows := where(f.below[t.of], t.counts)
	own, total := t.of.main(), t.owner.main()
	if own == nil || total == nil {
		return load{rows: len(rows)}
	}
	const cent = 0.01
	sum := 0.0
	for _, r := range rows {
		sum += own.of(r.values)
	}
	return load{rows: len(rows), exceeds: sum > total.of(f.head.values)+cent}
}

// unexplained returns those of so many existing instances that have more than any watched one had when it entered their state. If the
// watched ones differ in their numbers of rows, a few larger numbers are chance.
func unexplained(undated map[string]load, existing int, entries []load) []string {
	most, varies, hasExceeded := 0, false, false
	for _, l := range entries {
		most = max(most, l.rows)
		varies = varies || l.rows > 1 && slices.ContainsFunc(entries, func(o load) bool { return o.rows != l.rows })
		hasExceeded = hasExceeded || l.exceeds
	}
	ids := sortedKeys(undated)
	larger := where(ids, func(id string) bool { return undated[id].rows > most })
	if varies && len(larger)*len(entries) < hardlyMissed*existing {
		larger = nil
	}
	return sortedSet(append(larger, where(ids, func(id string) bool { return undated[id].exceeds && !hasExceeded })...))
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

// youngerRows returns those that were created more than a margin after the time in a column of the instance, and whether all of those
// times are known.
func (t *tally) youngerRows(f *family, since string, margin time.Duration) (younger []*stored, isDated bool) {
	creation := timesNamed(t.of.Table, creationWords, "")
	entered := sampledTime(f.head.values[since])
	if len(creation) == 0 || entered.IsZero() || t.of.Table.Column(creation[0]).Kind != t.owner.Table.Column(since).Kind {
		return nil, false
	}
	isDated = true
	for _, r := range where(f.below[t.of], t.counts) {
		created := sampledTime(r.values[creation[0]])
		if created.Sub(entered) > margin {
			younger = append(younger, r)
		}
		isDated = isDated && !created.IsZero()
	}
	return younger, isDated
}

// atEntry returns the existing instances with rows that are younger than their state, by their ids, and without those rows.
func (n *Node) atEntry(heldOut func(id string) bool) map[string]*family {
	all := map[string]*family{}
	for _, t := range where(n.measured.tallies, func(t *tally) bool { return t.isBase() && !t.of.isLine() }) {
		for id, life := range n.measured.taken {
			found := life[0].family
			if life[0].Watched || heldOut(id) || len(found.below[t.of]) == 0 {
				continue
			}
			since, _ := n.entryTime(found.state)
			if younger, _ := t.youngerRows(found, since, sameTick); len(younger) > 0 {
				all[id] = cmp.Or(all[id], &family{head: found.head, state: found.state, below: maps.Clone(found.below)})
				all[id].below[t.of] = without(found.below[t.of], younger)
			}
		}
	}
	return all
}

// holdAgainstEntries refutes a finding about some states that an existing instance broke until its late rows came. A finding about all
// states is left alone, since the instance's own columns may have changed with those rows.
func (f *finding) holdAgainstEntries(atEntry map[string]*family) {
	for _, id := range sortedKeys(atEntry) {
		stateless := *atEntry[id]
		stateless.state = ""
		if !f.Refuted && f.isBrokenBy(nil, atEntry[id]) && !f.isBrokenBy(nil, &stateless) {
			f.breach.late = append(f.breach.late, id)
		}
	}
	if len(f.breach.late) > 0 {
		f.Refuted, f.IsShownWrong = true, true
		f.breach.withRows = len(f.of.measured.ids)
	}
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
			if !slices.ContainsFunc(limits, covers) {
				limits = append(limits, l)
			}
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

// lateLimits returns one for the cancellations in which no row came. It returns a broken one for those in which some did, and for any
// state in which only existing rows show that. It returns none unless rows came elsewhere. Whatever its name, an end other than the usual
// one counts as a cancellation, unless rows come after another end.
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
		case len(came) == 0 || a.belong():
		case isCancellation && a.cameInWatch(), a.cameBefore() && !a.cameInWatch() && a.watched > 0:
			broken.forbid(state, a.late)
		case isCancellation && !a.cameBefore():
			closed.forbid(state, nil)
		}
	}
	for id, life := range t.owner.measured.taken {
		if !heldOut(id) && slices.ContainsFunc(life[0].family.below[t.of], t.counts) {
			broken.breach.withRows++
		}
	}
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

// A breach is what late rows say against a rule.
type breach struct {
	// withRows counts the instances that had rows when they were first seen, and late has the existing ones that break the limit.
	withRows int
	late     []string
	// refutes is set if there are late rows. They may be faults or a right way, so the rule is named and left out.
	refutes bool
}

// addTo gives a hint the evidence of the existing rows. The judge finds the watched instances that break it, but cannot date those rows.
func (b breach) addTo(h *mine.Hint, reason string) {
	if b.refutes {
		h.Needs = math.MaxInt
	}
	if len(b.late) == 0 {
		return
	}
	h.Counted, h.Support, h.Broken = true, b.withRows-len(b.late), len(b.late)
	for _, id := range b.late[:min(len(b.late), mine.MaxExceptions)] {
		h.Exceptions = append(h.Exceptions, mine.Exception{ID: id, Existing: true, Reason: reason})
	}
}
