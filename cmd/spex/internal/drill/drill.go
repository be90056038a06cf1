// Package drill is the command line of drills: spex drill, which breaks nodes and services under load,
// and the agent that breaks one of them. The workload and the checks are in the package drill at the
// root of the module.
package drill

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/ring"
)

type drillFlags struct {
	faults       []string
	count        int
	countGiven   bool
	hold, settle time.Duration
	duration     time.Duration
	agents       []string
	tokenFile    string
	ask          bool
	dev, shards  int
	splitTo      int
	groups       int
	clients      int
	seed         uint64
	html         string
	history      string
	keep         bool
	noLoad       bool
	compare      bool
	patience     time.Duration
	// only is the namespace that the user has given to a drill without load, or "". With load, that namespace is the drill's own.
	only string
	gate view.Gates
	// gateGiven is set if the user has turned the gate on with a flag, although it is on by default.
	gateGiven bool
	// expireDeadlines makes the answer "no" if an instance from before the end of the last fault has an open deadline.
	expireDeadlines bool
	// breaks returns the name of a flag that the user has given although it has an effect only with faults,
	// or "" if there is none.
	breaks func() string
	// describe turns a report into a deviation of an instance of the user.
	describe describer
}

// NewCommand returns the command spex drill. describe turns a report into a deviation of an instance of
// the user. It returns false if the report is not about a deviation, or repeats the deviation of an
// earlier report.
func NewCommand(a *cli.App, describe describer) *cobra.Command {
	f := &drillFlags{describe: describe, gate: view.Gates(triage.WholeGate())}
	cmd := &cobra.Command{
		Use:   "drill",
		Short: "Break nodes and services under load, and check whether Spex keeps its promises",
		Long: `Break nodes and services under load, and check whether Spex keeps its promises.

Clients begin, advance, read, list and delete instances of their own specification,
` + drill.DefaultSpec + `, and record every response. Meanwhile nodes are killed, paused or
isolated, one at a time: by agents that run on their machines (--agent), by you at this
terminal (--ask), or in a cluster that the command starts for the purpose (--dev).
Without any of these flags nothing is broken, and the clients run for --duration.

The cluster of --dev has TLS and tokens of its own, and one more client keeps sending a
revoked token. A panic in the log of one of its nodes is a broken promise.

With --split-to the cluster splits shards meanwhile, some of them just before each fault.
As with 'spex cluster shards', that cannot be undone.

If no node of the cluster has the name of an agent, that agent breaks a service of yours.
For each fault the report lists which of your instances deviated from their specification,
from its beginning until the next fault, or the end. A missed deadline or timeout stands
under the first fault of its wait. After the last fault, the drill waits at most --patience
for those that were open during a fault.

The exit status is 1 for an open deviation during the drill, and for an open entry under
NOT CHECKED, such as a possible deviation or a deadline that the drill could not wait for.
It is also 1 if none of your instances took a step, or a service does not run at the end.
A drill that breaks no service and sees no step of yours is only about Spex, unless you give
--fail-on-deviation.

With --no-load the drill breaks only such services. It starts no clients, writes nothing to
the cluster, and does not check Spex itself. A step of yours must be checked after each
fault. The beginning of an instance does not count as such a step. With --namespace or
SPEX_NAMESPACE only that namespace counts; otherwise all do.

Otherwise the drill finally reads everything and compares it with the responses: no acknowledged
step may be lost, doubled or out of place, no read may be stale, and the responses about
each instance must have an order in which all of them are right. The exit status is 1
when Spex has broken one of these promises. If it has kept them, the drill deletes what it
created.

The exit status is 3 if the drill was interrupted or could not finish as requested, for example
because a fault could not be made or no write was acknowledged; the report then says why.

The drill breaks at most one node or service at a time, which a healthy cluster survives.
It ends when the cluster is not whole again within --patience, or when a fault cannot be
undone.`,
		Example: `  spex drill --dev
  spex drill --dev --shards 3 --split-to 9
  spex drill --agent n1=http://127.0.0.1:7391 --agent n2=http://127.0.0.1:7392 --token-file token --count 20
  spex drill --no-load --agent payment-2=http://127.0.0.1:7393 --token-file token --faults kill --settle 30s
  spex drill --ask --faults isolate --html drill.html`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a.EndsSlowly("undoing the faults and cleaning up", nil)
			if !cmd.Flags().Changed("seed") {
				f.seed = rand.Uint64()
			}
			f.gateGiven = f.gate.Deviation && cmd.Flags().Changed("fail-on-deviation") || f.gate.Unchecked && cmd.Flags().Changed("fail-on-unchecked")
			if err := f.check(); err != nil {
				return err
			}
			f.countGiven = cmd.Flags().Changed("count")
			if f.noLoad {
				if err := f.checkNoLoad(cmd.Flags().Changed); err != nil {
					return err
				}
				if cmd.Flags().Changed("namespace") || a.Env("SPEX_NAMESPACE") != "" {
					f.only = a.Namespace()
				}
				return runWithoutLoad(cmd.Context(), a, f)
			}
			return runDrill(cmd.Context(), a, f)
		},
	}
	fl := cmd.Flags()
	fl.StringSliceVar(&f.faults, "faults", []string{"kill", "pause"}, "`kinds` of faults, taken in turn: kill, pause, isolate")
	fl.IntVar(&f.count, "count", 6, "`number` of faults; 0: until --duration or an interrupt. With services the default is the number of agents times the number of kinds in --faults, if that is more")
	cli.DurationVar(fl, &f.hold, "hold", 5*time.Second, "`time` that a fault lasts")
	cli.DurationVar(fl, &f.settle, "settle", 5*time.Second, "break nothing for this `time` after a fault, once everything runs again")
	cli.DurationVar(fl, &f.duration, "duration", 0, "stop after this `time`; 0: after the last fault, or a minute without faults")
	fl.StringArrayVar(&f.agents, "agent", nil, "`name=url` of the agent that can break the node or service of that name, repeatable; see 'spex drill agent'")
	fl.StringVar(&f.tokenFile, "token-file", "", "`file` with the token of the agents (or env "+drillTokenEnv+")")
	fl.BoolVar(&f.noLoad, "no-load", false, "break only services of yours, and write nothing to the cluster")
	fl.BoolVar(&f.ask, "ask", false, "ask at this terminal for each fault")
	fl.IntVar(&f.dev, "dev", 0, "start a cluster of this `number` of processes here, and break its nodes")
	fl.Lookup("dev").NoOptDefVal = "3"
	fl.IntVar(&f.shards, "shards", 8, "`number` of shards of the cluster of --dev")
	fl.IntVar(&f.splitTo, "split-to", 0, "split shards during the drill until the cluster has this `number`; they stay split")
	fl.IntVar(&f.groups, "groups", 8, "`number` of groups of clients; each group shares one instance at a time")
	fl.IntVar(&f.clients, "clients", drill.DefaultClients, "`number` of clients of a group")
	fl.Uint64Var(&f.seed, "seed", 0, "`number` that decides what the clients do and which nodes are broken; default: a random one")
	fl.StringVar(&f.html, "html", "", "`file` for a page with the report, and a picture of the faults and of the drill's own instances")
	fl.StringVar(&f.history, "history", "", "`file` for every call and response, as JSON")
	fl.BoolVar(&f.keep, "keep", false, "do not delete the instances and the specification afterwards")
	fl.BoolVar(&f.compare, "compare", true, "compare the states of all replicas at the end, which costs a walk over all of them")
	cli.DurationVar(fl, &f.patience, "patience", time.Minute, "`time` that the cluster may take to be whole again, after a fault and at the end; also the longest wait for deadlines")
	f.gate.Flags(cmd)
	fl.BoolVar(&f.expireDeadlines, "expire-deadlines", false, "count the deadlines and timeouts that are open at the end as missed, if their instances began before the last fault ended")
	f.breaks = func() (flag string) {
		for _, name := range []string{"faults", "count", "hold", "settle"} {
			if fl.Changed(name) {
				return name
			}
		}
		return ""
	}
	cmd.AddCommand(newDrillAgentCommand(a))
	return cmd
}

func (f *drillFlags) check() error {
	ways := 0
	for _, given := range []bool{len(f.agents) > 0, f.ask, f.dev != 0} {
		if given {
			ways++
		}
	}
	switch {
	case ways > 1:
		return cli.Usagef("--agent, --ask and --dev are different ways to break nodes: use one")
	case f.dev != 0 && (f.dev < 3 || f.dev > 9):
		return cli.Usagef("--dev=%d: use 3 to 9 nodes; fewer do not survive the loss of one", f.dev)
	case f.dev != 0 && (f.gateGiven || f.expireDeadlines):
		return cli.Usagef("--fail-on-deviation, --fail-on-unchecked and --expire-deadlines are about your instances, and the cluster of --dev has none: use --agent or --ask")
	case f.expireDeadlines && !f.gate.Deviation:
		return cli.Usagef("--expire-deadlines has no effect with --fail-on-deviation=false: leave out one of the two")
	case f.shards < 1 || f.shards > 64:
		return cli.Usagef("--shards %d: use 1 to 64", f.shards)
	case f.splitTo < 0 || f.splitTo > ring.MaxShards:
		return cli.Usagef("--split-to %d: use at most %d", f.splitTo, ring.MaxShards)
	case f.dev != 0 && f.splitTo != 0 && f.splitTo <= f.shards:
		return cli.Usagef("--split-to %d: the cluster of --dev begins with %d shards: give a higher number, or fewer --shards", f.splitTo, f.shards)
	case len(f.faults) == 0 && f.noLoad:
		return cli.Usagef("--faults is empty: use kill, pause or isolate")
	case f.count < 0 || f.hold < 0 || f.settle < 0 || f.duration < 0 || f.patience <= 0:
		return cli.Usagef("--count, --hold, --settle and --duration must not be negative, and --patience must be above zero")
	case f.groups < 1 || f.groups > drill.MaxGroups:
		return cli.Usagef("--groups %d: use 1 to %d, or --no-load for a drill without clients of its own", f.groups, drill.MaxGroups)
	case f.clients < 1 || f.clients > drill.MaxClients:
		return cli.Usagef("--clients %d: use 1 to %d", f.clients, drill.MaxClients)
	}
	for _, k := range f.faults {
		if !slices.Contains(drill.FaultKinds(), drill.FaultKind(k)) {
			return cli.Usagef("--faults: there is no fault %q: use kill, pause or isolate", k)
		}
	}
	if flag := f.breaks(); ways == 0 && flag != "" {
		return cli.Usagef("--%s has no effect without faults: give --agent, --ask or --dev too", flag)
	}
	return nil
}

// demandsSteps reports whether the drill is about the user's instances even if they take no step.
func (f *drillFlags) demandsSteps(faults []drill.Fault) bool {
	return f.noLoad || f.gateGiven || f.expireDeadlines || slices.ContainsFunc(faults, func(one drill.Fault) bool { return one.Service })
}

// schedule returns the schedule of faults that the flags ask for. The function tell is called when a fault
// begins and when it has ended.
func (f *drillFlags) schedule(tell func(drill.Fault)) drill.Schedule {
	s := drill.Schedule{Count: f.count, Hold: f.hold, Settle: f.settle, Patience: f.patience, Seed: f.seed, Shards: f.splitTo, Tell: tell}
	for _, k := range f.faults {
		s.Kinds = append(s.Kinds, drill.FaultKind(k))
	}
	return s
}
