package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// drillHeartbeat is the longest time without a message from a healthy server in the watch of a drill. It is
// short because the drill also kills the server of the watch. The watch must then soon try another server.
const drillHeartbeat = time.Second

// drillKinds are the kinds of reports about an instance that did something wrong.
var drillKinds = []typesv1.ReportKind{
	typesv1.ReportKind_REPORT_KIND_DEVIATION, typesv1.ReportKind_REPORT_KIND_TIMEOUT, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION,
	typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION,
	typesv1.ReportKind_REPORT_KIND_RULE_BROKEN, typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE, typesv1.ReportKind_REPORT_KIND_WITHDRAWN,
	typesv1.ReportKind_REPORT_KIND_POSSIBLE_DEVIATION,
}

// describer turns a report into a deviation without its time. It returns false if the report is not
// about a deviation, or repeats the deviation of an earlier report.
type describer = func(client.Report) (drill.Deviation, bool)

// drillWatch collects the deviations of instances that do not belong to the drill.
type drillWatch struct {
	// since converts a time into the time since the drill began. It returns false before the drill has
	// begun.
	since   func(time.Time) (time.Duration, bool)
	now     func() time.Time
	windows *drill.Windows

	// options reach the cluster, and before is how its specifications stood when the drill began.
	options client.Options
	before  *standing
	// lostBefore has the lost commits of that time.
	lostBefore losses
	// only is the one namespace that counts, or "" if all do.
	only string
	// clock converts the times of the cluster, and limits tells when a wait began.
	clock  clusterClock
	limits *limitsCache
	// demandsSteps is set if the drill fails unless an instance of the user takes a step.
	demandsSteps bool
	// deadlines has those that were open at the end, and unsettled counts the findings that came too late to be waited for.
	deadlines deadlineResult
	unsettled map[specName]int
	// notes has the kinds of entries under NOT CHECKED that can only be about the time after the drill.
	notes []string
	// undelivered says why sources may still have steps of the drill.
	undelivered string

	// young has the findings that a late step may withdraw.
	young youngFindings

	// Until the method end returns, the fields below belong to the goroutine of the watch.

	describe describer
	// last is the id of the newest report of each shard, to skip reports that arrive twice.
	last    map[uint32]uint64
	missing string
	// seen counts the deviations. Its keys have only the fields that name an entry of the list.
	seen map[drill.Deviation]int

	stop context.CancelFunc
	work sync.WaitGroup
}

// watchDeviations starts the watch, and returns when a server has answered.
func watchDeviations(ctx context.Context, a *cli.App, f *drillFlags, addrs []string, since func(time.Time) (time.Duration, bool)) (*drillWatch, error) {
	d := newDrillWatch(a.Now, f.describe)
	d.since = since
	options := client.Options{Addresses: addrs, Namespace: a.Namespace(), Timeout: f.patience, AttemptTimeout: cli.MinAttempt}
	a.Identify(&options)
	d.only = f.only
	var err error
	if d.before, err = readStanding(ctx, options, d.only); err != nil {
		d.before, d.missing = nil, err.Error()
	}
	d.lostBefore, err = d.before.readLosses(ctx, options)
	if err != nil {
		d.missing = err.Error()
	}
	d.options, d.limits.options = options, options
	c, err := client.Dial(ctx, options)
	if err != nil {
		return nil, err
	}
	version, _ := c.Version(ctx) // without it, the first report shows the cluster's clock
	if version.GetTime() != nil {
		d.clock.observe(version.GetTime().AsTime(), d.now())
	}
	began := make(chan struct{})
	opts := client.WatchOptions{
		AllNamespaces: d.only == "", Kinds: drillKinds, Heartbeat: drillHeartbeat,
		OnProgress: func(client.WatchProgress) {
			if began != nil {
				close(began)
				began = nil
			}
		},
	}
	// The end of ctx does not end the watch: reports still arrive after the last fault and after an
	// interrupt.
	run, stop := context.WithCancel(context.WithoutCancel(ctx))
	d.stop = stop
	ready, failed := began, make(chan error, 1)
	d.work.Go(func() {
		err := d.collect(run, c, opts)
		failed <- err
		if err != nil {
			d.missing = cmp.Or(d.missing, err.Error())
		}
		_ = c.Close()
	})
	select {
	case <-ready:
		return d, nil
	case err := <-failed:
		d.end()
		return nil, fmt.Errorf("watch the deviations of your instances: %w", err)
	case <-ctx.Done():
		d.end()
		return nil, ctx.Err()
	}
}

func newDrillWatch(now func() time.Time, describe describer) *drillWatch {
	return &drillWatch{
		now: now, windows: drill.NewAdjoiningWindows(), describe: describe, limits: &limitsCache{known: map[specVersion]timeLimits{}},
		last: map[uint32]uint64{}, seen: map[drill.Deviation]int{},
	}
}

// at converts a time of the cluster into the time since the drill began.
func (d *drillWatch) at(t time.Time) time.Duration {
	at, _ := d.since(d.clock.local(t))
	return at
}

// elapsed returns the time since the drill began.
func (d *drillWatch) elapsed() time.Duration {
	at, _ := d.since(d.now())
	return at
}

// collect reads reports until the watch ends.
func (d *drillWatch) collect(ctx context.Context, c *client.Client, opts client.WatchOptions) error {
	for r, err := range c.Watch(ctx, opts) {
		var gap *client.GapError
		switch {
		case errors.As(err, &gap):
			d.missing = gap.Error()
		case ctx.Err() != nil:
			return nil
		case err != nil:
			return err
		default:
			d.addReport(r)
		}
	}
	return nil
}

// addReport adds the deviation that a report describes. It skips reports that it has seen, reports from
// before the drill, and reports about instances of the drill.
func (d *drillWatch) addReport(r client.Report) {
	if r.GetId() <= d.last[r.GetShard()] {
		return
	}
	d.last[r.GetShard()] = r.GetId()
	made := r.GetTime().AsTime()
	d.clock.observe(made, d.now())
	if _, running := d.since(d.clock.local(made)); !running || r.GetSpec() == drill.DefaultSpec {
		return
	}
	if !d.young.take(r, d.now()) && r.GetKind() != typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		d.count(r)
	}
}

// count adds the deviation of a report to its window.
func (d *drillWatch) count(r client.Report) {
	one, ok := d.describe(r)
	if !ok {
		return
	}
	one.At, one.Wait = d.at(r.GetTime().AsTime()), d.waitOf(r)
	d.windows.Add(one)
	if !one.Possible {
		d.seen[drill.Deviation{Namespace: one.Namespace, Spec: one.Spec, ID: one.ID, Kind: one.Kind}]++
	}
}

// waitOf returns the wait that has run out, or the zero Wait if a report is about neither a deadline nor a timeout.
func (d *drillWatch) waitOf(r client.Report) drill.Wait {
	kind := cmp.Or(r.GetPossible().GetKind(), r.GetKind())
	if kind != typesv1.ReportKind_REPORT_KIND_TIMEOUT && kind != typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE {
		return drill.Wait{}
	}
	due := d.at(cmp.Or(r.GetDeadline(), r.GetTime()).AsTime())
	length := r.GetFinding().GetWithin().AsDuration()
	if length == 0 {
		// If the specification cannot be read, the deviation still counts, for the fault at which it fell due.
		limits, _ := d.limits.get(context.Background(), specVersion{specName{r.GetNamespace(), r.GetSpec()}, r.GetSpecVersion()})
		length = limits[limits.of(r.GetPossible().GetRule(), cmp.Or(r.GetPossible().GetTransition().GetFrom(), r.GetState()))]
	}
	return drill.Wait{Begin: due - length, Due: due}
}

// end stops the watch.
func (d *drillWatch) end() {
	d.stop()
	d.work.Wait()
}

// result ends the watch, and assigns the deviations to the faults of a report.
func (d *drillWatch) result(r *drill.Report) *drill.Deviations {
	d.end()
	d.countYoung()
	var faults []drill.Fault
	for _, o := range r.Outages {
		faults = append(faults, o.Fault)
	}
	out := d.windows.Sorted(faults)
	out.Missing = cmp.Or(d.missing, d.undelivered)
	if d.deadlines.failed != nil {
		out.Missing = cmp.Or(out.Missing, d.deadlines.failed.Error())
	}
	return out
}
