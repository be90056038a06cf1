package api

import (
	"cmp"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxExpected bounds the deadlines in the description of an instance.
	maxExpected = 16
	// maxRuleOccurrenceBytes bounds the occurrences of all rules in a response.
	maxRuleOccurrenceBytes = 512 << 10
)

// ruleKey names a rule of a namespace.
type ruleKey struct {
	spec    string
	version uint64
	name    string
}

func ruleKeyOf(r *spexv1.RuleInfo) ruleKey {
	return ruleKey{r.GetSpec(), r.GetSpecVersion(), r.GetRule().GetName()}
}

// Rules returns what one shard has of the rules that a request asks for. A shard that a split has made adds, as
// occurrences, the withdrawals whose findings it does not have: MergeRules applies them to those of other shards.
func Rules(machine *fsm.Shard, req *spexv1.ListDeviationsRequest) []*spexv1.RuleInfo {
	known := map[ruleKey]*spexv1.RuleInfo{}
	for _, v := range machine.Rules(req.GetNamespace(), req.GetSpec()) {
		if req.GetTransition() == nil && cmp.Or(req.GetSpecVersion(), v.Spec.Version) == v.Spec.Version && cmp.Or(req.GetRule(), v.Rule.Name) == v.Rule.Name {
			r := &spexv1.RuleInfo{Spec: v.Spec.Name, SpecVersion: v.Spec.Version, Rule: proto.CloneOf(v.Rule), Counts: v.Counts}
			r.Rule.Program, known[ruleKeyOf(r)] = nil, r
		}
	}
	if len(known) == 0 {
		return nil
	}
	if req.GetOnlyList() {
		return sortedRules(known, req)
	}
	unmatched := addFindings(machine, req, known)
	list := sortedRules(known, req)
	if machine.Origin() != nil {
		for _, r := range unmatched[max(0, len(unmatched)-maxWithdrawals):] { // the oldest are nearest to the split
			info := known[ruleKeyOfReport(r)]
			was := r.GetFinding()
			f := &typesv1.Finding{Kind: was.GetKind(), Seq: was.GetSeq(), Deadline: was.GetDeadline(), Withdrawn: true, Revised: was.GetRevised()}
			info.Occurrences = append(info.Occurrences, &spexv1.RuleOccurrence{Instance: r.GetStep().GetKey().GetId(), Time: timestampOf(r.GetTime()), Finding: f})
		}
	}
	return list
}

// maxWithdrawals bounds the withdrawals that a shard passes on.
const maxWithdrawals = 1000

func ruleKeyOfReport(r *statev1.ReportRecord) ruleKey {
	return ruleKey{r.GetSpec().GetName(), r.GetSpec().GetVersion(), r.GetFinding().GetRule()}
}

// quota counts the occurrences of a rule that a response has: violations, and unchecked steps.
type quota map[bool]uint32

func (q quota) admits(f *typesv1.Finding, req *spexv1.ListDeviationsRequest) bool {
	unchecked := f.GetKind() == rules.Unchecked
	q[unchecked]++
	return q[unchecked] <= max(req.GetOccurrences(), 1)
}

// addFindings adds to rules what the reports of the shard say about them. It returns the withdrawals whose findings the
// reports lack, the newest first.
func addFindings(state *fsm.Shard, req *spexv1.ListDeviationsRequest, known map[ruleKey]*spexv1.RuleInfo) (unmatched []*statev1.ReportRecord) {
	type subject struct {
		kind typesv1.ReportKind
		rule string
		step machine.StepRef
	}
	filter := reports.Filter{
		Namespace: req.GetNamespace(), Backward: true, Kinds: []typesv1.ReportKind{rules.Broken, rules.Overdue, rules.Unchecked, typesv1.ReportKind_REPORT_KIND_WITHDRAWN},
	}
	quotas, withdrawn := map[*spexv1.RuleInfo]quota{}, map[subject]*statev1.ReportRecord{}
	matched := map[*statev1.ReportRecord]bool{}
	for _, info := range known {
		quotas[info] = quota{}
	}
	for before, more := uint64(0), true; more; {
		page := state.Reports(before, filter, occurrencePage)
		for _, r := range page.Reports {
			f := r.GetFinding()
			switch info, d := known[ruleKeyOfReport(r)], (subject{f.GetKind(), f.GetRule(), machine.StepRefOf(r.GetStep())}); {
			case f.GetWithdrawn():
				if withdrawn[d] = r; info != nil {
					unmatched = append(unmatched, r)
				}
			case withdrawn[d] != nil:
				matched[withdrawn[d]] = true
			case info != nil && quotas[info].admits(f, req):
				info.Occurrences = append(info.Occurrences, &spexv1.RuleOccurrence{Instance: d.step.ID, Time: timestampOf(r.GetTime()), Finding: state.Finding(r)})
			}
		}
		before, more = page.Through, page.More
	}
	return slices.DeleteFunc(unmatched, func(r *statev1.ReportRecord) bool { return matched[r] })
}

// MergeRules adds up what several shards have of the rules that a request asks for.
func MergeRules(answers []*spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest) []*spexv1.RuleInfo {
	known := map[ruleKey]*spexv1.RuleInfo{}
	for _, answer := range answers {
		for _, r := range answer.GetRules() {
			old := known[ruleKeyOf(r)]
			r.Counts, r.Occurrences = rules.Sum(r.GetCounts(), old.GetCounts()), append(r.Occurrences, old.GetOccurrences()...)
			known[ruleKeyOf(r)] = r
		}
	}
	for _, r := range known {
		r.Occurrences = withoutWithdrawn(r.Occurrences)
	}
	return sortedRules(known, req)
}

// withoutWithdrawn removes the withdrawals, and the findings that they are about. A finding that was made again stays.
func withoutWithdrawn(list []*spexv1.RuleOccurrence) []*spexv1.RuleOccurrence {
	type subject struct {
		instance  string
		seq       uint64
		due       int64
		unchecked bool
	}
	of := func(o *spexv1.RuleOccurrence) subject {
		f := o.GetFinding()
		return subject{o.GetInstance(), f.GetSeq(), UnixNanos(f.GetDeadline()), f.GetKind() == rules.Unchecked}
	}
	withdrawn := map[subject]*spexv1.RuleOccurrence{} // the latest withdrawal
	for _, o := range list {
		if o.GetFinding().GetWithdrawn() && UnixNanos(o.GetTime()) >= UnixNanos(withdrawn[of(o)].GetTime()) {
			withdrawn[of(o)] = o
		}
	}
	return slices.DeleteFunc(list, func(o *spexv1.RuleOccurrence) bool {
		w := withdrawn[of(o)]
		foundAgain := w.GetFinding().GetRevised() && UnixNanos(o.GetTime()) >= UnixNanos(w.GetTime())
		return o.GetFinding().GetWithdrawn() || w != nil && !foundAgain
	})
}

// sortedRules lists rules, each with its newest occurrences.
func sortedRules(known map[ruleKey]*spexv1.RuleInfo, req *spexv1.ListDeviationsRequest) []*spexv1.RuleInfo {
	list := slices.SortedFunc(maps.Values(known), func(a, b *spexv1.RuleInfo) int {
		return cmp.Or(cmp.Compare(a.Spec, b.Spec), cmp.Compare(a.SpecVersion, b.SpecVersion), cmp.Compare(a.Rule.GetName(), b.Rule.GetName()))
	})
	for _, r := range list {
		slices.SortStableFunc(r.Occurrences, func(a, b *spexv1.RuleOccurrence) int { return b.Time.AsTime().Compare(a.Time.AsTime()) })
		q, room := quota{}, maxRuleOccurrenceBytes/len(list)
		r.Occurrences = slices.DeleteFunc(r.Occurrences, func(o *spexv1.RuleOccurrence) bool {
			if room < 0 || !q.admits(o.Finding, req) {
				return true
			}
			room -= proto.Size(o)
			return false
		})
	}
	return list
}
