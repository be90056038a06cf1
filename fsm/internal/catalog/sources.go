package catalog

import (
	"bytes"
	"cmp"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/refusal"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/sys/sorted"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// MaxWatermarks bounds the sources of one specification, each of which has one watermark for it.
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

// applyWatermarks stores and removes the watermarks of a source. It skips those of specifications that do not exist or are deleted, since
// their steps are refused. A source that is catching up keeps its earlier time. What a watermark does not tell anew, such as the counts of
// skipped records and gaps, stays as it was.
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

// Watermarks lists the watermarks of a namespace by specification and source, for one specification unless spec is empty. The caller
// must not change the messages.
func (c *Catalog) Watermarks(namespace, spec string) []*statev1.Watermark {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.watermarks.list(namespace, spec)
}

// Horizon returns a function that tells for each specification until when all its steps are stored: the earliest watermark of its sources.
// No time counts as read while a source is catching up. The result is nil if there are no watermarks at all. The function works on a copy
// and does not lock the catalog, so a shard may call it.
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

// inheritFromNamespace gives a specification a copy of the watermark of each source that reads for all specifications of the namespace,
// unless it has one of that source. The source could not do that itself while it is stopped.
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

// MaxMemos bounds the memos of the sources of one specification; below feature level 10, of one namespace. It also bounds the memos whose
// specifications were all deleted and removed, in all namespaces together.
const MaxMemos = 1024

// sourceMemos has the memos of all sources, by namespace, source and key. A memo says what the positions of its source mean, such as its
// offsets in a file. Shards keep these positions longer than the source has a watermark, and even than its specifications exist. So a memo
// is removed only to stay within MaxMemos. The messages are replaced, never changed.
type sourceMemos struct {
	sorted.Tree[*statev1.SourceMemo]
}

func newSourceMemos() sourceMemos {
	return sourceMemos{machine.NewTree(func(a, b *statev1.SourceMemo) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Key, b.Key)) < 0
	})}
}

// applyMemo stores a source's memo, unless the memo with its key has the same or a higher revision. At the limit, a new memo evicts an old
// one, or is refused. The result counts as changed if the catalog has this memo afterwards, so a retry gets the first answer.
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
			return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "the namespace %q has none of the specifications %q: apply them first", m.GetNamespace(), m.GetSpecs())
		}
		if c.machine.Level >= feature.MemosApart {
			if err := c.memos.evictFor(m, c.watermarks); err != nil {
				return machine.Result{Err: err}
			}
		} else if all := c.memos.list(m.GetNamespace(), ""); len(all) >= MaxMemos {
			spare := oldestEvictableMemo(all, m, c.watermarks.list(m.GetNamespace(), ""))
			if spare == nil {
				return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
					"the sources of the namespace %q have %d memos, which is the limit: end those that are gone with 'spex ingest release'", m.GetNamespace(), MaxMemos)
			}
			c.memos.Delete(spare)
		}
	}
	m = proto.CloneOf(m)
	m.Time = c.machine.Now
	c.memos.Set(m)
	return c.success(m.Revision, true)
}

// Memos lists the memos of a source by their keys. The caller must not change the messages.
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

// evictFor prepares for storing the new memo next: it removes one memo of each of next's specifications that has reached MaxMemos. If it
// cannot, it returns an error and removes none. The sender of next is authorised only for the specifications of next, so a memo that also
// has another specification is never evicted.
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

// oldestEvictableMemo returns the oldest memo in list that may be evicted for the new memo next, or nil. That is a memo with the same
// source and specifications as next, or a memo of a source that has ended, which means that it has none of the given watermarks.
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

// limitOrphans keeps at most MaxMemos orphans, the newest of all namespaces. An orphan is a memo for none of whose specifications exists
// returns true. It is called when the catalog has removed the last version of a specification of the given namespace.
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
