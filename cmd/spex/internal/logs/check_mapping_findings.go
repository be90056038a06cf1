package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/triage"
	"github.com/spexio/spex/model"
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
		res := m.uncheckedOf(in.Id)
		res.Adopted = in.Adopted
		delete(unchecked, in.Id)
		doubts := in.GetNotChecked().GetReasons()
		if in.Conformance != conformance.OK || timedOut[in.Id] || len(in.OverdueRules)+len(in.UncheckedRules)+len(doubts) > 0 {
			if err := m.addHistory(ctx, res, in.Id); err != nil {
				return err
			}
		}
		if len(res.Findings) == 0 && len(doubts) > 0 {
			res.Findings = append(res.Findings, notChecked(logcheck.Finding{Spec: in.Spec, Case: in.Id}, doubts[0].Label, doubts[0].Text))
		}
		s.Add(res)
		if err := each(res); err != nil {
			return err
		}
	}
	for _, id := range slices.Sorted(maps.Keys(unchecked)) {
		res := m.uncheckedOf(id)
		if m.export.HasHeld(id) {
			if err := m.addHistory(ctx, res, id); err != nil {
				return err
			}
		}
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

// uncheckedOf returns a result with the records and steps of an instance that are in no history.
func (m *mappingCheck) uncheckedOf(id string) *logcheck.Result {
	res := &logcheck.Result{}
	for _, u := range m.export.Unchecked()[id] {
		res.Findings = append(res.Findings, notChecked(findingAt(u.Place, u.Spec, id), u.What, u.Why))
	}
	return res
}

// addHistory adds the findings of the stored and the held steps of an identifier to a result.
func (m *mappingCheck) addHistory(ctx context.Context, res *logcheck.Result, id string) error {
	for token, more := "", true; more; more = token != "" {
		page, err := m.client.HistoryPage(ctx, id, token, client.Stale())
		if errors.Is(err, client.ErrInstanceNotFound) {
			return nil
		} else if err != nil {
			return err
		}
		spec := page.GetInstance().GetSpec()
		if cut := page.GetFirstKeptSeq(); cut > 1 && token == "" {
			why := fmt.Sprintf("Its first %d steps were checked, but their findings are not listed one by one.", cut-1)
			res.Findings = append(res.Findings, notChecked(logcheck.Finding{Spec: spec, Case: id}, "lines of a very long instance", why))
		}
		for _, step := range page.GetSteps() {
			m.addStep(res, findingAt(m.export.PlaceOf(step.TraceId), spec, id), step)
		}
		for _, step := range page.GetHeld() {
			at := findingAt(m.export.PlaceOf(step.TraceId), spec, id)
			at.Time, at.Step = view.TimeJSON(step.EventTime).Time(), model.Transition{Action: step.Action, To: step.ToState}
			res.Findings = append(res.Findings, notChecked(at, "step that waits", "The log lacks the beginning or the cause that it waits for."))
			res.Events.Refused++
		}
		token = page.GetNextPageToken()
	}
	return nil
}

// addStep adds the findings of a stored step to a result. at has its instance and its line.
func (m *mappingCheck) addStep(res *logcheck.Result, at logcheck.Finding, step *spexv1.Step) {
	at.Time, at.Step = view.TimeJSON(step.EventTime).Time(), model.Transition{From: step.FromState, Action: step.Action, To: step.State}
	forbidden := ""
	if step.Conformance == conformance.Forbidden {
		forbidden = cmp.Or(step.RunViolation.GetExplanation(), step.Judgement.GetExplanation())
	}
	if step.Seq > 1 {
		res.Events.Count(step.Conformance)
	}
	res.AddVerdict(at, forbidden, step.Origin, step.Findings)
	isTimeout := func(f *typesv1.Finding) bool { return f.Kind == rules.Timeout && !f.Withdrawn }
	if step.TimedOut && !slices.ContainsFunc(step.Findings, isTimeout) {
		f := at
		f.Kind, f.Reason = logcheck.Timeout, "The next step did not come in time."
		res.Findings = append(res.Findings, f)
	}
	for _, d := range step.PossibleDeviations {
		res.Findings = append(res.Findings, notChecked(at, "possible deviation: "+d.Title, strings.TrimSpace(d.Explanation+" "+d.Why)))
	}
}

// shownByFindings reports whether findings name the cases of a blind spot, each with its line.
func shownByFindings(b *spexv1.BlindSpot) bool {
	kinds := []string{triage.RuleUnchecked, triage.SourceLost, triage.Refused, triage.OutOfOrder, triage.NeverBegun, triage.Held}
	return b.GetPossible() != nil || slices.Contains(kinds, b.GetKind())
}
