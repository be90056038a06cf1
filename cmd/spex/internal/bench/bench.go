// Package bench is the command spex bench, which measures how many transitions per second a
// cluster acknowledges.
package bench

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/procstat"
)

const (
	// maxInFlight bounds --concurrency.
	maxInFlight = 10_000
	// maxInstances bounds --instances and --under-way.
	maxInstances = 1_000_000
	// defaultBatch is the size of a batch with --mode batch and without --batch.
	defaultBatch = 50
	// minLate bounds --late: at most three of the eight steps of an order can be overtaken.
	minLate = 3
)

// mode is how the steps are sent.
type mode string

// The values of --mode.
const (
	modeCalls  mode = "calls"
	modeAsync  mode = "async"
	modeStream mode = "stream"
	modeBatch  mode = "batch"
)

// protocol is what carries the steps.
type protocol string

// The values of --protocol.
const (
	protocolClient protocol = "client"
	protocolGRPC   protocol = "grpc"
	protocolHTTP   protocol = "http"
)

type flags struct {
	protocol     protocol
	workload     workload
	mode         mode
	concurrency  int
	instances    int
	underWay     int
	eventTimes   bool
	late         int
	traces       bool
	batch        int
	duration     time.Duration
	keep         bool
	etcd         []string
	etcdCA       string
	httpAddrs    []string
	metricsAddrs []string
	servers      []int
}

// NewCommand returns the command spex bench.
func NewCommand(a *cli.App) *cobra.Command {
	f := flags{duration: 10 * time.Second}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure the throughput and latency of a cluster",
		Long: `Measure how many transitions per second the cluster acknowledges, the latency from
sending one to its acknowledgement, and the processor time that one takes.

The command applies a specification of its own, ` + specName + `, begins --instances
instances of it, and keeps --concurrency steps or requests in flight. Afterwards it
deletes the instances, and the specification unless another run has instances of it.
With several --addr the requests go to all of them in turn.
--mode chooses how a program would send the steps:

  calls   calls that wait for their responses, each with one step
  batch   calls that wait for their responses, each with --batch steps
  async   calls that do not wait; their times are how long the program is held up
  stream  streams; give more --instances than --concurrency, since the steps of one
          instance wait for each other

--protocol chooses what carries calls and batches:

  client  the Go client, which sends each step to the leader of its shard
  grpc    plain unary gRPC, as from generated stubs: no retries
  http    HTTP/1.1 with JSON, to --http-addr: no retries

--workload orders is closest to real traffic, and has no fixed set of instances. An
order of ` + ordersSpecName + ` begins with a new UUID and 200 bytes of metadata, and
takes seven transitions. All eight steps count. Then a new order takes its place.
--under-way keeps that many orders unfinished, of all ages, and each step goes to a
random one of them. Their earlier steps are sent before the measurement.
With --event-times each step says when it happened. With --late N, one step in N is
sent after the next step of its order, which is forbidden until the late one arrives.
With --traces each step names a service, a release and a replica, and has its own trace.

--workload rules has the steps of the default, loop, with three fields of data and two
rules: a sum for each currency, and a deadline that each step renews.

TLS and the token are those of every command. The token needs the role owner.

On Linux the command also measures the servers that run on this machine, if this user
may read their processes. It finds them by the addresses where they listen, or takes
the process ids of --server-pid. With --metrics-addr it also reports how many bytes
the servers allocate for a step, which does not depend on the speed of the machine.

With --etcd the same load goes to an etcd, as puts of 256 bytes, or as transactions
of --batch puts. With --etcd-ca the command uses TLS, and logs in if ETCDCTL_USER
has NAME:PASSWORD.`,
		Example: `  spex bench --concurrency 64 --instances 1000 --duration 10s
  spex bench --workload orders --under-way 30000 --mode batch --concurrency 32
  spex bench --mode stream --concurrency 1024 --instances 4096
  spex bench --protocol http --http-addr 127.0.0.1:7380 --workload orders
  spex bench --etcd 127.0.0.1:2379 --concurrency 64`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := f.complete(); err != nil {
				return err
			}
			a.EndsSlowly("cleaning up", nil)
			return runBench(cmd.Context(), a, f)
		},
	}
	f.addTo(cmd)
	return cmd
}

func (f *flags) addTo(cmd *cobra.Command) {
	cmd.Flags().StringVar((*string)(&f.protocol), "protocol", string(protocolClient), "client, grpc or http")
	cmd.Flags().StringVar((*string)(&f.workload), "workload", string(workloadLoop), "loop, orders or rules")
	cmd.Flags().StringSliceVar(&f.httpAddrs, "http-addr", nil, "`host:port` of a server's --http-listen, for --protocol http; repeatable or comma separated")
	cmd.Flags().StringVar(&f.etcdCA, "etcd-ca", "", "connect to --etcd with TLS, and trust the certificate authorities in this PEM `file`")
	cmd.Flags().StringVar((*string)(&f.mode), "mode", "", "calls, batch, async or stream (default calls, or batch with --batch)")
	cmd.Flags().IntVar(&f.concurrency, "concurrency", 64, "steps or requests in flight at a time")
	cmd.Flags().IntVar(&f.instances, "instances", 1000, "instances that take the steps")
	cmd.Flags().IntVar(&f.underWay, "under-way", 0, "with --workload orders: orders that have begun and not ended (default: one for each step in flight)")
	cmd.Flags().BoolVar(&f.eventTimes, "event-times", false, "with --workload orders in batches or streams: send the event time of each step")
	cmd.Flags().IntVar(&f.late, "late", 0, "with --event-times: send one step in `N` after the next step of its order (default: none)")
	cmd.Flags().BoolVar(&f.traces, "traces", false, "send a sender and a trace id with each step")
	cmd.Flags().StringSliceVar(&f.metricsAddrs, "metrics-addr", nil, "`host:port` of a server's --metrics-listen, to count the bytes that it allocates; repeatable or comma separated")
	cmd.Flags().IntVar(&f.batch, "batch", 1, fmt.Sprintf("steps of one request (with --mode batch %d, unless you give more than 1)", defaultBatch))
	cmd.Flags().Var((*cli.Duration)(&f.duration), "duration", "how long to send")
	cmd.Flags().BoolVar(&f.keep, "keep", false, "do not delete the instances and the specification afterwards")
	cmd.Flags().StringSliceVar(&f.etcd, "etcd", nil, "`host:port` of an etcd member to measure instead of Spex, repeatable or comma separated")
	cmd.Flags().IntSliceVar(&f.servers, "server-pid", nil, "process `id` of a server on this machine, repeatable (default: those that listen at the addresses)")
}

// complete checks the flags, and fills in the mode and the size of a batch.
func (f *flags) complete() error {
	switch {
	case f.concurrency < 1 || f.concurrency > maxInFlight:
		return cli.Usagef("--concurrency must be from 1 to %d", maxInFlight)
	case f.instances < 1 || f.instances > maxInstances:
		return cli.Usagef("--instances must be from 1 to %d", maxInstances)
	case f.batch < 1 || f.batch > client.MaxBatch:
		return cli.Usagef("--batch must be from 1 to %d", client.MaxBatch)
	}
	if f.mode == "" {
		f.mode = modeCalls
		if f.batch > 1 {
			f.mode = modeBatch
		}
	}
	if f.mode == modeBatch && f.batch == 1 {
		f.batch = defaultBatch
	}
	switch {
	case !slices.Contains([]mode{modeCalls, modeAsync, modeStream, modeBatch}, f.mode):
		return cli.Usagef("--mode must be calls, batch, async or stream")
	case f.mode != modeBatch && f.batch > 1:
		return cli.Usagef("--batch needs --mode batch")
	case f.workload != workloadLoop && f.workload != workloadOrders && f.workload != workloadRules:
		return cli.Usagef("--workload must be loop, orders or rules")
	case f.workload == workloadRules && len(f.etcd) > 0:
		return cli.Usagef("--workload rules is not for --etcd")
	case f.workload == workloadOrders && f.mode == modeAsync:
		return cli.Usagef("--workload orders takes --mode calls, batch or stream")
	case f.underWay != 0 && f.workload != workloadOrders:
		return cli.Usagef("--under-way needs --workload orders; the other workloads have --instances")
	case f.underWay != 0 && (f.underWay < f.inFlight() || f.underWay > maxInstances):
		return cli.Usagef("--under-way must be from %d, the steps in flight, to %d", f.inFlight(), maxInstances)
	}
	return cmp.Or(f.checkEventTimes(), f.completeTarget())
}

// checkEventTimes checks --event-times and --late.
func (f *flags) checkEventTimes() error {
	switch {
	case f.late != 0 && !f.eventTimes:
		return cli.Usagef("--late needs --event-times: only these show that a step is late")
	case !f.eventTimes:
		return nil
	case f.late != 0 && f.late < minLate:
		return cli.Usagef("--late must be at least %d", minLate)
	case f.workload != workloadOrders || f.mode == modeCalls:
		return cli.Usagef("--event-times needs --workload orders, and --mode batch or stream")
	case f.protocol == protocolHTTP || len(f.etcd) > 0:
		return cli.Usagef("--event-times is not for --protocol http or --etcd")
	}
	return nil
}

// inFlight returns how many steps are in flight at a time.
func (f *flags) inFlight() int { return f.concurrency * f.batch }

// completeTarget checks the flags that say where the steps go, and fills in the protocol for etcd.
func (f *flags) completeTarget() error {
	if len(f.etcd) > 0 && f.protocol == protocolClient {
		f.protocol = protocolGRPC
	}
	spexOverHTTP := f.protocol == protocolHTTP && len(f.etcd) == 0
	switch {
	case !slices.Contains([]protocol{protocolClient, protocolGRPC, protocolHTTP}, f.protocol):
		return cli.Usagef("--protocol must be client, grpc or http")
	case len(f.etcd) > 0 && f.mode != modeCalls && f.mode != modeBatch:
		return cli.Usagef("--etcd takes --mode calls or batch")
	case len(f.etcd) > 0 && f.workload != workloadOrders && f.batch > f.instances:
		return cli.Usagef("--etcd needs as many --instances as --batch: etcd refuses two puts for one key in a transaction")
	case f.protocol != protocolClient && f.mode != modeCalls && f.mode != modeBatch:
		return cli.Usagef("--protocol %s takes --mode calls or batch", f.protocol)
	case f.traces && f.protocol != protocolClient:
		return cli.Usagef("--traces needs --protocol client, and is not for --etcd")
	case spexOverHTTP && len(f.httpAddrs) == 0:
		return cli.Usagef("--protocol http needs --http-addr, for example 127.0.0.1:7380")
	case !spexOverHTTP && len(f.httpAddrs) > 0:
		return cli.Usagef("--http-addr needs --protocol http, and is not for --etcd")
	case f.etcdCA != "" && len(f.etcd) == 0:
		return cli.Usagef("--etcd-ca needs --etcd: for Spex give --ca")
	}
	return cmp.Or(checkAddresses("--http-addr", f.httpAddrs, 7380), checkAddresses("--etcd", f.etcd, 2379), checkAddresses("--metrics-addr", f.metricsAddrs, 7310))
}

func checkAddresses(flag string, addrs []string, usualPort int) error {
	for _, addr := range addrs {
		if err := cli.CheckAddress(addr); err != nil {
			return cli.Usagef("%s %q: %v: give host:port, for example 127.0.0.1:%d", flag, addr, err, usualPort)
		}
	}
	return nil
}

func runBench(ctx context.Context, a *cli.App, f flags) error {
	target, servers, err := connect(ctx, a, f)
	if err != nil {
		return err
	}
	defer target.Close()
	run := newRun(target, f, a.Now)
	out, err := measure(ctx, a, run, servers)
	if !f.keep {
		if cleanErr := clean(ctx, run, a.Options.Timeout); cleanErr != nil {
			a.Warnf("%s is left, perhaps with instances: %v", f.workload.specName(), cleanErr)
		}
	}
	if err != nil {
		return err
	}
	if err := a.Emit(out, func(w io.Writer, p cli.Painter) { draw(w, p, out) }); err != nil {
		return err
	}
	if out.Transitions == 0 {
		return fmt.Errorf("no transition was acknowledged: %w", run.firstError())
	}
	if out.Errors > 0 {
		a.Warnf("%s failed, the first with: %v", cli.Plural(out.Errors, "request"), run.firstError())
	}
	return nil
}

// clean deletes the instances, also if the measurement was interrupted; then it may take patience at most.
func clean(ctx context.Context, run *run, patience time.Duration) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(context.WithoutCancel(ctx), patience)
		defer cancel()
	}
	if err := each(ctx, run.flags.concurrency, run.traffic.instances(), run.system.remove); err != nil {
		return err
	}
	return run.system.finish(ctx)
}

// measure begins the instances and sends steps for the given time.
func measure(ctx context.Context, a *cli.App, run *run, servers []int) (ResultJSON, error) {
	if err := run.prepare(ctx); err != nil {
		return ResultJSON{}, err
	}
	bytesBefore, err := procstat.AllocatedBytes(ctx, run.flags.metricsAddrs)
	if err != nil {
		return ResultJSON{}, err
	}
	before := readUsage(servers)
	started := a.Now()
	run.now = func() time.Duration { return a.Now().Sub(started) }
	bar := a.StartProgress(func() string {
		took := run.now().Seconds()
		return fmt.Sprintf("%.0f of %.0f s, %.0f transitions/s", took, run.flags.duration.Seconds(), float64(run.done.Load())/took)
	})
	err = run.load(ctx)
	took := run.now()
	bar.Stop()
	if err != nil {
		return ResultJSON{}, err
	}
	out := run.result(took, before, readUsage(servers))
	bytes, err := procstat.AllocatedBytes(ctx, run.flags.metricsAddrs)
	out.ServerBytes = math.Round((bytes - bytesBefore) / float64(max(1, out.Transitions)))
	return out, err
}
