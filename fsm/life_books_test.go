package fsm_test

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/triage"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// books is what a bystander knows of the audited workflow, who sees each request and watches the reports. Whatever happens in a life,
// the list of deviations must say the same.
type books struct {
	// exact is set if the life has only had the newest feature level. Earlier levels must keep their wrong counts.
	exact    bool
	requests uint64
	// findings has the reports less their withdrawals, by the id of their deviation. It is nil once the watcher has missed a report.
	findings map[string]int64
}

func newBooks(level uint32) books {
	return books{exact: level == fsm.FeatureLevel, findings: map[string]int64{}}
}

// enter notes an entry that a shard has applied.
func (l *life) enter(g *group, cmds []*statev1.Command, results []fsm.Result) {
	for i, cmd := range cmds {
		if countsAsRequest(cmd, results[i].Err) {
			l.books.requests++
		}
		if step, ok := results[i].Value.(*fsm.StepResult); ok && step.Late {
			l.seen[lateStep]++
		}
	}
	news := g.memory.Reports(g.watched, fsm.ReportFilter{}, math.MaxInt32).Reports
	if g.memory.LastReport() != g.watched+uint64(len(news)) && cmds[0].GetRecover() == nil { // a recovery skips ids
		l.books.findings = nil
	}
	g.watched = g.memory.LastReport()
	if cmds[0].GetFollowRestore() != nil { // it repeats the reports of the findings that have not settled
		return
	}
	for _, r := range news {
		l.trace("    report %v", r)
		l.enterReport(r)
	}
}

func countsAsRequest(cmd *statev1.Command, refusal *fsm.Error) bool {
	if counts := cmd.GetCountRecords().GetCounts(); len(counts) > 0 {
		return counts[0].GetNamespace() == audited.namespace
	}
	if refusal != nil {
		sourceCounts := cmd.GetStep().GetObservation().GetReading() != nil
		nodeRetries := refusal.Reason == typesv1.Reason_REASON_SPECIFICATION_NOT_INSTALLED || refusal.Reason == typesv1.Reason_REASON_UNAVAILABLE
		if sourceCounts || nodeRetries {
			return false
		}
	}
	if cmd.GetRefuseStep().GetMissing() != "" {
		return false
	}
	key := cmp.Or(cmd.GetInitInstance().GetKey(), cmd.GetStep().GetKey(), cmd.GetRefuseStep().GetStep().GetKey())
	return key.GetNamespace() == audited.namespace
}

func (l *life) enterReport(r *statev1.ReportRecord) {
	key, counts := ledger.KeyOf(r)
	countsElsewhere := r.GetOrigin().GetDeviates() || r.GetAlsoDeviation()
	isFinding := counts && key.Kind != ledger.Unchecked && !countsElsewhere
	if !isFinding || key.Namespace != audited.namespace || l.books.findings == nil {
		return
	}
	if r.GetKind() != typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		l.books.findings[key.ID()]++
		return
	}
	l.seen[withdrawal]++
	l.books.findings[key.ID()]--
	if l.books.exact && l.books.findings[key.ID()] < 0 {
		l.failf("a withdrawal has no finding: %v", r)
	}
}

// balance compares the books with what the shards have counted.
func (l *life) balance() {
	if !l.books.exact {
		return
	}
	var requests uint64
	outcomes := map[string]uint64{}
	for _, g := range l.shards {
		entries, _ := g.memory.Ledger(audited.namespace, "")
		for _, e := range entries {
			if outcome, ok := e.Outcome(); ok && e.Reporter != "" && outcome != ledger.LostCommit { // that counts instances
				requests += e.Count
				outcomes[outcome.String()] += e.Count
			}
		}
	}
	if requests != l.books.requests || outcomes[ledger.Unaccounted.String()] > 0 {
		l.failf("%d requests have %d outcomes: %v", l.books.requests, requests, outcomes)
	}
	if l.books.findings == nil {
		return
	}
	listed := map[string]int64{}
	for _, d := range l.list(l.deviations(0), audited.namespace).GetList() {
		l.trace("line %s: %d of %s %s %v", d.GetId(), d.GetCount(), d.GetKind(), d.GetRule(), d.GetTransition())
		listed[d.GetId()] += int64(d.GetCount())
	}
	if diff := differences(listed, l.books.findings); diff != "" {
		l.failf("the list differs from the reports in%s", diff)
	}
}

// holdings returns what neither a split nor a restore may change.
func (l *life) holdings(namespaces ...string) map[string]string {
	all := map[string]string{}
	for _, namespace := range namespaces {
		for _, key := range keysOf(namespace) {
			s := l.owner(key).memory
			all[key.ID] = fmt.Sprintln("held", len(s.Held(key)), "lost", len(s.Lost(key, nil)))
			if v, exists := s.Instance(key); exists {
				all[key.ID] += fmt.Sprintln(v.Spec, v.Incarnation, v.State, v.Meta, v.InOrder(), len(v.Expected())) + fmt.Sprint(v.Rules())
			}
		}
		if !l.books.exact {
			continue
		}
		list := l.list(l.deviations(0), namespace)
		for _, d := range list.GetList() {
			all[namespace+" "+d.GetId()] = fmt.Sprintln(d.GetSpec(), d.GetKind(), d.GetCount())
		}
		// Like a deviation, a possible one counts in every state. A reset of the time can date it before the version that allows it.
		for _, b := range slices.Concat(list.GetBlindSpots(), triage.PossibleDeviations(list.GetMarkedBlindSpots())) {
			if namespace == audited.namespace && b.GetCount() > 0 && b.GetKind() != triage.Restored { // a restore adds that line
				all[b.GetKind()+" "+b.GetId()] = fmt.Sprint(b.GetCount())
			}
		}
		for _, c := range list.GetChecked() {
			if namespace == audited.namespace {
				all["checked "+c.GetSpec()] = fmt.Sprint(c.GetSteps(), c.GetInstances(), c.GetExisting())
			}
		}
	}
	return all
}

// windUp ends a life. Without requests, all that waits must end. Without instances, all old versions must go.
func (l *life) windUp() {
	for _, namespace := range namespaces {
		l.setWatermarks(&statev1.SetWatermarks{Remove: l.catalog.Watermarks(namespace, "")})
	}
	if !l.books.exact { // see feature.HeldAnew
		l.now = l.now.AddDate(5, 0, 0)
	}
	l.rest()
	for _, g := range l.shards {
		if stats := g.memory.Stats(); stats.Awaiting+stats.Held+stats.Outbox > 0 {
			l.failf("shard %d is at rest with %+v", g.id, stats)
		}
	}
	l.audit()
	for _, namespace := range namespaces {
		for _, key := range keysOf(namespace) {
			l.send(request{key, &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{Key: key.Proto()}}}})
		}
	}
	l.rest()
	for _, m := range l.catalog.Models() {
		if m.Retiring {
			l.failf("%v has no instances, and never goes", m.Key)
		}
	}
	l.audit()
}
