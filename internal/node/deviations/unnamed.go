package deviations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A shard keeps few examples of a deviation. After an outage, findings that were withdrawn since may have pushed out all true ones.
// The index of affected instances still has them, also on another shard than the one that has counted them.

const (
	// maxSought bounds the deviations of one response for which an instance is sought, and seekPatience the time for all of them.
	maxSought    = 32
	seekPatience = 3 * time.Second
)

// withdrawableKinds are the kinds of deviations that can lose their examples.
var withdrawableKinds = []string{triage.Step, triage.RuleBroken, triage.RuleOverdue, triage.Timeout}

// nameInstances gives an affected instance to the deviations of a response that name none. It comes after their states are decided:
// these rest on the times of the last findings, which stay estimates.
func (s Service) nameInstances(ctx context.Context, namespace string, resp *spexv1.ListDeviationsResponse) {
	unnamed, ids := unnamedOf(resp)
	if len(ids) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, seekPatience)
	defer cancel()
	for _, id := range ids[:min(len(ids), maxSought)] {
		d := unnamed[id][0]
		sought := &spexv1.DeviationInfo{Id: id, Kind: cmp.Or(d.Kind, triage.Step), Spec: d.Spec, Rule: d.Rule, Transition: d.Transition}
		got := s.Probe(ctx, &peerv1.ProbeRequest{Namespace: namespace, Spec: d.Spec, Deviation: sought, List: 1})
		if newest, _ := mergePage(got.Shards, 1); len(newest) > 0 {
			for _, d := range unnamed[id] {
				setInstance(d, newest[0])
			}
		}
		if ctx.Err() != nil {
			return
		}
	}
}

// unnamedOf returns the deviations of a response that have findings and no instance, by id, and these ids in the order of the response.
func unnamedOf(resp *spexv1.ListDeviationsResponse) (unnamed map[string][]*spexv1.DeviationInfo, ids []string) {
	unnamed = map[string][]*spexv1.DeviationInfo{}
	add := func(id string, d *spexv1.DeviationInfo) {
		if unnamed[id] == nil {
			ids = append(ids, id)
		}
		unnamed[id] = append(unnamed[id], d)
	}
	for _, d := range resp.List {
		if lacksInstance(d) && slices.Contains(withdrawableKinds, d.Kind) {
			add(d.Id, d)
		}
	}
	for _, d := range resp.Deviations {
		if lacksInstance(d) {
			add(triage.ID(triage.StepKey(d)), d)
		}
	}
	return unnamed, ids
}

func lacksInstance(d *spexv1.DeviationInfo) bool { return d.Count > 0 && d.LastInstance == "" }

// setInstance makes an instance the example of a deviation. The explanation of a rule or a timeout is about its example.
func setInstance(d *spexv1.DeviationInfo, a *spexv1.AffectedInstance) {
	d.LastInstance = a.Id
	if d.Rule == "" && d.Kind != triage.Timeout {
		return
	}
	d.Explanation = fmt.Sprintf("%q has this deviation.", a.Id)
	for _, f := range a.GetStep().GetFindings() {
		if explains(f, d) {
			d.Explanation = f.GetExplanation()
		}
	}
}

// explains reports whether a finding of a step is one of a deviation.
func explains(f *typesv1.Finding, d *spexv1.DeviationInfo) bool {
	kind := ledger.Key{Kind: f.GetKind(), Rule: f.GetRule()}.KindName()
	return kind == d.Kind && f.GetRule() == d.Rule && !f.GetWithdrawn()
}
