package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/sys/signal"
)

// loadFlags are the flags that are about the drill's own clients.
var loadFlags = []string{"groups", "clients", "split-to", "history", "keep", "compare"}

// checkNoLoad returns an error if the other flags do not fit --no-load.
func (f *drillFlags) checkNoLoad(given func(flag string) bool) error {
	if len(f.agents) == 0 {
		return cli.Usagef("--no-load breaks only services of yours: name each with --agent NAME=URL")
	}
	for _, name := range loadFlags {
		if given(name) {
			return cli.Usagef("--%s needs the drill's own clients, and --no-load starts none: leave out one of the two", name)
		}
	}
	return nil
}

// runWithoutLoad runs the drill of --no-load, which only reads from the cluster. It writes the report even after an interrupt.
func runWithoutLoad(ctx context.Context, a *cli.App, f *drillFlags) error {
	err := f.checkWritable()
	if err != nil {
		return err
	}
	a.DetachStderr(nil) // a drill that stands still, or dies, would leave a fault behind
	breaker, addrs, _, err := drillBreaker(ctx, a, f)
	if err != nil {
		return err
	}
	if nodes := breaker.Nodes(); len(nodes) > 0 {
		return cli.Usagef("--agent %s: this is a node of the cluster, and only the drill's own clients can check a node: leave out this agent, or --no-load", nodes[0])
	}
	if f.only != "" {
		a.Notef("drill: only the steps and deviations of namespace %q count", f.only)
	}
	start := a.Now()
	watch, err := watchDeviations(ctx, a, f, addrs, func(t time.Time) (time.Duration, bool) { return t.Sub(start), true })
	if err != nil {
		return err
	}
	defer watch.end()
	if watch.before == nil {
		watch.end()
		return fmt.Errorf("nothing was broken, because the drill cannot count your steps: %s", watch.missing)
	}
	last := context.WithoutCancel(ctx)
	d := &serviceDrill{
		breaker: breaker.(*agents), flags: f, now: func() time.Duration { return a.Now().Sub(start) },
		tell: func(fault drill.Fault) {
			watch.windows.Tell(fault)
			printFault(a, fault)
		},
		catchUp: func() { watch.awaitSources(last, a) },
		steps: func() (uint64, error) {
			now, err := readStanding(last, watch.options, watch.only)
			if err != nil {
				return 0, fmt.Errorf("count your steps: %w", err)
			}
			_, n := now.since(watch.before)
			return n, nil
		},
	}
	report := &drill.Report{Seed: f.seed, Started: start, Checks: []string{}}
	cut := d.run(ctx)
	for _, fault := range d.faults {
		report.Outages = append(report.Outages, drill.Outage{Fault: fault})
	}
	watch.awaitEnd(ctx, a, f, d.faults)
	report.Duration = d.now()
	report.Deviations = watch.result(report)
	g := watch.gates(last, report.Deviations)
	g.dead = checkServices(context.WithoutCancel(ctx), breaker, report.Deviations)
	failure := d.conclude(report, &g, cmp.Or(cut, interruption(ctx)))
	return finish(a, failure, f.publish(a, report, g, failure))
}

// serviceDrill breaks services, one after the other, and notes after which faults no step was checked.
type serviceDrill struct {
	breaker interface {
		drill.ServiceBreaker
		drill.Prover
	}
	flags *drillFlags
	// now returns the time since the drill began, and steps how many steps of the user were checked in that time.
	now   func() time.Duration
	steps func() (uint64, error)
	// tell is called when a fault begins, and when it has ended.
	tell func(drill.Fault)
	// catchUp waits for the steps that are in sources. It may be nil.
	catchUp func()

	faults []drill.Fault
	// idle describes each fault in whose window no step was checked.
	idle []string
}

// run makes the faults. It stops at the first one that fails. --duration cuts no window short, since that would lack its steps.
func (d *serviceDrill) run(ctx context.Context) error {
	f, services := d.flags, d.breaker.Services()
	order := rand.New(rand.NewPCG(f.seed, 0)).Perm(len(services))
	_ = signal.Sleep(ctx, f.settle) // shows the deviations without a fault
	for n := 0; (f.count == 0 || n < f.count) && (f.duration == 0 || d.now() < f.duration) && ctx.Err() == nil; n++ {
		fault := drill.Fault{Kind: drill.FaultKind(f.faults[n/len(services)%len(f.faults)]), Node: services[order[n%len(services)]], Service: true}
		before, err := d.inject(ctx, &fault)
		if d.faults = append(d.faults, fault); err != nil {
			return fmt.Errorf("no more faults are made after the fault %s of %s: %w", fault.Kind, fault.Node, err)
		}
		_ = signal.Sleep(ctx, f.settle)
		after, err := d.steps()
		if err == nil && after <= before && d.catchUp != nil {
			d.catchUp()
			after, err = d.steps()
		}
		if err != nil {
			return err
		}
		if after <= before {
			d.idle = append(d.idle, fmt.Sprintf("%s service %s at %s", fault.Kind, fault.Node, fault.Begin.Round(100*time.Millisecond)))
		}
	}
	if len(d.faults) == 0 && ctx.Err() == nil {
		return errors.New("no fault was made: the drill ended before its first fault; give it a --duration that is longer than --settle")
	}
	return nil
}

// inject makes one fault, and always undoes it. It returns the number of steps just before it undid the fault: a step that was
// under way when the fault began says nothing about how the service recovers.
func (d *serviceDrill) inject(ctx context.Context, fault *drill.Fault) (steps uint64, err error) {
	fault.Begin = d.now()
	d.tell(*fault)
	// Each call of an agent has a time limit of its own.
	agent := context.WithoutCancel(ctx)
	if err = d.breaker.Break(agent, fault.Node, fault.Kind); err == nil {
		_ = signal.Sleep(ctx, d.flags.hold)
		steps, err = d.steps()
	}
	if failed := d.breaker.Mend(agent, fault.Node, fault.Kind); failed != nil {
		err = errors.Join(err, fmt.Errorf("undo the fault: %w", failed))
	}
	fault.End, fault.Proof = d.now(), d.breaker.Proof(fault.Node)
	if err != nil {
		fault.Error = strings.ReplaceAll(err.Error(), "\n", "; ")
		err = errors.New(fault.Error)
	} else {
		fault.Whole = fault.End
	}
	d.tell(*fault)
	return steps, err
}

// conclude completes the report and g, and returns why the drill has not passed, or nil. cut is why it could not finish as requested.
func (d *serviceDrill) conclude(r *drill.Report, g *gates, cut error) error {
	for _, fault := range d.idle {
		r.Deviations.Checked = append(r.Deviations.Checked, "NOTHING WAS CHECKED after "+fault+" (beginnings do not count)")
		g.starved = cli.AnswerNo("nothing was checked after %d of %s: send your services traffic during the drill, or give a longer --settle", len(d.idle), cli.Plural(len(d.faults), "fault"))
	}
	if cut != nil {
		r.Incomplete = cut.Error()
	}
	return g.failure(d.flags.gate, cut)
}
