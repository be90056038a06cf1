package models

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rollout"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// defaultFinishAfter is how long the rollout of a program stays open after the last step that only old code takes.
const defaultFinishAfter = time.Hour

// ApplySpecification makes s the newest version, or opens a rollout towards it, and moves the running instances. It creates a new version,
// unless an earlier version has the same content. It waits briefly until the other nodes know. options may be nil.
func (n *Service) ApplySpecification(ctx context.Context, namespace string, s *typesv1.Specification, options *spexv1.ApplyOptions) (*spexv1.ApplySpecificationResponse, error) {
	if err := n.Refresh(ctx); err != nil {
		return nil, err
	}
	if err := api.CheckFeatures(n.Catalog.Cluster(), s); err != nil {
		return nil, err
	}
	versions := history(n.Catalog.Versions(namespace, s.GetName()))
	s, err := api.ChooseModel(versions.newest(), s)
	if err != nil {
		return nil, err
	}
	a := &application{file: s, options: options, versions: versions, level: n.Catalog.Cluster().FeatureLevel}
	next, err := a.choose()
	if err != nil {
		return nil, err
	}
	var m *move
	if a.moves {
		var prune bool
		if next, prune, err = n.settleRetention(ctx, a, next); err != nil {
			return nil, err
		}
		m = n.planMove(ctx, a.versions, next, prune)
		if err := a.check(m, next); err != nil {
			return nil, err
		}
	}
	resp, err := alone(ctx, n, func() (*spexv1.ApplySpecificationResponse, error) {
		before := a.versions.newest()
		if !lookup.Judges(next) || !proto.Equal(next, before.Definition) {
			return n.introduce(ctx, namespace, before, next)
		}
		// A command could take back a version that somebody applies just now.
		unchanged := &catalog.Result{Version: before.Key.Version, Index: n.Catalog.Applied()}
		n.AwaitSpread(ctx, unchanged.Index)
		return api.Applied(n.Catalog, before, namespace, next, nil, unchanged), nil
	})
	if err != nil {
		return nil, err
	}
	if next.GetRollout() != nil {
		a.describeRollout(resp, next)
	}
	if m != nil && resp.Changed && !options.GetDeliberate() && m.leavesExposed(a.versions, next) { // the command counts them itself
		a.note("new code could accuse instances that keep another version: see 'spex deviations'")
	}
	resp.Notes = a.notes
	if m != nil {
		resp.Move = n.moveNowOrLater(ctx, m, resp)
	} else if lookup.Judges(s) && len(a.versions) == 0 {
		resp.Move = &spexv1.InstanceMove{}
	}
	return resp, nil
}

// settleRetention sees to it that the file in next prunes no instance at once without consent, now or at the end of its rollout. It refuses
// the file, or returns another definition to apply. prune says whether instances may move regardless of their age.
func (n *Service) settleRetention(ctx context.Context, a *application, next *typesv1.Specification) (_ *typesv1.Specification, prune bool, err error) {
	file, inForce := fileOf(next), fileOf(a.versions.newest().Definition)
	if a.options.GetPrune() || proto.Equal(file, inForce) {
		return next, a.options.GetPrune() || a.versions.newest().Definition.GetRollout() != nil && next.GetRollout() == nil, nil
	}
	id, err := n.findExpired(ctx, a.versions, file)
	switch {
	case id == "" && err == nil:
		return next, true, nil
	case a.options.GetRefuseIfUnsafe():
		return nil, false, cmp.Or(err, wouldPrune(file.Name, id))
	}
	// A program must start in any case.
	kept := rollout.WithRetentionOf(file, inForce)
	if proto.Equal(kept, file) {
		a.note("some instances keep their version, since this file could prune them at once: to prune them, apply it with 'spex spec apply --yes'")
		return next, false, nil
	}
	*a = application{file: kept, options: a.options, versions: a.versions, level: a.level}
	a.note("the retention stays as it is, since the new one could prune instances at once: to prune them, apply the file with 'spex spec apply --yes'")
	next, err = a.choose()
	return next, false, err
}

// An application decides what a file changes.
type application struct {
	file     *typesv1.Specification
	options  *spexv1.ApplyOptions
	versions history
	level    uint32

	// moves is set if running instances follow. noBridge says why a rollout that is needed cannot open.
	moves    bool
	noBridge error
	notes    []string
}

func (a *application) note(format string, args ...any) {
	a.notes = append(a.notes, fmt.Sprintf(format, args...))
}

// finishAfter returns after how long a rollout that the application opens ends by itself, and nil if it does not.
func (a *application) finishAfter() *durationpb.Duration {
	if after := a.options.GetFinishAfter(); after != nil || a.options.GetDeliberate() {
		return after
	}
	return durationpb.New(defaultFinishAfter)
}

// choose returns the definition that is the newest afterwards.
func (a *application) choose() (*typesv1.Specification, error) {
	newest, file := a.versions.newest(), a.file
	if newest.Definition == nil {
		return file, nil
	}
	a.moves = lookup.Judges(file) && !a.options.GetKeepInstances()
	switch {
	case newest.Definition.GetRollout() != nil:
		return a.chooseDuringRollout()
	case !a.moves || !lookup.Judges(newest.Definition) || proto.Equal(newest.Definition, file):
		return file, nil
	}
	plan := rollout.Plan{From: newest.Definition, To: file, Number: newest.Key.Version}
	if a.isOutdated(newest.Definition) {
		if !a.versions.endedByItself() {
			return newest.Definition, nil
		}
		// The cluster has taken the old code for gone, but it runs.
		plan = rollout.Plan{From: file, To: newest.Definition, Number: a.versions.earlier(file, newest.Definition)}
	}
	if a.options.GetWithoutRollout() || !rollout.Needed(plan.From, plan.To) {
		return plan.To, nil
	}
	return a.bridge(plan, a.finishAfter()), nil
}

// isOutdated reports whether a program applies a file that came before current. Such a file replaces nothing, since old replicas restart.
func (a *application) isOutdated(current *typesv1.Specification) bool {
	if a.options.GetDeliberate() || a.versions.earlier(a.file, current) == 0 {
		return false
	}
	a.note("a later file stays in force: to go back to this one, apply it with 'spex spec apply'")
	return true
}

func (a *application) chooseDuringRollout() (*typesv1.Specification, error) {
	open := a.versions.newest().Definition
	plan, err := a.versions.openPlan()
	if err != nil {
		return nil, err
	}
	isOld, isNew, after := proto.Equal(a.file, plan.From), proto.Equal(a.file, plan.To), open.Rollout.FinishAfter
	switch {
	case !a.moves && !isOld && !isNew:
		return nil, rolloutIsOpen(a.file, "this file is neither its old nor its new version")
	case !a.moves || !isNew && a.isOutdated(plan.To):
		return open, nil
	case a.options.GetWithoutRollout():
		return a.file, nil
	case isNew:
		return open, nil
	case isOld && (after == nil || !a.options.GetDeliberate()):
		a.note("this is the old file of the rollout: to go back to it, run 'spex spec rollout abort %s'", a.file.Name)
		return open, nil
	case isOld: // a rollback, which nobody will abort
		plan.From, plan.To, plan.Number = plan.To, plan.From, a.versions.newest().Key.Version
	default:
		plan.Between, plan.To = append(plan.Between, plan.To), a.file
	}
	if after != nil || a.options.GetDeliberate() { // a program leaves the end to whoever has opened the rollout
		after = a.finishAfter()
	}
	return a.bridge(plan, after), nil
}

// bridge returns the rollout version of a plan, or its new version if there can be none.
func (a *application) bridge(plan rollout.Plan, finishAfter *durationpb.Duration) *typesv1.Specification {
	plan.ChecksNewRules = true
	both, err := plan.Bridge()
	switch {
	case err != nil:
		a.noBridge = err
		return plan.To
	case finishAfter != nil && a.level < feature.SelfEndingRollout:
		a.note("this rollout cannot end by itself, since the upgrade of the cluster is not finished")
	default:
		both.Rollout.FinishAfter = finishAfter
	}
	return both
}

// check refuses a change that needs a decision, if somebody is there to take it. A program must start in any case.
func (a *application) check(m *move, next *typesv1.Specification) error {
	switch {
	case a.noBridge == nil || m.isEmpty():
	case a.options.GetRefuseIfUnsafe() && !proto.Equal(next, a.versions.newest().Definition):
		return invalid("old code may take steps that this file forbids, and no rollout of %q can allow them, since %v. "+
			"To forbid them at once, add --rollout=false (in the API: without_rollout)", a.file.GetName(), a.noBridge)
	default:
		a.note("the steps of old code are forbidden at once, since %v", a.noBridge)
	}
	return nil
}

// describeRollout has the response compare the files, and not the version that joins them, and says how the rollout ends.
func (a *application) describeRollout(resp *spexv1.ApplySpecificationResponse, both *typesv1.Specification) {
	api.DescribeChange(resp, fileOf(a.versions.newest().Definition), fileOf(both))
	if suspended := both.Rollout.Suspended; len(suspended) > 0 {
		a.note("not checked meanwhile: %s", triage.NameSuspended(suspended))
	}
	if after := both.Rollout.FinishAfter; after != nil {
		a.note("the rollout ends by itself once no removed step was taken for %s", spec.FormatDuration(after.AsDuration()))
	} else {
		a.note("once the old code has stopped, run 'spex spec rollout finish %s'", both.Name)
	}
}

// introduce makes s the newest version in place of before, which is empty if there is none.
func (n *Service) introduce(ctx context.Context, namespace string, before catalog.SpecView, s *typesv1.Specification) (*spexv1.ApplySpecificationResponse, error) {
	if _, same := n.Catalog.SameVersion(namespace, s); !same && before.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		// The new model also adopts what the shards have learned, so they first hand
		// that over to the catalog. If a shard does not answer, the new model must
		// learn again what only that shard knows.
		if _, _, err := n.Gather(ctx, machine.SpecKey{}, false); err != nil {
			return nil, err
		}
	}
	intro := api.Introduction(n.Catalog, before, namespace, s)
	res, err := n.Upload(ctx, intro, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: namespace, Name: s.GetName(), Payload: p}}}
	})
	if err != nil {
		return nil, err
	}
	resp := api.Applied(n.Catalog, before, namespace, s, intro, res)
	// A node that knows no version at all asks the catalog's leader, so the very first one need not wait. A call that changes
	// nothing waits too: it may repeat one whose answer was lost.
	if first := before.Key.Version == 0 && res.Version == 1; !first {
		n.AwaitSpread(ctx, res.Index)
	}
	return resp, nil
}

// TakeModel imports the transitions of the request into the model of the newest version of
// a specification. It adds them to the model, or replaces the model with them. If the model
// is sealed, TakeModel returns after every shard has the transitions.
func (n *Service) TakeModel(ctx context.Context, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	v, err := n.newestSpec(ctx, req.GetNamespace(), req.GetSpec(), 0)
	if err != nil {
		return nil, err
	}
	resp, err := alone(ctx, n, func() (*spexv1.ImportModelResponse, error) { return n.take(ctx, &v, req) })
	if err != nil {
		return nil, err
	}
	// A shard learns a removed transition again only once it has the new model. A shard that does not respond follows later.
	if req.GetMode() == spexv1.ImportMode_IMPORT_MODE_REPLACE && v.Model.Mode == typesv1.ModelMode_MODEL_MODE_LEARNING {
		_, _, _ = n.Gather(ctx, v.Key, false) // the import is stored in any case
	}
	resp.Model = n.checkedInfo(ctx, v)
	return resp, nil
}

// take makes the change of TakeModel, and sets v.Model to the new model.
func (n *Service) take(ctx context.Context, v *catalog.SpecView, req *spexv1.ImportModelRequest) (*spexv1.ImportModelResponse, error) {
	if m, ok := n.Catalog.Model(v.Key); ok { // it may have changed while Alone waited
		v.Model = m
	}
	content, forbidden, err := api.Import(n.Catalog, *v, req)
	if err != nil {
		return nil, err
	}
	res, err := n.Upload(ctx, content, func(p *statev1.Payload) *statev1.Command {
		return &statev1.Command{Kind: &statev1.Command_ImportModel{ImportModel: &statev1.ImportModel{Namespace: req.GetNamespace(), Spec: req.GetSpec(), Payload: p}}}
	})
	if err != nil {
		return nil, err
	}
	m, err := n.adopted(ctx, v.Key, 0)
	if err != nil {
		return nil, err
	}
	v.Model = m
	return &spexv1.ImportModelResponse{Added: uint32(res.Added), Removed: uint32(res.Removed), CatalogIndex: res.Index, Forbidden: forbidden}, nil
}
