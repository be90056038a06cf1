package logs

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// find adds the result of each instance of the temporary node to a summary, and passes it to each. It reads only the histories that have
// something to report.
func (m *mappingCheck) find(
	ctx context.Context, list *spexv1.ListDeviationsResponse, s *logcheck.Summary, each func(*logcheck.Result) error,
) error {
	timedOut, err := m.timedOut(ctx, list)
	if err != nil {
		return err
	}
	unchecked := m.export.Unchecked()
	for in, err := range m.client.List(ctx, client.ListFilter{PageSize: client.MaxPage}) {
		if err != nil {
			return err
		}
		res, doubts := &logcheck.Result{Adopted: in.Adopted}, in.GetNotChecked().GetReasons()
		var held []*spexv1.HeldStep
		hasFindings := in.Conformance != conformance.OK || timedOut[in.Id] || len(in.OverdueRules)+len(in.UncheckedRules) > 0
		if hasFindings || len(doubts) > 0 {
			if held, err = m.addHistory(ctx, res, in); err != nil {
				return err
			}
		}
		addUnchecked(res, in.Id, slices.DeleteFunc(unchecked[in.Id], func(u ingest.Unchecked) bool {
			return u.Held && !slices.ContainsFunc(held, func(h *spexv1.HeldStep) bool { return m.export.PlaceOf(h.TraceId) == u.Place })
		}))
		delete(unchecked, in.Id)
		if len(res.Findings) == 0 && len(doubts) > 0 {
			res.Findings = append(res.Findings, notChecked(logcheck.Finding{Spec: in.Spec, Case: in.Id}, doubts[0].Label, doubts[0].Text))
		}
		s.Add(res)
		if err := each(res); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unchecked)) {
		res := &logcheck.Result{}
		addUnchecked(res, id, unchecked[id])
		s.AddWithoutCase(res)
		if err := each(res); err != nil {
			return err
		}
	}
	s.Sort()
	return nil
}

// timedOut returns the instances that have had a timeout. An instance itself shows none once it has gone on.
func (m *mappingCheck) timedOut(ctx context.Context, list *spexv1.ListDeviationsResponse) (map[string]bool, error) {
	ids := map[string]bool{}
	for _, d := range list.GetList() {
		req := &spexv1.ListAffectedRequest{Id: d.GetId(), PageSize: client.MaxPage}
		for more := d.GetKind() == triage.Timeout; more; more = req.PageToken != "" {
			page, err := m.client.ListAffected(ctx, req)
			if err != nil {
				return nil, err
			}
			for _, in := range page.GetInstances() {
				ids[in.GetId()] = true
			}
			req.PageToken = page.GetNextPageToken()
		}
	}
	return ids, nil
}

func findingAt(place source.Place, spec, id string) logcheck.Finding {
	return logcheck.Finding{Spec: spec, Case: id, File: strings.TrimSuffix(place.Prefix, ":"), Line: int(place.Number)}
}

func notChecked(at logcheck.Finding, title, reason string) logcheck.Finding {
	at.Kind, at.Title, at.Reason = logcheck.Refused, title, reason
	return at
}

// addUnchecked adds the records and steps of an instance that are in no history to a result.
func addUnchecked(res *logcheck.Result, id string, list []ingest.Unchecked) {
	for _, u := range list {
		f := notChecked(findingAt(u.Place, u.Spec, id), u.What, u.Why)
		f.ListedAs = u.ListedAs
		res.Findings = append(res.Findings, f)
		if u.Held {
			res.Events.Refused++
		}
	}
}

// addHistory adds the findings of the stored steps of an instance to a result, and returns the steps that are still held.
func (m *mappingCheck) addHistory(ctx context.Context, res *logcheck.Result, in *spexv1.Instance) (held []*spexv1.HeldStep, err error) {
	for token, more := "", true; more; more = token != "" {
		page, err := m.client.HistoryPage(ctx, in.Id, token, client.Stale())
		if err != nil {
			return nil, err
		}
		if first := page.GetFirstKeptSeq(); first > 1 && token == "" {
			why := fmt.Sprintf("Its first %d steps were checked, but their findings are not listed one by one.", first-1)
			at := logcheck.Finding{Spec: in.Spec, Case: in.Id}
			res.Findings = append(res.Findings, notChecked(at, "lines of a very long instance", why))
		}
		for _, step := range page.GetSteps() {
			addStep(res, findingAt(m.export.PlaceOf(step.TraceId), in.Spec, in.Id), step)
		}
		held, token = append(held, page.GetHeld()...), page.GetNextPageToken()
	}
	return held, nil
}

// addStep adds the findings of a stored step to a result. at has its instance and its line.
func addStep(res *logcheck.Result, at logcheck.Finding, step *spexv1.Step) {
	at.Time, at.Step = view.TimeJSON(step.EventTime).Time(), model.Transition{From: step.FromState, Action: step.Action, To: step.State}
	forbidden := ""
	if step.Conformance == conformance.Forbidden { // it has neither explanation if it only breaks a rule
		forbidden = cmp.Or(step.Judgement.GetExplanation(), step.RunViolation.GetExplanation())
	}
	if step.Seq > 1 {
		res.Events.Count(step.Conformance)
	}
	if len(step.PossibleDeviations) > 0 { // these tell the same, and name the fault too
		step.Findings = slices.DeleteFunc(step.Findings, func(f *typesv1.Finding) bool {
			return f.Kind == rules.Unchecked && (f.Rule == "" || f.ListedAs == ledger.AsPossible)
		})
	}
	res.AddVerdict(at, forbidden, step.Origin, step.Findings, nil)
	isTimeout := func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn }
	if step.TimedOut && !slices.ContainsFunc(step.Findings, isTimeout) {
		f := at
		f.Kind, f.Reason = logcheck.Timeout, "The next step did not come in time."
		res.Findings = append(res.Findings, f)
	}
	for _, d := range step.PossibleDeviations {
		at.Possible = d
		res.Findings = append(res.Findings, notChecked(at, "possible deviation: "+d.Title, strings.TrimSpace(d.Explanation+" "+d.Why)))
	}
}
