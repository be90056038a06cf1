package deviations

import (
	"time"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/lookup"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Decisions reads what the catalog has decided about deviations.
type Decisions struct{ Catalog *catalog.Catalog }

func (c Decisions) spec(namespace, name string) triage.Spec {
	deleted := c.Catalog.Decision(namespace, name, "").GetTime()
	s := triage.Spec{Decision: func(id string) *statev1.Decision {
		if d := c.Catalog.Decision(namespace, name, id); d.GetTime() > deleted {
			return d
		}
		return nil
	}}
	for _, v := range c.Catalog.Versions(namespace, name) {
		learning := v.Model.Mode != typesv1.ModelMode_MODEL_MODE_SEALED && !lookup.Judges(v.Definition)
		s.Versions = append(s.Versions, &triage.Version{Number: v.Key.Version, Definition: v.Definition, Applied: v.AppliedAt, Learning: learning})
	}
	return s
}

// DeletedSince reports whether a version was deleted after a time. Its instances keep running, and what they do afterwards counts.
// Version 0 stands for those that are retired.
func (c Decisions) DeletedSince(key machine.SpecKey, at time.Time) bool {
	if _, exists := c.Catalog.Spec(key.Namespace, key.Name, key.Version); key.Version != 0 && exists && !c.Catalog.Deleted(key) {
		return false
	}
	if deletion := c.Catalog.Decision(key.Namespace, key.Name, ""); deletion != nil {
		return at.UnixNano() <= deletion.GetTime()
	}
	// Of a deletion below feature.Triage, the catalog only knows when the specification was applied again.
	later := c.Catalog.Versions(key.Namespace, key.Name)
	return c.Catalog.Deleted(key) && (len(later) == 0 || at.Before(later[len(later)-1].AppliedAt))
}

// ofDeleted reports whether steps belong to a deleted version. The last of them was stored at a time, in Unix nanoseconds. Version 0
// stands for the retired versions: their steps belong to a deleted one unless the specification had been applied again by then.
func (c Decisions) ofDeleted(key machine.SpecKey, last int64) bool {
	if key.Version != 0 || c.Catalog.Decision(key.Namespace, key.Name, "") == nil {
		return c.Catalog.Deleted(key)
	}
	later := c.Catalog.Versions(key.Namespace, key.Name)
	return len(later) == 0 || last < later[len(later)-1].AppliedAt.UnixNano()
}

// StateOf returns the state that a report gives its deviation, and when that was decided. Of a report without a kind, only the id counts.
func (c Decisions) StateOf(r *spexv1.Report, now time.Time) (state string, decided time.Time) {
	d := triage.PartOf(r)
	if d.GetKind() == triage.Step {
		api.Note(c.Catalog, machine.SpecKey{Namespace: r.GetNamespace(), Name: r.GetSpec(), Version: r.GetSpecVersion()}, d)
	}
	c.spec(r.GetNamespace(), r.GetSpec()).Judge(d, []uint64{r.GetSpecVersion()}, now)
	return d.GetState(), d.GetTriage().GetTime().AsTime()
}

// NamesRelease reports whether the deviation of a report was marked as fixed in a release. Then StateOf may be wrong, since only the
// shards know the releases.
func (c Decisions) NamesRelease(r *spexv1.Report) bool {
	return c.Catalog.Decision(r.GetNamespace(), r.GetSpec(), r.GetDeviationId()).GetRelease() != ""
}

// RuleTitle returns the title that the list gives a rule of a version, or "" if the rule has no description.
func (c Decisions) RuleTitle(key machine.SpecKey, rule string) string {
	return c.spec(key.Namespace, key.Name).RuleTitle(rule, key.Version)
}

// Outboxes returns what waits for the outboxes of a namespace.
func (c Decisions) Outboxes(namespace string, now time.Time) triage.Outboxes {
	known := func(spec, id string) bool {
		state, _ := c.StateOf(&spexv1.Report{Namespace: namespace, Spec: spec, DeviationId: id}, now)
		return state == triage.Known
	}
	return triage.OutboxesOf(c.Catalog.Watermarks(namespace, ""), known, now)
}
