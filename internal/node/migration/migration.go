// Package migration plans and counts the pages of a migration, for a cluster and for the manager in process alike.
package migration

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/query"
	"github.com/spexio/spex/internal/verdict/sieve"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Why an instance stays; see spexv1.StayedInstances.
const (
	Busy        = "busy"
	Finished    = "finished"
	Deleted     = "deleted"
	NotSelected = "not_selected"
	Unevaluated = "unevaluated"
	Deferred    = "deferred"
)

// Target returns the newest version of the specification of a request, if instances can move there.
func Target(cat *catalog.Catalog, req *spexv1.MigrateInstancesRequest) (machine.SpecKey, error) {
	v, ok := cat.Spec(req.GetNamespace(), req.GetSpec(), 0)
	switch want := req.GetSpecVersion(); {
	case !ok:
		return v.Key, catalog.NoSpec(req.GetNamespace(), req.GetSpec(), 0)
	case want != 0 && want != v.Key.Version:
		return v.Key, refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the newest version of %q is %d, not %d: begin the migration again", v.Key.Name, v.Key.Version, want)
	case v.Model.Mode == typesv1.ModelMode_MODEL_MODE_ABSENT:
		return v.Key, refusal.Errorf(typesv1.Reason_REASON_IMPL_MODEL_NOT_FOUND, "version %d of %q has no implementation model: import one before the migration", v.Key.Version, v.Key.Name)
	}
	return v.Key, nil
}

// Page is what a migration does on one shard with one log entry.
type Page struct {
	// Command is nil if the page changes nothing. It may name no instance.
	Command *statev1.Command

	to   machine.SpecKey
	plan []fsm.Move
	// next is the identifier after which the next page begins, empty at the end.
	next string
	// deferred counts the instances of the shard that move with their next step.
	deferred int
}

// Planner plans the pages of a shard.
type Planner struct {
	Catalog *catalog.Catalog
	Shard   *fsm.Shard
	Queries *query.Cache
	// Now is the time against which expressions measure ages.
	Now time.Time
	// Superseded has the superseded versions of the request.
	Superseded []uint64
}

// Plan returns the page after an identifier. If where is not empty, only the instances move for which it is true.
func (p Planner) Plan(to machine.SpecKey, where, after string) (page *Page, err error) {
	var e *query.Expression
	only := &sieve.Migration{Superseded: p.Superseded}
	if where != "" {
		if e, err = p.Queries.Compile(where); err != nil {
			return nil, query.Refusal(err)
		}
		only.Tests = e.MetaTests()
	}
	page = &Page{to: to}
	page.plan, page.Command, page.next, err = p.Shard.PlanMigration(to, p.Catalog.FirstVersion(to), after, only)
	page.deferred = only.Deferred
	if until := p.Catalog.Horizon().Of(to); page.Command != nil && until != math.MaxInt64 {
		page.Command.GetMigrateInstances().Until = until
	}
	if err != nil || where == "" {
		return page, err
	}
	if slices.ContainsFunc(page.plan, page.undecided) {
		err = p.narrow(page, e, after, only)
	}
	return page, query.Refusal(err)
}

// undecided reports whether the expression has yet to be evaluated for an instance of the page.
func (p *Page) undecided(m fsm.Move) bool { return m.From != p.to.Version && m.Stays != NotSelected }

// narrow has the instances of a page stay that an expression does not select. It reads them again, so that the shard is not locked
// during evaluations, and ends the page early if these cost too much.
func (p Planner) narrow(page *Page, e *query.Expression, after string, planned *sieve.Migration) error {
	only := fsm.Only{WithoutSteps: true, Sieve: &sieve.Sieve{Tests: e.MetaTests()}}
	list, last, more := p.Shard.Search(page.to.Namespace, page.to.Name, "", after, only, len(page.plan))
	if err := p.Shard.Err(); err != nil {
		return err
	}
	found := make(map[string]fsm.Candidate, len(list))
	for _, c := range list {
		found[c.Key.ID] = c
	}
	var plan []fsm.Move
	var moving []*statev1.MigratedInstance
	var spent uint64
	for _, m := range page.plan {
		if spent >= query.MaxPageCost {
			page.next = plan[len(plan)-1].ID
			break
		}
		if more && m.ID > last {
			page.next = last
			break
		}
		if page.undecided(m) {
			c, exists := found[m.ID]
			if !exists {
				continue
			}
			matches, cost, err := selects(e, query.InstanceOf(c, p.Now), planned.Heirs[m.ID])
			switch spent += cost; {
			case errors.Is(err, query.ErrCost):
				return fmt.Errorf("%w (at the instance %q)", err, m.ID)
			case err != nil:
				m.Stays, m.State = Unevaluated, ""
			case !matches:
				m.Stays, m.State = NotSelected, ""
			case m.Stays == "":
				moving = append(moving, &statev1.MigratedInstance{Id: m.ID, Version: m.From})
			}
		}
		plan = append(plan, m)
	}
	if page.plan = plan; len(moving) == 0 && !planned.ChangesHeirs {
		page.Command = nil
	} else {
		page.Command.GetMigrateInstances().Instances = moving
	}
	return nil
}

// selects reports whether an expression is true for an instance, with its own version or with the heir that it is due to move to.
// heir is 0 if there is none.
func selects(e *query.Expression, in *query.Instance, heir uint64) (matches bool, cost uint64, err error) {
	matches, cost, err = e.Match(in)
	if matches || err != nil || heir == 0 {
		return matches, cost, err
	}
	in.SpecVersion = heir
	matches, more, err := e.Match(in)
	return matches, cost + more, err
}

// Count counts the instances of a page, up to the first that the shard had no time for. done is the result of the command, and must
// not be empty if that names instances. Count leaves out the instances that one of the splits has taken away since the plan: their new shard
// counts them. The token of the response is the identifier after which the next page begins.
func (p *Page) Count(done []fsm.Move, splits []*statev1.Split) *spexv1.MigrateInstancesResponse {
	resp := &spexv1.MigrateInstancesResponse{NextPageToken: p.next}
	if p.deferred > 0 {
		protocol.AddStayed(resp, &spexv1.StayedInstances{Reason: Deferred, Instances: uint64(p.deferred)})
	}
	for i, m := range p.plan {
		if m.Stays == "" && m.From != p.to.Version {
			if len(done) == 0 {
				resp.NextPageToken = p.plan[i-1].ID
				break
			}
			m, done = done[0], done[1:]
		}
		switch key := (machine.Key{Namespace: p.to.Namespace, ID: m.ID}); {
		case slices.ContainsFunc(splits, func(s *statev1.Split) bool { return machine.ChildSlots(s).Owns(key) }):
		case m.Stays != "":
			protocol.AddStayed(resp, &spexv1.StayedInstances{Reason: m.Stays, State: m.State, Instances: 1, Examples: []string{m.ID}})
		case m.From == p.to.Version:
			resp.Current++
		default:
			resp.Moved++
			resp.Unchecked += oneIf(m.Unchecked)
			resp.Overdue += oneIf(m.Overdue)
			resp.Expired += oneIf(m.Expired)
			resp.PruneBlocked += oneIf(m.PruneBlocked)
		}
	}
	return resp
}

func oneIf(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}
