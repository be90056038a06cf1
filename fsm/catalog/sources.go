package catalog

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxWatermarks is how many sources may feed one specification. The catalog keeps a watermark for each, and refuses further ones.
const MaxWatermarks = 64

// watermarkTable says up to which time each source has been read. It has one watermark for each namespace, specification and source, in
// that order. The table is in the catalog so that one write serves all shards. Its messages are replaced, never changed.
//
// No watermark is ahead of the catalog's clock. The earliest watermark of a specification counts for all its instances, since the step that
// an instance waits for may come from any source. For example, if "order" has an outbox that was read until 12:00 and a topic that was read
// until 11:40, then no order misses a deadline at 11:50 yet: its step may still be in the topic.
type watermarkTable struct {
	sorted.Tree[*statev1.Watermark]
}

func newWatermarks() watermarkTable {
	return watermarkTable{machine.NewTree(func(a, b *statev1.Watermark) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Source, b.Source)) < 0
	})}
}

// applyWatermarks stores and removes the watermarks of a source, one for each specification that it feeds. It skips specifications that do
// not exist or are deleted, since their steps are refused. While a source is catching up, and so may send steps from any time, its
// watermark keeps the time that it had. A watermark also carries statistics, such as counts of the source's skipped records and gaps; those
// that the command leaves out stay as they were.
func (c *Catalog) applyWatermarks(cmd *statev1.SetWatermarks) machine.Result {
	if c.machine.Level < feature.EventTime {
		return machine.Result{Err: feature.Refusal("a watermark needs", feature.EventTime, c.machine.Level, feature.UpgradeAll)}
	}
	for _, w := range cmd.GetSet() {
		if _, has := c.watermarks.Get(w); !has && len(c.watermarks.list(w.GetNamespace(), w.GetSpec())) >= MaxWatermarks {
			return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
				"the specification %q has %d sources, which is the limit: end those that are gone with 'spex ingest release'", w.GetSpec(), MaxWatermarks)
		}
	}
	for _, w := range cmd.GetRemove() {
		c.watermarks.Delete(w)
	}
	for _, w := range cmd.GetSet() {
		if all := c.versions(w.GetNamespace(), w.GetSpec()); len(all) == 0 || all[0].deleted {
			continue
		}
		w = proto.CloneOf(w)
		w.Until, w.Time = min(w.Until, c.machine.Now), c.machine.Now
		old, _ := c.watermarks.Get(w)
		if w.CatchingUp {
			w.Until = old.GetUntil()
		}
		if old.GetHasDelivered() {
			w.HasDelivered = old.HasDelivered
		}
		if w.Progress == nil {
			w.Progress = old.GetProgress()
		} else {
			w.Progress.Time = c.machine.Now
		}
		if w.LostTime = c.machine.Now; w.Skipped == 0 || w.Skipped == old.GetSkipped() && w.SkippedRun == old.GetSkippedRun() {
			w.Skipped, w.SkippedRun, w.LostTime = old.GetSkipped(), old.GetSkippedRun(), old.GetLostTime()
		}
		if w.GapTime = c.machine.Now; w.Gaps == 0 || w.Gaps == old.GetGaps() && w.GapRun == old.GetGapRun() {
			w.Gaps, w.GapRun, w.GapTime, w.GapReason = old.GetGaps(), old.GetGapRun(), old.GetGapTime(), old.GetGapReason()
		}
		c.watermarks.Set(w)
	}
	return c.success(0, true)
}

// Watermarks lists the watermarks of all sources of the specification spec or, if that is empty, of the whole namespace. They are sorted by
// specification and source. The caller must not change the messages.
func (c *Catalog) Watermarks(namespace, spec string) []*statev1.Watermark {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.watermarks.list(namespace, spec)
}

// Horizon returns a function that tells for each specification until when all its steps are stored: the earliest watermark of its sources.
// While one of them is catching up, and so may send steps from any time, the function returns the earliest possible time. Horizon returns
// nil if there are no watermarks at all. The function works on a copy and does not lock the catalog, so a shard may call it.
func (c *Catalog) Horizon() machine.Horizon {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	if c.watermarks.Len() == 0 {
		return nil
	}
	until := map[machine.SpecKey]int64{}
	c.watermarks.Scan(func(w *statev1.Watermark) bool {
		key, at := machine.SpecKey{Namespace: w.Namespace, Name: w.Spec}, w.Until
		if w.CatchingUp {
			at = math.MinInt64
		}
		until[key] = min(at, cmp.Or(until[key], machine.NoDeadline))
		return true
	})
	return func(key machine.SpecKey) int64 {
		key.Version = 0
		return cmp.Or(until[key], machine.NoDeadline)
	}
}

// list returns the watermarks of one specification or, if spec is empty, of the whole namespace.
func (all watermarkTable) list(namespace, spec string) (list []*statev1.Watermark) {
	all.Ascend(&statev1.Watermark{Namespace: namespace, Spec: spec}, func(w *statev1.Watermark) bool {
		if w.Namespace != namespace || spec != "" && w.Spec != spec {
			return false
		}
		list = append(list, w)
		return true
	})
	return list
}

// removeSpec removes the watermarks of all sources of a specification.
func (all watermarkTable) removeSpec(namespace, spec string) {
	for _, w := range all.list(namespace, spec) {
		all.Delete(w)
	}
}

// inheritFromNamespace gives a new specification a copy of the watermark of each source that feeds all specifications of the namespace,
// unless it has a watermark of that source already. So its deadlines wait even for a source that is stopped, and cannot set a watermark
// itself.
func (all watermarkTable) inheritFromNamespace(namespace, spec string) {
	for _, w := range all.list(namespace, "") {
		inherited := &statev1.Watermark{
			Namespace: namespace, Spec: spec, Source: w.Source, Until: w.Until, CatchingUp: w.CatchingUp, Time: w.Time,
			WaitsFor: w.WaitsFor, Unread: w.Unread, AllSpecs: true, Progress: w.Progress,
		}
		if w.HasDelivered != nil {
			inherited.HasDelivered = new(false)
		}
		if _, has := all.Get(inherited); w.AllSpecs && !has {
			all.Set(inherited)
		}
	}
}

// MaxMemos is how many memos the sources of one specification may keep in the catalog; below feature level 10, the sources of one
// namespace. The same limit applies to the memos whose specifications were all deleted and removed, in all namespaces together.
const MaxMemos = 1024

// sourceMemos has the memos of all sources, by namespace, source and key. A memo tells a source's connector how to interpret the positions
// that it has given to its records, such as offsets in a file. Shards still have these positions after the source's watermark, and even its
// specifications, are gone. So a memo is removed only when there are too many (MaxMemos). The messages are replaced, never changed.
type sourceMemos struct {
	sorted.Tree[*statev1.SourceMemo]
}

func newSourceMemos() sourceMemos {
	return sourceMemos{machine.NewTree(func(a, b *statev1.SourceMemo) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Key, b.Key)) < 0
	})}
}

// applyMemo stores a source's memo, unless the stored memo with the same key has the same or a higher revision. If there are too many memos
// (MaxMemos), a new one evicts an old one, or is refused. The result says "changed" whenever the catalog has this very memo afterwards, so
// a retry gets the same answer as the first attempt.
func (c *Catalog) applyMemo(m *statev1.SourceMemo) machine.Result {
	if c.machine.Level < feature.Memos {
		return machine.Result{Err: feature.Refusal("a memo needs", feature.Memos, c.machine.Level, feature.UpgradeAll)}
	}
	old, has := c.memos.Get(m)
	if has && old.Revision >= m.GetRevision() {
		return c.success(old.Revision, old.Revision == m.GetRevision() && bytes.Equal(old.Content, m.GetContent()))
	}
	if !has {
		if !slices.ContainsFunc(m.GetSpecs(), func(name string) bool { return len(c.versions(m.GetNamespace(), name)) > 0 }) {
			return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND,
				"the namespace %q has none of the specifications %q: apply them first", m.GetNamespace(), m.GetSpecs())
		}
		if c.machine.Level >= feature.MemosApart {
			if err := c.memos.evictFor(m, c.watermarks); err != nil {
				return machine.Result{Err: err}
			}
		} else if all := c.memos.list(m.GetNamespace(), ""); len(all) >= MaxMemos {
			spare := oldestEvictableMemo(all, m, c.watermarks.list(m.GetNamespace(), ""))
			if spare == nil {
				return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
					"the sources of the namespace %q have %d memos, which is the limit: end those that are gone with 'spex ingest release'",
					m.GetNamespace(), MaxMemos)
			}
			c.memos.Delete(spare)
		}
	}
	m = proto.CloneOf(m)
	m.Time = c.machine.Now
	c.memos.Set(m)
	return c.success(m.Revision, true)
}

// Memos lists the memos that a source's connector has saved in the catalog, sorted by key. The caller must not change the messages.
func (c *Catalog) Memos(namespace, source string) []*statev1.SourceMemo {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.memos.list(namespace, source)
}

// list returns the memos of one source or, if source is empty, of the whole namespace.
func (all sourceMemos) list(namespace, source string) (list []*statev1.SourceMemo) {
	all.Ascend(&statev1.SourceMemo{Namespace: namespace, Source: source}, func(m *statev1.SourceMemo) bool {
		if m.Namespace != namespace || source != "" && m.Source != source {
			return false
		}
		list = append(list, m)
		return true
	})
	return list
}

// evictFor frees capacity for a new memo, the parameter next. For each specification of that memo that already has MaxMemos memos, it
// removes an old one. If it cannot, it returns an error and removes none. The sender is authorised only for the specifications of the new
// memo, so a memo that also belongs to another specification is never evicted. watermarks tells which sources are still running.
func (all sourceMemos) evictFor(next *statev1.SourceMemo, watermarks watermarkTable) *refusal.Error {
	kept := all.list(next.Namespace, "")
	count := map[string]int{}
	for _, m := range kept {
		for _, name := range m.Specs {
			count[name]++
		}
	}
	var spares []*statev1.SourceMemo
	for _, name := range next.Specs {
		if count[name] < MaxMemos {
			continue
		}
		var own []*statev1.SourceMemo
		for _, m := range kept {
			if slices.Contains(m.Specs, name) && machine.SpecScope(m.Specs).Within(next.Specs) {
				own = append(own, m)
			}
		}
		spare := oldestEvictableMemo(own, next, watermarks.list(next.Namespace, ""))
		if spare == nil {
			return refusal.Errorf(typesv1.Reason_REASON_LIMIT_EXCEEDED,
				"the sources of the specification %q have %d memos, which is the limit: end those that are gone with 'spex ingest release'", name, MaxMemos)
		}
		spares = append(spares, spare)
		for _, freed := range spare.Specs {
			count[freed]--
		}
	}
	for _, spare := range spares {
		all.Delete(spare)
	}
	return nil
}

// oldestEvictableMemo returns the oldest memo in list that may be evicted for a new memo, the parameter next, or nil if none may. A memo
// may be evicted if it has the same source and specifications as the new one, or if its source has ended. A source has ended if it has none
// of the given watermarks.
func oldestEvictableMemo(list []*statev1.SourceMemo, next *statev1.SourceMemo, watermarks []*statev1.Watermark) (oldest *statev1.SourceMemo) {
	running := map[string]bool{}
	for _, w := range watermarks {
		running[w.Source] = true
	}
	for _, m := range list {
		if (!running[m.Source] || m.Source == next.Source && slices.Equal(m.Specs, next.Specs)) && (oldest == nil || m.Time < oldest.Time) {
			oldest = m
		}
	}
	return oldest
}

// limitOrphans bounds the memos whose specifications are all gone, as the function exists tells. Of these it keeps the newest MaxMemos, in
// all namespaces together. It is called when the catalog has removed the last version of a specification of the given namespace.
func (all sourceMemos) limitOrphans(namespace string, exists func(namespace, name string) bool) {
	if all.Len() <= MaxMemos || len(all.list(namespace, "")) == 0 {
		return
	}
	orphans := slices.DeleteFunc(all.Items(), func(m *statev1.SourceMemo) bool {
		return slices.ContainsFunc(m.Specs, func(name string) bool { return exists(m.Namespace, name) })
	})
	slices.SortStableFunc(orphans, func(a, b *statev1.SourceMemo) int { return cmp.Compare(a.Time, b.Time) })
	for _, m := range orphans[:max(len(orphans)-MaxMemos, 0)] {
		all.Delete(m)
	}
}
