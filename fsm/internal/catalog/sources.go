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

// MaxWatermarks bounds the sources of one specification.
const MaxWatermarks = 64

// watermarkTable says how far each source of a specification has read. They count for all its instances, since the step that one of them
// waits for may come from any. The messages are never changed.
// They are in the catalog so that one write serves all shards.
type watermarkTable struct {
	sorted.Tree[*statev1.Watermark]
}

func newWatermarks() watermarkTable {
	return watermarkTable{machine.NewTree(func(a, b *statev1.Watermark) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Source, b.Source)) < 0
	})}
}

// applyWatermarks stores and removes watermarks. It passes over those of specifications that do not exist: their steps are refused.
func (c *Catalog) applyWatermarks(m *statev1.SetWatermarks) machine.Result {
	if c.machine.Level < feature.EventTime {
		return machine.Result{Err: feature.Refusal("a watermark needs", feature.EventTime, c.machine.Level, feature.UpgradeAll)}
	}
	for _, w := range m.GetSet() {
		if _, has := c.watermarks.Get(w); !has && len(c.watermarks.of(w.GetNamespace(), w.GetSpec())) >= MaxWatermarks {
			return machine.Refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
				"the specification %q has %d sources, which is the limit: end those that are gone with 'spex ingest release'", w.GetSpec(), MaxWatermarks)
		}
	}
	for _, w := range m.GetRemove() {
		c.watermarks.Delete(w)
	}
	for _, w := range m.GetSet() {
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
	return c.done(0, true)
}

// Watermarks lists the watermarks of a namespace by specification and source, for one specification unless spec is empty. The caller
// must not change the messages.
func (c *Catalog) Watermarks(namespace, spec string) []*statev1.Watermark {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.watermarks.of(namespace, spec)
}

// Horizon returns the Horizon of the present watermarks. It does not lock the catalog, so a shard may call it.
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

// of lists the watermarks of a namespace, for one specification unless spec is empty.
func (all watermarkTable) of(namespace, spec string) (list []*statev1.Watermark) {
	all.Ascend(&statev1.Watermark{Namespace: namespace, Spec: spec}, func(w *statev1.Watermark) bool {
		if w.Namespace != namespace || spec != "" && w.Spec != spec {
			return false
		}
		list = append(list, w)
		return true
	})
	return list
}

// forget removes the watermarks of a specification.
func (all watermarkTable) forget(namespace, spec string) {
	for _, w := range all.of(namespace, spec) {
		all.Delete(w)
	}
}

// extend gives a specification the watermarks that count for all of its namespace. A source that is stopped could not do that itself.
func (all watermarkTable) extend(namespace, spec string) {
	for _, w := range all.of(namespace, "") {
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
// specifications are forgotten, in all namespaces together.
const MaxMemos = 1024

// sourceMemos has what sources remember. A memo says what the positions of its source mean, and these outlast its watermark and even its
// specifications. So it goes only to make room. The messages are never changed.
type sourceMemos struct {
	sorted.Tree[*statev1.SourceMemo]
}

func newSourceMemos() sourceMemos {
	return sourceMemos{machine.NewTree(func(a, b *statev1.SourceMemo) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Source, b.Source), cmp.Compare(a.Key, b.Key)) < 0
	})}
}

// applyMemo keeps a memo. The result counts as changed if the catalog has this memo afterwards.
func (c *Catalog) applyMemo(m *statev1.SourceMemo) machine.Result {
	if c.machine.Level < feature.Memos {
		return machine.Result{Err: feature.Refusal("a memo needs", feature.Memos, c.machine.Level, feature.UpgradeAll)}
	}
	old, has := c.memos.Get(m)
	if has && old.Revision >= m.GetRevision() {
		return c.done(old.Revision, old.Revision == m.GetRevision() && bytes.Equal(old.Content, m.GetContent()))
	}
	if !has {
		if !slices.ContainsFunc(m.GetSpecs(), func(name string) bool { return len(c.versions(m.GetNamespace(), name)) > 0 }) {
			return machine.Refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "the namespace %q has none of the specifications %q: apply them first", m.GetNamespace(), m.GetSpecs())
		}
		if c.machine.Level >= feature.MemosApart {
			if err := c.memos.evictFor(m, c.watermarks); err != nil {
				return machine.Result{Err: err}
			}
		} else if all := c.memos.of(m.GetNamespace(), ""); len(all) >= MaxMemos {
			spare := spareMemo(all, m, c.watermarks.of(m.GetNamespace(), ""))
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
	return c.done(m.Revision, true)
}

// Memos lists the memos of a source by their keys. The caller must not change the messages.
func (c *Catalog) Memos(namespace, source string) []*statev1.SourceMemo {
	c.machine.Mu.RLock()
	defer c.machine.Mu.RUnlock()
	return c.memos.of(namespace, source)
}

// of lists the memos of a namespace, for one source unless that is empty.
func (all sourceMemos) of(namespace, source string) (list []*statev1.SourceMemo) {
	all.Ascend(&statev1.SourceMemo{Namespace: namespace, Source: source}, func(m *statev1.SourceMemo) bool {
		if m.Namespace != namespace || source != "" && m.Source != source {
			return false
		}
		list = append(list, m)
		return true
	})
	return list
}

// evictFor removes a memo of each specification that has no room for the next one, or else returns an error and removes none. The
// sender of next has a role for all its specifications. So only a memo without any other specification may go.
func (all sourceMemos) evictFor(next *statev1.SourceMemo, marks watermarkTable) *refusal.Error {
	kept := all.of(next.Namespace, "")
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
		spare := spareMemo(own, next, marks.of(next.Namespace, ""))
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

// spareMemo returns the oldest of some memos that may make room for another: one of the same source and specifications, or of a source
// that has ended. It returns nil if there is none.
func spareMemo(list []*statev1.SourceMemo, next *statev1.SourceMemo, marks []*statev1.Watermark) (oldest *statev1.SourceMemo) {
	running := map[string]bool{}
	for _, w := range marks {
		running[w.Source] = true
	}
	for _, m := range list {
		if (!running[m.Source] || m.Source == next.Source && slices.Equal(m.Specs, next.Specs)) && (oldest == nil || m.Time < oldest.Time) {
			oldest = m
		}
	}
	return oldest
}

// limitOrphans keeps at most MaxMemos memos whose specifications are all forgotten, the newest of all namespaces. A specification of
// the given namespace has just been forgotten.
func (all sourceMemos) limitOrphans(namespace string, exists func(namespace, name string) bool) {
	if all.Len() <= MaxMemos || len(all.of(namespace, "")) == 0 {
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
