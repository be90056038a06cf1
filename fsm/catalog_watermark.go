package fsm

import (
	"cmp"
	"math"

	"google.golang.org/protobuf/proto"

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
	return watermarkTable{newTree(func(a, b *statev1.Watermark) bool {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.Source, b.Source)) < 0
	})}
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

// applyWatermarks stores and removes watermarks. It passes over those of specifications that do not exist: their steps are refused.
func (c *Catalog) applyWatermarks(m *statev1.SetWatermarks) Result {
	if c.machine.level < feature.EventTime {
		return Result{Err: feature.Refusal("a watermark needs", feature.EventTime, c.machine.level, feature.UpgradeAll)}
	}
	for _, w := range m.GetSet() {
		if _, has := c.watermarks.Get(w); !has && len(c.watermarks.of(w.GetNamespace(), w.GetSpec())) >= MaxWatermarks {
			return refuse(typesv1.Reason_REASON_LIMIT_EXCEEDED,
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
		w.Until, w.Time = min(w.Until, c.machine.now), c.machine.now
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
			w.Progress.Time = c.machine.now
		}
		if w.LostTime = c.machine.now; w.Skipped == 0 || w.Skipped == old.GetSkipped() && w.SkippedRun == old.GetSkippedRun() {
			w.Skipped, w.SkippedRun, w.LostTime = old.GetSkipped(), old.GetSkippedRun(), old.GetLostTime()
		}
		if w.GapTime = c.machine.now; w.Gaps == 0 || w.Gaps == old.GetGaps() && w.GapRun == old.GetGapRun() {
			w.Gaps, w.GapRun, w.GapTime, w.GapReason = old.GetGaps(), old.GetGapRun(), old.GetGapTime(), old.GetGapReason()
		}
		c.watermarks.Set(w)
	}
	return c.done(0, true)
}

// Watermarks lists the watermarks of a namespace by specification and source, for one specification unless spec is empty. The caller
// must not change the messages.
func (c *Catalog) Watermarks(namespace, spec string) []*statev1.Watermark {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	return c.watermarks.of(namespace, spec)
}

// Horizon returns the Horizon of the present watermarks. It does not lock the catalog, so a shard may call it.
func (c *Catalog) Horizon() Horizon {
	c.machine.mu.RLock()
	defer c.machine.mu.RUnlock()
	if c.watermarks.Len() == 0 {
		return nil
	}
	until := map[SpecKey]int64{}
	c.watermarks.Scan(func(w *statev1.Watermark) bool {
		key, at := SpecKey{Namespace: w.Namespace, Name: w.Spec}, w.Until
		if w.CatchingUp {
			at = math.MinInt64
		}
		until[key] = min(at, cmp.Or(until[key], noDeadline))
		return true
	})
	return func(key SpecKey) int64 {
		key.Version = 0
		return cmp.Or(until[key], noDeadline)
	}
}
