// Package deviations responds to the requests about the list of deviations, for a node of a cluster and for the manager in process.
// OfShard reads one shard. Service gathers all shards, joins them with the catalog, and leaves the list itself to package triage.
package deviations

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Service responds to requests that the caller has validated. Its fields are all that this needs.
type Service struct {
	Catalog *catalog.Catalog
	Now     func() time.Time
	// Ask asks all shards, and makes Catalog as new as the request wants it.
	Ask func(context.Context, *spexv1.ListDeviationsRequest) Answers
	// Outline is Ask, but a shard may respond with OutlineOfShard. It may be nil.
	Outline func(context.Context, *spexv1.ListDeviationsRequest) Answers
	// Probe asks the leaders of all shards.
	Probe func(context.Context, *peerv1.ProbeRequest) Probes
	// Propose has the catalog apply a command, and returns once Catalog shows the effect.
	Propose func(context.Context, *statev1.Command) (*catalog.Result, error)
}

// Answers is what Service.Ask has got.
type Answers struct {
	// Shards has what OfShard says on each shard that responds, and Failures the others.
	Shards   []*spexv1.ListDeviationsResponse
	Failures []*spexv1.ShardFailure
	// OldCatalog is set if the catalog may be older than the request wants it.
	OldCatalog bool
	// Outlined is set if any shard has sent outlines.
	Outlined bool
}

// List returns the deviations that a request asks for, and what was not checked.
func (s Service) List(ctx context.Context, req *spexv1.ListDeviationsRequest) *spexv1.ListDeviationsResponse {
	now := s.Now()
	req = proto.CloneOf(req)
	req.Periods = triage.Periods(req, now)
	var resp *spexv1.ListDeviationsResponse
	if s.Outline != nil && isPage(req) {
		resp = s.page(ctx, req, now)
	}
	if resp == nil {
		resp = s.list(ctx, req, s.Ask(ctx, req), now)
	}
	s.nameInstances(ctx, req.GetNamespace(), resp)
	return resp
}

// list makes the response from the answers of the shards, whose parts it changes.
func (s Service) list(ctx context.Context, req *spexv1.ListDeviationsRequest, got Answers, now time.Time) *spexv1.ListDeviationsResponse {
	resp, f := s.gather(ctx, req, got)
	triage.List(resp, req, f, now)

	if resp.Rules = f.Rules; !req.GetOnlyList() {
		resp.Deviations = api.SelectDeviations(f.Steps, req)
		resp.Truncated = resp.Truncated || len(resp.Deviations) == int(req.GetLimit()) && len(f.Steps) > len(resp.Deviations)
		for _, d := range resp.Deviations {
			d.Course = nil
			triage.ForUsers(d)
		}
	}
	api.SetOverflow(resp, f.Overflow)
	return resp
}

// Count returns the counts of the list of a namespace, without making the list. Only findings that have settled count.
func (s Service) Count(ctx context.Context, namespace string) triage.Counts {
	now := s.Now()
	req := &spexv1.ListDeviationsRequest{Namespace: namespace, OnlyList: true, Limit: api.MaxDeviations, Consistency: spexv1.Consistency_CONSISTENCY_LINEARIZABLE}
	req.Periods = triage.Periods(req, now)
	req.Periods.Count = 0 // no courses
	req.Settling = settle.AwaitNone()
	ask := s.Ask
	if s.Outline != nil {
		ask = s.Outline
	}
	resp, f := s.gather(ctx, req, ask(ctx, req))
	return triage.Count(resp.GetFailures(), req, f, now)
}

// gather joins the answers with the catalog. The response only says which shards failed, and whether one had more than it sent.
func (s Service) gather(ctx context.Context, req *spexv1.ListDeviationsRequest, got Answers) (*spexv1.ListDeviationsResponse, triage.ListInput) {
	namespace := req.GetNamespace()
	answers, resp, limits := got.Shards, &spexv1.ListDeviationsResponse{Failures: got.Failures}, callctx.LimitsFrom(ctx)

	f := triage.ListInput{OldCatalog: got.OldCatalog, SpareSteps: req.GetOnlyList(), SettleTime: s.Catalog.Settings().SettleTime}
	for _, a := range answers {
		f.Accounts = append(f.Accounts, a.GetAccounts()...)
		if a.GetTruncated() || a.GetListTruncated() {
			resp.Truncated, f.BlindSpots = true, append(f.BlindSpots, &spexv1.BlindSpot{Kind: triage.Truncated})
		}
		f.Parts, f.Checked, f.BlindSpots = append(f.Parts, a.GetList()...), append(f.Checked, a.GetChecked()...), append(f.BlindSpots, a.GetBlindSpots()...)
	}
	hidden := func(spec string, version uint64, last *timestamppb.Timestamp) bool {
		return !limits.Allow(namespace, spec) || Decisions{s.Catalog}.DeletedSince(machine.SpecKey{Namespace: namespace, Name: spec, Version: version}, last.AsTime())
	}
	hiddenPart := func(d *spexv1.DeviationInfo) bool {
		return hidden(d.GetSpec(), d.GetSpecVersion(), d.GetLastStoredTime())
	}
	steps, debts := mergeSteps(answers, req)
	f.Steps, f.Parts = slices.DeleteFunc(steps, hiddenPart), withoutHidden(append(f.Parts, debts...), hiddenPart)
	f.Overflow = slices.DeleteFunc(api.MergeOverflow(answers), func(o *spexv1.DeviationOverflow) bool {
		return hidden(o.GetSpec(), o.GetSpecVersion(), o.GetLastStoredTime())
	})
	f.Rules = slices.DeleteFunc(api.MergeRules(answers, req), func(r *spexv1.RuleInfo) bool {
		return hidden(r.GetSpec(), r.GetSpecVersion(), r.GetCounts().GetLastViolationTime()) && hidden(r.GetSpec(), r.GetSpecVersion(), r.GetCounts().GetLastUncheckedTime())
	})
	f.Checked = slices.DeleteFunc(f.Checked, func(c *spexv1.Checked) bool { return !limits.Allow(namespace, c.GetSpec()) })
	if specs := limits.In(namespace); len(specs) > 0 {
		keepWithin(&f, specs)
	}
	for _, d := range f.Steps {
		api.Note(s.Catalog, machine.SpecKey{Namespace: namespace, Name: d.GetSpec(), Version: d.GetSpecVersion()}, d)
	}
	s.addSpecs(ctx, &f, req)
	resp.Failures = withFailures(resp.Failures, s.addImpacts(ctx, namespace, f))
	return resp, f
}

// mergeSteps is api.MergeDeviations. It also returns parts for the withdrawals that are left over: the shard that has counted their
// steps has dropped the version, and lists them under version 0.
func mergeSteps(answers []*spexv1.ListDeviationsResponse, req *spexv1.ListDeviationsRequest) (steps, debts []*spexv1.DeviationInfo) {
	keyOf := func(d *spexv1.DeviationInfo) ledger.Key {
		key := triage.StepKey(d)
		key.Version = d.GetSpecVersion()
		return key
	}
	owed := map[ledger.Key]uint64{}
	for _, a := range answers {
		for _, d := range a.GetDeviations() {
			if d.GetWithdrawn() > 0 {
				owed[keyOf(d)] += d.GetWithdrawn()
			}
		}
	}
	for _, a := range answers {
		for _, d := range a.GetDeviations() {
			if n := owed[keyOf(d)]; n > 0 {
				owed[keyOf(d)] -= min(n, d.GetCount())
			}
		}
	}
	steps = api.MergeDeviations(answers, req)
	for _, d := range steps {
		delete(owed, keyOf(d)) // it still has its withdrawals
	}
	// The shard that has counted a step may also be silent. Its withdrawal must not hide a step of another version then.
	retired := map[string]uint64{}
	for _, a := range answers {
		for _, part := range a.GetList() {
			if part.GetSpecVersion() == 0 {
				retired[part.GetId()] += part.GetCount()
			}
		}
	}
	for key, n := range owed {
		n = min(n, retired[key.ID()])
		if n > 0 {
			retired[key.ID()] -= n
			key.Version = 0
			part := triage.Part(key)
			part.Withdrawn = n
			debts = append(debts, part)
		}
	}
	return steps, debts
}

// keepWithin leaves out the accounts and blind spots of other specifications. Steps that may belong to any specification stay, since
// they may be the caller's. Their instances may be somebody else's, and are not named.
func keepWithin(f *triage.ListInput, specs []string) {
	foreign := func(spec string) bool { return spec != "" && !slices.Contains(specs, spec) }
	f.Accounts = slices.DeleteFunc(f.Accounts, func(a *spexv1.Account) bool { return foreign(a.GetSpec()) })
	f.BlindSpots = slices.DeleteFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return foreign(b.GetSpec()) })
	for _, b := range f.BlindSpots {
		if b.GetKind() == triage.Held { // in place of the count for the whole namespace
			f.Checked = append(f.Checked, &spexv1.Checked{Held: b.GetCount(), HeldSince: b.GetFirstTime()})
		}
		if b.GetSpec() == "" {
			b.Occurrences, b.Example = nil, &spexv1.Occurrence{Time: b.GetExample().GetTime()}
		}
	}
}

// withoutHidden leaves out what a version has of a deviation if that is hidden on all shards, so that counts do not depend on placement.
func withoutHidden(parts []*spexv1.DeviationInfo, hidden func(*spexv1.DeviationInfo) bool) []*spexv1.DeviationInfo {
	type key struct {
		id      string
		version uint64
	}
	shown := map[key]bool{}
	for _, d := range parts {
		k := key{d.GetId(), d.GetSpecVersion()}
		shown[k] = shown[k] || !hidden(d)
	}
	return slices.DeleteFunc(parts, func(d *spexv1.DeviationInfo) bool { return !shown[key{d.GetId(), d.GetSpecVersion()}] })
}

// addSpecs adds what the catalog has of the specifications of a request, and of those that have deviated and are deleted.
func (s Service) addSpecs(ctx context.Context, f *triage.ListInput, req *spexv1.ListDeviationsRequest) {
	namespace, limits := req.GetNamespace(), callctx.LimitsFrom(ctx)
	f.Specs = map[string]triage.Spec{}
	add := func(name string) {
		if _, done := f.Specs[name]; !done {
			f.Specs[name] = Decisions{s.Catalog}.spec(namespace, name)
		}
	}
	for _, v := range s.Catalog.Specs(namespace) {
		if name := v.Key.Name; limits.Allow(namespace, name) && cmp.Or(req.GetSpec(), name) == name {
			add(name)
			f.Watermarks = append(f.Watermarks, s.Catalog.Watermarks(namespace, name)...)
		} else if limits.Allow(namespace, name) {
			f.Others = append(f.Others, name)
		}
	}
	for _, d := range slices.Concat(f.Steps, f.Parts) {
		add(d.GetSpec())
	}
	for _, b := range f.BlindSpots {
		add(b.GetSpec())
	}
}

// addImpacts adds what the shards know about the releases of the deviations that are fixed in a release. Most lists have none.
func (s Service) addImpacts(ctx context.Context, namespace string, f triage.ListInput) (failures []*spexv1.ShardFailure) {
	fixes := s.Catalog.FixedInReleases(namespace)
	for name, spec := range f.Specs {
		if len(fixes[name]) == 0 {
			continue
		}
		got := s.Probe(ctx, &peerv1.ProbeRequest{Namespace: namespace, Spec: name, Impacts: append(fixes[name], "")})
		failures = withFailures(failures, got.Failures)
		spec.Impacts = map[string]*statev1.ImpactRecord{}
		for r := range got.book().Pinned() {
			spec.Impacts[r.Deviation] = r
		}
		f.Specs[name] = spec
	}
	return failures
}
