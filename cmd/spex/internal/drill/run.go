package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

// runDrill runs the whole drill. It writes the report even after an interrupt.
func runDrill(ctx context.Context, a *cli.App, f *drillFlags) (err error) {
	if err := f.checkWritable(); err != nil {
		return err
	}
	a.DetachStderr(nil) // a drill that stands still, or dies, would leave a fault behind
	breaker, addrs, end, err := drillBreaker(ctx, a, f)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, end(err != nil)) }()
	config := drill.Config{Addresses: addrs, Namespace: a.Namespace(), Seed: f.seed, Groups: f.groups, Clients: f.clients, SkipReplicas: !f.compare}
	dev, _ := breaker.(*drillCluster)
	reported := false
	if dev == nil {
		a.Identify(&config.Options)
	} else {
		config.Options = dev.secrets.Options(config.Options, dev.tokens.Service)
		defer func() {
			if !reported {
				err = dev.explain(err)
			}
		}()
	}
	w, err := drill.NewWorkload(config)
	if err != nil {
		return err
	}
	defer w.Close()
	if err := w.Setup(ctx); err != nil {
		return err
	}
	evidence := false // the instances may show a broken promise
	defer func() {
		if !evidence && !f.keep && f.dev == 0 {
			cleanUp(ctx, a, w, f.patience)
		}
	}()
	var watch *drillWatch
	if f.dev == 0 { // the cluster of --dev has no other instances
		since := func(t time.Time) (time.Duration, bool) {
			if w.Acknowledged() == 0 {
				return 0, false
			}
			return w.Since(t), true
		}
		if watch, err = watchDeviations(ctx, a, f, addrs, since); err != nil {
			return err
		}
		defer watch.end()
	}
	h, faults, cut, err := runFaults(ctx, a, w, breaker, watch, f)
	if err != nil {
		return err
	}
	evidence = true
	a.Notef("drill: reading %s", cli.Plural(h.Counts().Instances, "instance"))
	last, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.patience)
	defer cancel()
	final, err := w.Final(last)
	if err != nil {
		return err
	}
	verdict := drill.Check(h, final)
	if dev != nil {
		panicked, err := dev.panics()
		if err != nil {
			return err
		}
		verdict.Violations = append(panicked, verdict.Violations...)
	}
	evidence = !verdict.OK()
	report := drill.NewReport(h, verdict, faults)
	reported = true
	if dev != nil {
		report.Checks = append(report.Checks, checkPanic)
	}
	var gates gates
	if watch != nil {
		watch.awaitEnd(ctx, a, f, faults)
		report.Deviations = watch.result(report)
		gates = watch.gates(last, report.Deviations)
		gates.dead = checkServices(context.WithoutCancel(ctx), breaker, report.Deviations)
	}
	if cut == nil && report.Incomplete != "" {
		cut = errors.New("the drill could not finish as requested: " + report.Incomplete)
	} else if why := cmp.Or(cut, interruption(ctx)); why != nil {
		cut, report.Incomplete = why, why.Error()
	}
	failure := cmp.Or(f.brokenPromises(report), gates.failure(f.gate, cut))
	return finish(a, failure, errors.Join(f.publish(a, report, gates, failure), f.writeHistory(h, final)))
}

// cleanUp deletes what the drill has created, also after an interrupt.
func cleanUp(ctx context.Context, a *cli.App, w *drill.Workload, patience time.Duration) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), patience)
	defer cancel()
	err := w.Clean(ctx)
	if err == nil {
		err = w.Teardown(ctx)
	}
	if err != nil {
		a.Warnf("%v", err)
	}
}

// brokenPromises returns an error if the drill found violations.
func (f *drillFlags) brokenPromises(r *drill.Report) error {
	switch {
	case r.OK:
		return nil
	case f.dev != 0:
		return cli.AnswerNo("the drill found %s of Spex; see the data and logs of the cluster", cli.Plural(len(r.Violations), "broken promise"))
	}
	return cli.AnswerNo("the drill found %s of Spex; the instances are left for you to look at", cli.Plural(len(r.Violations), "broken promise"))
}

// finish returns the error of the command. failure is why the drill has not passed, and unwritten why its output is not complete.
func finish(a *cli.App, failure, unwritten error) error {
	if failure != nil && unwritten != nil {
		a.Warnf("%v", unwritten)
	}
	return cmp.Or(failure, unwritten)
}

// runFaults runs the workload and the faults concurrently. If the faults were not made as planned,
// cut has the reason, and there is a history nevertheless.
func runFaults(ctx context.Context, a *cli.App, w *drill.Workload, breaker drill.Breaker, watch *drillWatch, f *drillFlags) (h *drill.History, faults []drill.Fault, cut, err error) {
	wanted := f.duration
	if wanted == 0 && breaker == nil {
		wanted = time.Minute
	}
	run, stop := context.WithCancel(ctx)
	if wanted > 0 {
		run, stop = context.WithTimeout(ctx, wanted)
	}
	defer stop()
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer stop()
		h, err = w.Run(run)
	}()
	if breaker != nil {
		tell := func(f drill.Fault) {
			if watch != nil {
				watch.windows.Tell(f)
			}
			printFault(a, f)
		}
		faults, cut = w.Inject(run, breaker, f.schedule(tell))
		if cut == nil && len(faults) == 0 {
			cut = errors.New("no fault was made: the drill ended before its first fault; give it a longer --duration, or more --patience")
		}
		if cut == nil {
			// The workload goes on for --settle after the last fault, as after every other fault.
			after, cancel := context.WithTimeout(run, f.settle)
			<-after.Done()
			cancel()
		}
		if f.duration == 0 || cut != nil {
			stop()
		}
	} else if f.splitTo > 0 {
		if cut = w.Split(run, f.splitTo, f.patience); cut != nil {
			stop()
		}
	}
	<-done
	if cut == nil && err == nil && f.splitTo > 0 && (h.Growth == nil || h.Growth.To < f.splitTo) {
		cut = fmt.Errorf("the drill ended before the cluster had %d shards: give it a longer --duration, and see 'spex cluster status'", f.splitTo)
	}
	return h, faults, cut, err
}

// printFault prints that a fault begins. For a fault that has ended, it prints only what went wrong, if
// anything.
func printFault(a *cli.App, f drill.Fault) {
	at := f.Begin.Round(100 * time.Millisecond)
	switch {
	case f.End == 0 && f.Service:
		a.Notef("drill: %s: %s service %s", at, f.Kind, f.Node)
	case f.End == 0:
		a.Notef("drill: %s: %s %s (%s)", at, f.Kind, f.Node, cli.Plural(f.Leaderships, "leadership"))
	case f.Error != "":
		a.Notef("drill: %s: %s %s failed: %s", at, f.Kind, f.Node, f.Error)
	case f.Whole == 0:
		a.Notef("drill: %s: the cluster is not whole again", at)
	}
}

// drillBreaker returns the breaker of nodes (nil if nothing is broken), the addresses of all nodes,
// and a function that ends the breaker. If the drill has failed, that function keeps the data and
// logs of a cluster of --dev.
func drillBreaker(ctx context.Context, a *cli.App, f *drillFlags) (drill.Breaker, []string, func(failed bool) error, error) {
	nothing := func(bool) error { return nil }
	if f.dev != 0 {
		d, err := startDrillCluster(ctx, a, f)
		if err != nil {
			return nil, nil, nil, err
		}
		return d, d.addresses(), d.close, nil
	}
	names, addrs, err := clusterNodes(ctx, a, f.splitTo)
	if err != nil {
		return nil, nil, nil, err
	}
	switch {
	case f.ask:
		return newOperator(a, names), addrs, nothing, nil
	case len(f.agents) > 0:
		b, err := newAgents(ctx, a, f, names)
		if err != nil {
			return nil, nil, nil, err
		}
		if len(b.services) > 0 && !f.countGiven {
			f.count = max(f.count, len(f.agents)*len(f.faults))
		}
		return b, addrs, nothing, nil
	}
	return nil, addrs, nothing, nil
}

// clusterNodes asks the cluster for the names of its nodes. addrs are the given addresses and those at
// which clients reach the other nodes. It refuses a cluster that has splitTo shards already.
func clusterNodes(ctx context.Context, a *cli.App, splitTo int) (names, addrs []string, err error) {
	if addrs, err = a.Addresses(); err != nil {
		return nil, nil, err
	}
	err = a.WithClient(ctx, func(c *client.Client) error {
		st, err := c.Status(ctx, false)
		if err != nil {
			return err
		}
		if have := len(st.GetShards()); splitTo != 0 && splitTo <= have {
			return cli.Usagef("--split-to %d: the cluster has %d shards already: give a higher number", splitTo, have)
		}
		for _, n := range st.GetNodes() {
			names = append(names, n.GetName())
			if at := n.GetClientAddress(); at != "" && !slices.Contains(addrs, at) {
				addrs = append(addrs, at)
			}
		}
		return nil
	})
	if err == nil && len(names) == 0 {
		err = fmt.Errorf("the status of the cluster lists no nodes")
	}
	return names, addrs, err
}
