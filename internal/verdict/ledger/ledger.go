// Package ledger counts the reports of a shard by what they say. A report is the record of one event, such as a finding or its withdrawal.
// Reports are dropped after a while, and are in no restore. Their counts stay: with the first and the newest findings as examples, and a
// histogram over time.
//
// A version of a specification counts its deviating steps by itself, since reviews remove them. The ledger has all else: rules, timeouts,
// lost steps, possible deviations, steps that only their run forbids, and the steps of versions that are retired. It also counts the
// Outcome of every record and request by its reporter, which is the source or the service that has sent it.
//
// A ledger is part of the replicated state, so a change of any result raises the feature level.
package ledger

import (
	"iter"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxNamed bounds the entries of one kind for a version that name a state or a transition: programs choose these names freely.
const MaxNamed = 1000

// maxWithUnknown is the size of a ledger, in entries, from which a specification that the shard does not have gets no further entry.
const maxWithUnknown = 5 * MaxNamed

// Ledger has a shard's counters of findings and outcomes, as one Entry for each Key. Entries are replaced, never changed, so readers may
// keep them. The caller must guard the ledger with a lock.
//
// If three wallets break the rule no_overdraft and a late deposit clears one of them, the rule's entry has Count 3 and Withdrawn 1. After a
// split, one shard may withdraw what another has counted, so only the sum of all shards is meaningful.
type Ledger struct {
	entries sorted.Tree[*Entry]
	// groupSizes counts the entries that have each groupKey. It is computed from entries.
	groupSizes map[Key]int
	awaited    *awaitedIndex
}

// New returns an empty ledger.
func New() Ledger {
	less := func(a, b *Entry) bool { return a.compare(b.Key) < 0 }
	return Ledger{sorted.New(less), map[Key]int{}, &awaitedIndex{keys: map[uint64][]Key{}, lengths: map[Key]int{}}}
}

// groupKey returns the key of the group of entries that share a size limit with k. Once the group is full, the entry with this key counts
// for further members. Steps without a specification are one group, since callers choose their namespaces too.
func groupKey(k Key) Key {
	if k.Reporter != "" {
		return OutcomeKey(k.Namespace, k.Spec, otherReporters, Unaccounted)
	}
	if k.Spec == "" {
		return Key{Kind: k.Kind}
	}
	k.Transition, k.Reason = model.Transition{}, 0
	return k
}

// overflow returns the key to count under instead of k if the group of k is full.
func (k Key) overflow() Key {
	if k.Kind != Possible {
		return groupKey(k)
	}
	_, doubt := k.Fault()
	return PossibleKey(Key{Namespace: k.Namespace, Spec: k.Spec}, doubt, k.Cause())
}

// Take counts a report in the entry that it is about. It ignores a deviating step that the specification's version counts by itself, and a
// report for which KeyOf has no key.
func (l Ledger) Take(r *statev1.ReportRecord) { l.take(r, false) }

// TakeDated counts a report as Take does. It also tracks when the findings that leave Entry.Recent happened, which Entry.LastHappened needs
// to be exact.
func (l Ledger) TakeDated(r *statev1.ReportRecord) { l.take(r, true) }

func (l Ledger) take(r *statev1.ReportRecord, dated bool) {
	k, ok := KeyOf(r)
	if !ok {
		return
	}
	if k.Kind != Step {
		e := entryOf(k, r)
		e.dated = dated
		l.Add(e)
		return
	}
	if r.GetRunViolation() == nil || r.GetKind() == Step || r.GetRunViolation().GetWhileLearning() || r.GetOrigin().GetDeviates() {
		return
	}
	e := entryOf(k, r)
	if e.Conformance = conformance.Forbidden; r.GetAlsoDeviation() { // counted already, but perhaps as harmless
		e.Count, e.Course = 0, Course{}
	}
	l.Add(e)
}

// TakeUnknown counts the report of a lost step whose specification the shard does not have. That specification may exist nowhere, and then
// nothing ever frees its entries. A token for all namespaces can name any number of specifications, so the size of the whole ledger is the
// bound: first new entries lose their action, and then their specification.
func (l Ledger) TakeUnknown(r *statev1.ReportRecord) {
	k, _ := KeyOf(r)
	if !l.fits(k, MaxNamed) {
		k = groupKey(k)
	}
	if !l.fits(k, maxWithUnknown) {
		k = Key{Kind: k.Kind}
	}
	l.Add(entryOf(k, r))
}

// fits reports whether the ledger has an entry with the key k already, or has fewer entries than most.
func (l Ledger) fits(k Key, most int) bool {
	_, exists := l.entries.Get(&Entry{Key: k})
	return exists || l.entries.Len() < most
}

// TakeOld counts a report that was stored before the shard had a ledger, unless it is about a timeout or a step. Timeouts were no
// deviations then, so those that are over stay none, and the list of deviations finds the instances that are still overdue. Old reports of
// runs do not say whether their step is counted already.
func (l Ledger) TakeOld(r *statev1.ReportRecord) {
	if k, _ := KeyOf(r); k.Kind != Timeout && k.Kind != Step {
		l.Take(r)
	}
}

// Complete adds the violations that a version has counted for its rules, and whose reports were dropped before the shard had a ledger.
// counts[i] belongs to rules[i]. The ledger must have only what TakeOld gave it: later reports have keys that Complete does not look at.
func (l Ledger) Complete(spec *statev1.SpecKey, rules []*typesv1.Rule, counts []*typesv1.RuleCounts) {
	for i, c := range counts[:min(len(counts), len(rules))] {
		e := Entry{Key: Key{Namespace: spec.GetNamespace(), Spec: spec.GetName(), Version: spec.GetVersion(), Kind: Broken, Rule: rules[i].GetName()}}
		if len(rules[i].GetExpect()) > 0 {
			e.Kind = Overdue
		}
		has, _ := l.entries.Get(&e)
		if has == nil {
			has = &Entry{}
		}
		all := c.GetBroken() + c.GetOverdue()
		if e.Count, e.Withdrawn = all-min(all, has.Count), c.GetWithdrawn()-min(c.GetWithdrawn(), has.Withdrawn); e.Count+e.Withdrawn > 0 {
			e.Last = c.GetLastViolationTime().AsTime().UnixNano()
			l.Add(e)
		}
	}
}

// Add adds the counts and examples of e to the entry with the same key. If there is none, it stores e, or adds it to the overflow entry if
// the group of e is full.
func (l Ledger) Add(e Entry) {
	old, ok := l.entries.Get(&e)
	bounded := e.Rule == "" && e.Reporter == ""
	if !ok && bounded && l.groupSizes[groupKey(e.Key)] >= MaxNamed {
		e.Key = e.overflow()
		old, ok = l.entries.Get(&e)
	}
	if ok {
		l.entries.Set(old.plus(e))
	} else {
		l.Set(e)
	}
}

// Set stores e, and replaces the entry with the same key. It enforces no limit.
func (l Ledger) Set(e Entry) {
	e.dated = false
	if old := l.store(&e); old != nil {
		l.awaited.remove(old.Key, old.Awaited...)
	}
	l.awaited.add(e.Key, e.Awaited...)
}

// store puts an entry into the tree, and returns the entry that it replaces, or nil.
func (l Ledger) store(e *Entry) *Entry {
	old, replaced := l.entries.Set(e)
	if !replaced {
		l.groupSizes[groupKey(e.Key)]++
	}
	return old
}

// HasFindings reports whether the entry with a key has findings that are not withdrawn.
func (l Ledger) HasFindings(k Key) bool {
	e, ok := l.entries.Get(&Entry{Key: k})
	return ok && e.Count > e.Withdrawn
}

// Of lists the entries of a namespace in order, of one specification unless spec is empty.
func (l Ledger) Of(namespace, spec string) (list []*Entry) {
	l.entries.Ascend(&Entry{Key: Key{Namespace: namespace, Spec: spec}}, func(e *Entry) bool {
		if e.Namespace != namespace || spec != "" && e.Spec != spec {
			return false
		}
		list = append(list, e)
		return true
	})
	return list
}

// RefusingNamespaces returns the namespaces in which a step was refused or lost, without those in except.
func (l Ledger) RefusingNamespaces(except []string) []string {
	isRefused := func(e *Entry) bool {
		o, isOutcome := e.Outcome()
		return e.Kind == Lost || isOutcome && (o.IsRefusal() || o == BeginningLost)
	}
	return slices.DeleteFunc(l.namespaces(), func(name string) bool {
		return slices.Contains(except, name) || !slices.ContainsFunc(l.Of(name, ""), isRefused)
	})
}

// namespaces returns the namespaces that have an entry, sorted. It visits only one entry of each.
func (l Ledger) namespaces() (names []string) {
	for from := "\x00"; ; from = names[len(names)-1] + "\x00" {
		found := false
		l.entries.Ascend(&Entry{Key: Key{Namespace: from}}, func(e *Entry) bool {
			names = append(names, e.Namespace)
			found = true
			return false
		})
		if !found {
			return names
		}
	}
}

// Retire moves the entries of a retired version to version 0. It drops those of unchecked findings, unless keepsUnchecked is set. rules
// names the rules of the version: the list of deviations needs them to tell a renamed rule from a removed one.
func (l Ledger) Retire(namespace, spec string, version uint64, keepsUnchecked bool, rules ...string) {
	for _, e := range l.Of(namespace, spec) {
		if e.Version != version {
			continue
		}
		l.entries.Delete(e)
		delete(l.groupSizes, groupKey(e.Key))
		if moved := *e; keepsUnchecked || e.Kind != Unchecked {
			moved.Version = 0
			if e.Rule != "" {
				moved.Detail = strings.Join(rules, "\n")
			}
			l.Add(moved)
		}
	}
}

// Forget removes the entries of a specification to which nothing was added after the time through, in Unix nanoseconds. An entry that only
// counts judged or ignored steps is removed whatever its time, unless it has Runs.
func (l Ledger) Forget(namespace, spec string, through int64) {
	for _, e := range l.Of(namespace, spec) {
		outcome, isOutcome := e.Outcome()
		onlyCountsSteps := isOutcome && !outcome.IsUnchecked() && len(e.Runs) == 0
		if e.Last > through && !onlyCountsSteps {
			continue
		}
		l.entries.Delete(e)
		l.awaited.remove(e.Key, e.Awaited...)
		shared := groupKey(e.Key)
		l.groupSizes[shared]--
		if l.groupSizes[shared] == 0 {
			delete(l.groupSizes, shared)
		}
	}
}

// Reports returns the reports that the entries keep as examples.
func (l Ledger) Reports() (list []*statev1.ReportRecord) {
	for e := range l.All() {
		if list = append(list, e.Recent...); e.First != nil {
			list = append(list, e.First)
		}
	}
	return list
}

// Rewrite edits the example reports of some instances. named selects the instances by their identifiers. change gets a copy of each of
// their reports, and the copy replaces the report.
func (l Ledger) Rewrite(named func(id string) bool, change func(*statev1.ReportRecord)) {
	concerned := func(r *statev1.ReportRecord) bool { return r.GetStep() != nil && named(r.GetStep().GetKey().GetId()) }
	changed := func(r *statev1.ReportRecord) *statev1.ReportRecord {
		if concerned(r) {
			r = proto.CloneOf(r)
			change(r)
		}
		return r
	}
	for _, e := range l.entries.Items() {
		if !concerned(e.First) && !slices.ContainsFunc(e.Recent, concerned) {
			continue
		}
		next := *e
		next.First, next.Recent = changed(e.First), make([]*statev1.ReportRecord, len(e.Recent))
		for i, r := range e.Recent {
			next.Recent[i] = changed(r)
		}
		l.entries.Set(&next)
	}
}

// All returns the entries in order.
func (l Ledger) All() iter.Seq[*Entry] { return l.entries.Scan }

// Pinned returns a snapshot of the entries, in the order of their keys, for use without the lock.
func (l Ledger) Pinned() iter.Seq[*Entry] { return l.entries.Copy().Scan }
