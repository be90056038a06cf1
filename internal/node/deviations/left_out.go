package deviations

import (
	"cmp"
	"maps"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// leftOutSteps counts the steps of the deviations that a shard does not send. They were checked all the same.
type leftOutSteps struct {
	req      *spexv1.ListDeviationsRequest
	versions map[machine.SpecKey]reader
	// learned has parts for the deviations that a learning model took. They can only be counted after the tallies.
	learned []*spexv1.DeviationInfo
}

func (l *leftOutSteps) count(d fsm.DeviationCount) {
	if d.WhileLearning {
		t := d.Transition
		l.learned = append(l.learned, &spexv1.DeviationInfo{
			Spec: d.Spec.Name, SpecVersion: d.Spec.Version, Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To},
			Verdict: d.Verdict, RunViolation: &typesv1.RunViolation{WhileLearning: true}, Count: d.Steps, Withdrawn: d.Withdrawn,
			Course: triage.Spread(d.Course, l.req.GetPeriods()), LastStoredTime: triage.Timestamp(d.LastStored),
		})
		return
	}
	r, known := l.versions[d.Spec]
	if !known {
		r = reader{req: l.req, checked: map[string]*spexv1.Checked{}}
		l.versions[d.Spec] = r
	}
	var inTime uint64
	if l.req.GetSince() != nil || l.req.GetUntil() != nil {
		inTime = sumOf(triage.Spread(d.Course, l.req.GetPeriods()))
	}
	r.add(d.Spec.Name, d.Transition.Action, d.Steps, inTime, d.LastStored)
	r.owe(d.Spec.Name, d.Transition.Action, d.Withdrawn)
}

// checked returns the counts of the versions that are not deleted.
func (l *leftOutSteps) checked(catalog *catalog.Catalog) (list []*spexv1.Checked) {
	for key, r := range l.versions {
		if !catalog.Deleted(key) {
			list = slices.AppendSeq(list, maps.Values(r.checked))
		}
	}
	return list
}

// needs reports whether the list for the request depends on the entry with a key.
func (r reader) needs(key ledger.Key) bool {
	if triage.Selects(r.req, key) {
		return true
	}
	// Whether timeouts without a state are listed depends on those of all states.
	return key.Kind == ledger.Timeout && triage.Selects(r.req, ledger.Key{Spec: key.Spec, Kind: ledger.Timeout})
}

// addParts adds the parts of up to most entries to a response. If there are more, the entries that the request selects stay, and
// of them the most frequent.
func (r reader) addParts(catalog *catalog.Catalog, resp *spexv1.ListDeviationsResponse, entries []*ledger.Entry, most int) {
	if len(entries) > most {
		var selected, others []*ledger.Entry
		for _, e := range entries {
			if triage.Selects(r.req, e.Key) {
				selected = append(selected, e)
			} else {
				others = append(others, e)
			}
		}
		slices.SortStableFunc(selected, func(a, b *ledger.Entry) int { return cmp.Compare(b.Count, a.Count) })
		entries, resp.ListTruncated = append(selected, others...), len(selected) > most
	}
	for i, e := range entries {
		switch {
		case i < most && r.needs(e.Key):
			resp.List = append(resp.List, r.part(e))
		case e.Kind == ledger.Step:
			r.countPart(catalog, r.part(e))
		}
	}
}
