package fsm

import (
	"slices"

	"github.com/spexio/spex/internal/feature"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Versions of specifications are retired in two steps. The catalog marks a version as retiring, for good. Each
// shard drops the version once nothing there refers to it, and reports this to the catalog. A shard that never
// had the version also records that it was dropped, so that no leader installs it there later. When all shards
// have dropped the version, the catalog removes it.

// DropResult is the answer to DropSpecification.
type DropResult struct {
	// Dropped is false while something on the shard refers to the version.
	Dropped bool
}

// put stores a record, and updates how many records use each version of a specification.
func (s *Shard) put(r *record) {
	old, replaced := s.records.put(r)
	s.countUse(r, old, replaced)
}

// countUse counts the use of a specification by a new record, which may replace a record that uses old.
func (s *Shard) countUse(r *record, old SpecKey, replaced bool) {
	if replaced && old == r.spec {
		return
	}
	if replaced {
		s.addUses(old, -1)
	}
	s.addUses(r.spec, 1)
}

// remove removes a record.
func (s *Shard) remove(r *record) {
	if s.records.remove(r) {
		s.addUses(r.spec, -1)
	}
}

func (s *Shard) addUses(key SpecKey, n int) {
	if p := s.spec(key); p != nil { // the tombstone of an identifier that had no instance has no specification
		p.uses += n
	}
}

// referred reports whether the shard needs a version: it has instances or tombstones of the version, a step
// awaits a verdict by the version, or the catalog has not acknowledged all transitions and deviations that the
// shard found for the version.
func (s *Shard) referred(p *specState) bool {
	if p.uses > 0 {
		return true
	}
	needed := false
	s.awaiting.Scan(func(w *awaitingStep) bool {
		needed = w.spec == p.key
		return !needed
	})
	if needed {
		return true
	}
	s.outbox.Scan(func(item *statev1.OutboxItem) bool {
		needed = SpecKeyOf(item.GetSpec()) == p.key
		return !needed
	})
	return needed
}

// applyDrop drops a version that the catalog is retiring, and keeps a note that the version was dropped. It also
// removes the notes that are older than the request window: every request that could name their versions is too
// old by then.
func (s *Shard) applyDrop(c *statev1.DropSpecification) Result {
	key := SpecKeyOf(c.GetSpec())
	if key.Version == 0 {
		return refuse(typesv1.Reason_REASON_INVALID_ARGUMENT, "the command does not name a version of %q", key.Name)
	}
	p := s.spec(key)
	if p != nil && (p.dropped() || s.referred(p)) {
		return Result{Value: &DropResult{Dropped: p.dropped()}}
	}
	note := newSpecState(key)
	if p != nil {
		note.mode, note.modeRevision = p.mode, p.modeRevision
		if s.level >= feature.Ledger {
			p.retireInto(s.ledger)
		}
	}
	note.droppedAt = max(s.now, 1)
	s.specs[key] = note
	for _, old := range s.sortedSpecs() {
		if old.dropped() && old.droppedAt+int64(s.retention.requestWindow()) <= s.now {
			delete(s.specs, old.key)
		}
	}
	return Result{Value: &DropResult{Dropped: true}}
}

func (p *specState) dropped() bool { return p.droppedAt != 0 }

// retired returns a refusal if the version was dropped.
func (p *specState) retired() (Result, bool) {
	if p == nil || !p.dropped() {
		return Result{}, false
	}
	return refuse(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "version %d of the specification %q is retired: use a newer one", p.key.Version, p.key.Name), true
}

// specForNew returns the specification of a new instance. The caller must first check whether the request was
// applied before: a repeated request gets its first answer, even if the version was retired later.
func (s *Shard) specForNew(key SpecKey, refused string) (*specState, *Error) {
	if refused != "" {
		return nil, Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, "%s", refused)
	}
	p := s.spec(key)
	if res, gone := p.retired(); gone {
		return nil, res.Err
	}
	if p == nil || p.definition == nil {
		return nil, Errorf(typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED, "version %d of the specification %q is not installed on this shard", key.Version, key.Name)
	}
	return p, nil
}

// Droppable reports whether the shard can drop a version: nothing on the shard refers to the version, and the shard
// has not dropped it yet. The shard can also drop a version that it does not know.
func (s *Shard) Droppable(key SpecKey) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	p := s.spec(key)
	return p == nil || !p.dropped() && !s.referred(p)
}

// ---- catalog ----

// versionsKept returns how many versions of a specification the catalog keeps: only the last one if the
// specification was deleted.
func (c *Catalog) versionsKept(namespace, name string) uint64 {
	if v := c.latest(namespace, name); v != nil && v.deleted {
		return 1
	}
	return c.settings.WithDefaults().SpecVersions
}

// newer returns how many versions of a specification were introduced after the given one, at most limit.
func (c *Catalog) newer(key SpecKey, limit uint64) uint64 {
	at := slices.IndexFunc(c.versions(key.Namespace, key.Name), func(v *specVersion) bool { return v.key == key })
	return min(uint64(max(at, 0)), limit)
}

// Retirable lists up to limit versions that the catalog should retire: there are enough newer versions (see
// versionsKept), the version is not being retired yet, and its model is not being sealed. The oldest versions of
// a specification come first. The leader of the catalog proposes RetireSpecification for them.
func (c *Catalog) Retirable(limit int) []SpecKey {
	c.mu.RLock()
	defer c.mu.RUnlock()
	var list []SpecKey
	var last SpecKey
	c.specs.Scan(func(v *specVersion) bool {
		if v.key.Namespace == last.Namespace && v.key.Name == last.Name {
			return true
		}
		last = v.key
		all := c.versions(last.Namespace, last.Name)
		keep := min(c.versionsKept(last.Namespace, last.Name), uint64(len(all)))
		for _, old := range slices.Backward(all[keep:]) {
			if m, ok := c.models.Get(&catalogModel{key: old.key}); ok && m.mayRetire() {
				list = append(list, old.key)
			}
		}
		return len(list) < limit
	})
	return list[:min(len(list), limit)]
}

func (m *catalogModel) mayRetire() bool {
	return !m.retiring && m.mode != typesv1.ModelMode_MODEL_MODE_SEALING
}

// applyRetire begins to retire a version.
func (c *Catalog) applyRetire(r *statev1.RetireSpecification) Result {
	key := SpecKeyOf(r.GetSpec())
	m, ok := c.models.Get(&catalogModel{key: key})
	if !ok {
		return c.done(0, false) // all shards have dropped it already
	}
	if keep := c.versionsKept(key.Namespace, key.Name); !m.mayRetire() || c.newer(key, keep) < keep {
		return c.done(key.Version, false)
	}
	m.retiring = true
	return c.done(key.Version, true)
}

// droppedBy records that a shard has dropped a version, and removes the version when all shards have.
func (c *Catalog) droppedBy(key SpecKey, shard uint32) bool {
	m, ok := c.models.Get(&catalogModel{key: key})
	if !ok || !m.retiring || shard == 0 || shard > c.shards {
		return false
	}
	at, found := slices.BinarySearch(m.droppedBy, shard)
	if found {
		return false
	}
	m.droppedBy = slices.Insert(slices.Clone(m.droppedBy), at, shard)
	if len(m.droppedBy) == int(c.shards) {
		c.models.Delete(m)
		c.specs.Delete(&specVersion{key: key})
	}
	return true
}

// Settings returns the cluster's settings; see Settings.WithDefaults.
func (c *Catalog) Settings() Settings {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.settings
}
