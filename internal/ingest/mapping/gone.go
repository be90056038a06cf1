package mapping

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/ingest/expr"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// readsChange finds the conditions that may hold for the change of a row, and not for the row itself.
var readsChange = regexp.MustCompile(`\b(op|before|txId|ts_ms)\b`)

// AllButUpdates is a condition on the change that every existing row meets.
const AllButUpdates = `e.op != "u"`

// Swept reports whether instances of a specification may be among the gone entities, and returns a condition on them.
func (m *Mapping) Swept(spec string, gone source.Gone) (swept bool, where string) {
	d := m.onGone(spec, gone)
	if d != (OnDelete{}) {
		where = "!terminal" // the instances of earlier deletions are still there
	}
	return !d.Skip && (!gone.Gap || m.resyncsAll(spec)), where
}

// onGone returns what becomes of the instances of a specification whose own rows are gone.
func (m *Mapping) onGone(spec string, gone source.Gone) OnDelete {
	for _, s := range m.owners(spec) {
		if s.Table == "" || gone.Tables == nil || slices.Contains(gone.Tables, s.Table) {
			return *cmp.Or(s.onDelete, &m.OnDelete)
		}
	}
	return OnDelete{Skip: true}
}

// resyncsAll reports whether the rows that exist reach all instances of a specification. Otherwise an
// instance without a record may still have its row.
func (m *Mapping) resyncsAll(spec string) bool {
	all := true
	for _, s := range m.owners(spec) {
		switch {
		case s.state != nil && (s.when == nil || s.when.String() == AllButUpdates):
			return true
		case s.state == nil || readsChange.MatchString(s.when.String()):
			all = false
		}
	}
	return all
}

// StepOfGone returns the step for an instance whose entity is gone, and nil for any other. An instance
// that also hears from another stream is left to that.
func (m *Mapping) StepOfGone(in *spexv1.Instance, gone source.Gone) *spexv1.TransitionRequest {
	var end *typesv1.Position
	for _, at := range in.Positions {
		i := slices.IndexFunc(gone.Before, func(p source.Position) bool { return m.SourceOf(p.Stream) == at.Source })
		// The newest position comes last.
		stream, own := strings.CutPrefix(at.Source, m.SourceOf(""))
		if i < 0 && own && (strings.HasSuffix(stream, source.OfRows) || end == nil && gone.Former != nil && gone.Former(stream)) {
			continue
		} else if i < 0 {
			return nil
		}
		end = &typesv1.Position{Source: at.Source, Major: gone.Before[i].Offset, Minor: gone.Before[i].Index << 8, Global: true}
		if cmp.Or(cmp.Compare(at.Major, end.Major), cmp.Compare(at.Minor, end.Minor)) >= 0 {
			return nil
		}
	}
	d := m.onGone(in.Spec, gone)
	if end == nil || in.State == d.State {
		return nil
	}
	step := &spexv1.TransitionRequest{Spec: in.Spec, Id: in.Id, Position: end, SkipUnknown: true, EventTime: timestampOf(gone.Time)}
	switch {
	case gone.Gap && d.State != "":
		step.Resync, step.ToState = true, d.State
	case gone.Gap:
		// Forgetting reports the deadlines that were due by its time, but unseen steps may have met them. So its time is before all.
		step.Forget, step.EventTime = true, timestampOf(time.Unix(1, 0))
	case d == OnDelete{}:
		step.Forget = true
	default:
		step.Action, step.ToState = d.Action, d.State
	}
	return step
}

// TakeMissed returns what missed has found for the last record.
func (p *Mapper) TakeMissed() (ids []string) {
	ids, p.lastMissed = p.lastMissed, nil
	return ids
}

// missed returns the instances that the present record shows to exist, but has no step for: because it
// is bad, or because it is a row after a gap and a when lacks a field. An id that a bad record lacks is "".
func (p *Mapper) missed(r *source.Record) (ids []string) {
	switch {
	case r.Kind == source.Delete || r.Kind == source.Snapshot: // nothing is swept after a snapshot
		return nil
	case r.Err != nil:
		return []string{""}
	case p.err == nil && r.Kind != source.Resync:
		return nil
	}
	for _, s := range p.m.Steps {
		if s.once || !p.reaches(s) {
			continue
		}
		holds, err := true, error(nil)
		if s.when != nil {
			holds, err = s.when.Holds(&p.record)
		}
		if err == nil && (!holds || p.err == nil) {
			continue
		}
		if id, noID := p.nameOf(s.id); noID == nil && spec.CheckIdentifier("", id) == nil {
			ids = append(ids, id)
		} else if p.err != nil && !expr.IsMissing(err) {
			ids = append(ids, "")
		}
	}
	return ids
}

// Shows is that of source.Comparer. A state shows no total, no key and no action that keeps the state.
func (m *Mapping) Shows(table string) (rows, values bool) {
	rows = m.Adopts(table)
	for _, t := range m.Tables() {
		reachesOthers := t.Kept || slices.ContainsFunc(t.Facts, func(f *Fact) bool { return f.Kind != Opening })
		if t.Name == table && reachesOthers {
			rows = false
		}
	}
	values = rows
	for _, s := range m.Steps {
		onlyState := s.state != nil && s.action == nil && len(s.data)+len(s.meta) == 0
		if s.mayRead(table) && !(onlyState && s.tellsOfRows()) {
			values = false
		}
	}
	return rows, values
}
