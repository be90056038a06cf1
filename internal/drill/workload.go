package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Defaults of Config.
const (
	DefaultSpec        = protocol.DrillSpec
	DefaultGroups      = 4
	DefaultClients     = 3
	DefaultInstanceOps = 40
	DefaultCallTimeout = 4 * time.Second
	DefaultThink       = 5 * time.Millisecond
	DefaultProbeEvery  = 50 * time.Millisecond
	DefaultProbeSteps  = 20_000
)

// Limits of Config. With higher values, the search for a linearization takes too long.
const (
	MaxGroups      = 256
	MaxClients     = 8
	MaxInstanceOps = 200
)

// Config configures a Workload. Only Addresses is required.
type Config struct {
	// Addresses are the client addresses (host:port) of the nodes.
	Addresses []string
	// Namespace is the namespace of the instances; empty means "default".
	Namespace string
	// Spec is the name of the specification that the workload applies; empty means DefaultSpec,
	// the only one whose deviations cause no alert and no notification.
	Spec string
	// Prefix begins the identifiers of all instances. Empty means a prefix built from Spec,
	// Seed and the time. Two workloads must not share a prefix within the time for which the
	// cluster remembers request ids.
	Prefix string
	// Seed determines what the clients do, but not how their calls interleave.
	Seed uint64
	// Groups is the number of groups, Clients the number of clients in each group. A group
	// shares one instance at a time, and goes on to the next one after InstanceOps calls.
	// 0 means DefaultGroups, DefaultClients and DefaultInstanceOps.
	Groups, Clients, InstanceOps int
	// Pinned is how many clients of each group use only one node, even while it is down.
	// They mostly read, so that a node that returns gets reads at once. 0 means one if
	// the group has other clients; a negative value means none.
	Pinned int
	// Operations is the approximate number of calls after which the workload ends, not
	// counting those of probes; 0 means that it ends with its context.
	Operations int
	// CallTimeout is how long a call may take, retries of the client included; 0
	// means DefaultCallTimeout. A write that takes longer has an unknown outcome.
	CallTimeout time.Duration
	// Think is the longest time between two calls of one client; 0 means DefaultThink.
	Think time.Duration
	// ProbeEvery is the time between two writes of a probe, which measures the outages of
	// one shard; 0 means DefaultProbeEvery, a negative value means no probes.
	ProbeEvery time.Duration
	// ProbeSteps is how many steps a probe takes before it goes on with another
	// instance; 0 means DefaultProbeSteps, far below the limit of a history.
	ProbeSteps int
	// SkipReplicas leaves out CheckReplicas, which costs a walk over all that the cluster stores.
	SkipReplicas bool
	// Dial creates the clients; nil means client.Dial. Options has further options of the
	// clients, for example TLS. The workload sets the addresses, the namespace and the
	// timeouts.
	Dial    func(context.Context, client.Options) (*client.Client, error)
	Options client.Options
	// Logger receives warnings; nil means no log.
	Logger *slog.Logger
}

// withDefaults fills in the defaults, and returns an error if a value is not valid.
func (c Config) withDefaults() (Config, error) {
	if len(c.Addresses) == 0 {
		return c, errors.New("drill: Config.Addresses is empty: give the host:port of the nodes for clients")
	}
	c.Spec = cmp.Or(c.Spec, DefaultSpec)
	c.Prefix = cmp.Or(c.Prefix, fmt.Sprintf("%s-%x-%x", c.Spec, c.Seed, time.Now().UnixMilli()))
	c.Groups = cmp.Or(c.Groups, DefaultGroups)
	c.Clients = cmp.Or(c.Clients, DefaultClients)
	c.InstanceOps = cmp.Or(c.InstanceOps, DefaultInstanceOps)
	c.CallTimeout = cmp.Or(c.CallTimeout, DefaultCallTimeout)
	c.Think = cmp.Or(c.Think, DefaultThink)
	c.ProbeEvery = cmp.Or(c.ProbeEvery, DefaultProbeEvery)
	c.ProbeSteps = cmp.Or(c.ProbeSteps, DefaultProbeSteps)
	for _, l := range []struct {
		name        string
		value, most int
	}{{"Groups", c.Groups, MaxGroups}, {"Clients", c.Clients, MaxClients}, {"InstanceOps", c.InstanceOps, MaxInstanceOps}} {
		if l.value < 1 || l.value > l.most {
			return c, fmt.Errorf("drill: Config.%s is %d: use 1 to %d", l.name, l.value, l.most)
		}
	}
	if c.Pinned == 0 && c.Clients > 1 {
		c.Pinned = 1
	}
	if c.Pinned >= c.Clients && c.Clients > 1 {
		return c, fmt.Errorf("drill: Config.Pinned is %d of %d clients: at least one client of each group must not be pinned", c.Pinned, c.Clients)
	}
	if c.Operations < 0 || c.CallTimeout < 0 || c.Think < 0 || c.ProbeSteps < 0 {
		return c, errors.New("drill: Config.Operations, CallTimeout, Think or ProbeSteps is negative")
	}
	if c.Dial == nil {
		c.Dial = client.Dial
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return c, nil
}

// Workload is a number of clients that record their calls. Only one goroutine may use
// it, except for Acknowledged, Since, Inject and Split, which may be called while Run is under way.
type Workload struct {
	cfg   Config
	start time.Time
	// control applies the specification and reads the final state.
	control *client.Client

	mark   atomic.Int64
	calls  atomic.Int64
	acked  atomic.Int64
	probed atomic.Int64 // how many identifiers the probes have tried

	// firstShards is the number of shards before the first split, and wantedShards the number that the workload has asked
	// for last; both are 0 without splits. wholeShards is the number when the cluster was last seen whole.
	firstShards, wantedShards, wholeShards atomic.Int64
	// highestShard is the highest shard that has answered a call.
	highestShard atomic.Uint32

	mu         sync.Mutex // guards the fields below
	operations []Operation
	probes     []Operation
	instances  []string
}

// NewWorkload checks the configuration and returns a workload that has not begun.
func NewWorkload(cfg Config) (*Workload, error) {
	cfg, err := cfg.withDefaults()
	if err != nil {
		return nil, err
	}
	return &Workload{cfg: cfg}, nil
}

// Acknowledged returns how many writes were acknowledged until now, those of probes
// included. It may be called while Run is under way.
func (w *Workload) Acknowledged() int64 { return w.acked.Load() }

// Since converts t into the time since Run began to make calls, as in the History. It may
// be called only once Acknowledged is above 0.
func (w *Workload) Since(t time.Time) time.Duration { return t.Sub(w.start) }

// setupTime bounds Setup.
const setupTime = time.Minute

// Setup applies the specification and seals its model, within a minute. Run calls Setup
// too. A caller that wants to break the cluster from the first call
// on calls Setup before Run.
func (w *Workload) Setup(ctx context.Context) error {
	if w.control != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, setupTime)
	defer cancel()
	c, err := w.dial(ctx, 0, false)
	if err != nil {
		return err
	}
	sp, model := specification(w.cfg.Spec, w.cfg.Clients)
	if _, err := c.ApplySpecification(ctx, sp); err != nil {
		return errors.Join(fmt.Errorf("drill: apply the specification %s: %w", w.cfg.Spec, err), c.Close())
	}
	imported, err := c.ImportModel(ctx, w.cfg.Spec, false, model)
	if err != nil {
		return errors.Join(fmt.Errorf("drill: import the model of %s: %w", w.cfg.Spec, err), c.Close())
	}
	if imported.GetModel().GetMode() != typesv1.ModelMode_MODEL_MODE_SEALED {
		if _, err := c.SealModel(ctx, w.cfg.Spec); err != nil {
			return errors.Join(fmt.Errorf("drill: seal the model of %s: %w", w.cfg.Spec, err), c.Close())
		}
	}
	w.control = c
	return nil
}

// Close ends the connections. The instances and the specification stay.
func (w *Workload) Close() error {
	if w.control == nil {
		return nil
	}
	return w.control.Close()
}

// dial creates a client that tries the n-th node first. A pinned client uses that node
// alone, so that a node that returns gets stale reads at once.
func (w *Workload) dial(ctx context.Context, n int, pinned bool) (*client.Client, error) {
	o := w.cfg.Options
	k := n % len(w.cfg.Addresses)
	o.Addresses = slices.Concat(w.cfg.Addresses[k:], w.cfg.Addresses[:k])
	o.Namespace, o.Timeout = w.cfg.Namespace, w.cfg.CallTimeout
	o.AttemptTimeout = w.cfg.CallTimeout / 3
	if pinned {
		o.Addresses, o.AttemptTimeout = o.Addresses[:1], -1
	}
	c, err := w.cfg.Dial(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("drill: %w", err)
	}
	return c, nil
}

// Run makes calls until ctx ends or Config.Operations calls are made. It waits for the
// last answers and returns all calls. An error means that the workload could not be set
// up. Later errors are in the history.
func (w *Workload) Run(ctx context.Context) (*History, error) {
	if err := w.Setup(ctx); err != nil {
		return nil, err
	}
	var clients []*client.Client
	defer func() {
		for _, c := range clients {
			_ = c.Close()
		}
	}()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	w.start = time.Now()
	ended := make(chan time.Duration, 1)
	context.AfterFunc(ctx, func() { ended <- time.Since(w.start) })
	var work, probes sync.WaitGroup
	for g := range w.cfg.Groups {
		in := &group{w: w, number: g}
		for k := range w.cfg.Clients {
			n := g*w.cfg.Clients + k
			pinned := k >= w.cfg.Clients-w.cfg.Pinned
			c, err := w.dial(ctx, g+k, pinned)
			if err != nil {
				stop()
				work.Wait()
				return nil, err
			}
			clients = append(clients, c)
			p := &player{w: w, c: c, group: in, number: n, lane: k, rng: rand.New(rand.NewPCG(w.cfg.Seed, uint64(n)))}
			if pinned {
				p.pinnedTo = w.cfg.Addresses[(g+k)%len(w.cfg.Addresses)]
			}
			work.Go(func() { p.play(ctx) })
		}
	}
	if w.cfg.ProbeEvery > 0 {
		probes.Go(func() { w.probe(ctx) })
	}
	work.Wait()
	stop()
	probes.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	h := &History{Start: w.start, Seed: w.cfg.Seed, Operations: w.operations, Probes: w.probes, Duration: <-ended, Growth: w.growth()}
	for _, ops := range [][]Operation{h.Operations, h.Probes} {
		slices.SortStableFunc(ops, func(a, b Operation) int { return cmp.Compare(a.Return, b.Return) })
	}
	return h, nil
}

// add records calls.
func (w *Workload) add(ops ...Operation) {
	for i := range ops {
		if ops[i].Outcome == OK && ops[i].Kind.writes() {
			w.acked.Add(1)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.operations = append(w.operations, ops...)
	for i := range ops {
		w.noteShardLocked(ops[i].Answer.Shard)
	}
}

func (w *Workload) noteShardLocked(shard uint32) {
	w.highestShard.Store(max(w.highestShard.Load(), shard))
}

// addInstance records an identifier, to be read at the end.
func (w *Workload) addInstance(id string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.instances = append(w.instances, id)
}

// now returns the time since the beginning of the workload.
func (w *Workload) now() time.Duration { return time.Since(w.start) }

const (
	// states is how many states the instances move between.
	states = 4
	// variants is how many different actions each client of a group uses in turn. There are
	// so many that a client never sends two steps with the same body for one place in the
	// history of an instance.
	variants = 64
	// wrongAction is not in the specification.
	wrongAction = "drill-wrong"
	// silentAction is the internal action. All states are equivalent, so a new step with
	// this action has no visible effect.
	silentAction = "__internal__"
	initAction   = "__initialisation__"
)

func stateName(i int) string { return fmt.Sprintf("s%d", i%states) }

func actionName(lane, variant int) string { return fmt.Sprintf("c%d.%d", lane, variant%variants) }

// specification returns a specification with one state, which has a loop for each action,
// and a model of it with several states. In the model, an action leads from every state
// to the state of its variant.
func specification(name string, clients int) (*typesv1.Specification, []*typesv1.Transition) {
	accept := typesv1.ErrorAction_ERROR_ACTION_ACCEPT
	sp := &typesv1.Specification{
		Name: name, InitialState: "any", HistoryLimit: 100_000, FirstModel: typesv1.FirstModel_FIRST_MODEL_LEARNED,
		ErrorPolicy: &typesv1.ErrorPolicy{DeviationStillEquivalent: accept, DeviationNotEquivalent: accept},
		// Pruning removes the instances that a drill leaves behind.
		PruneTimeout: durationpb.New(7 * 24 * time.Hour), PrunableStates: &typesv1.PrunableStates{Kind: typesv1.PrunableStates_KIND_ALL},
	}
	model := []*typesv1.Transition{{Action: initAction, To: stateName(0)}}
	for lane := range clients {
		for v := range variants {
			action := actionName(lane, v)
			sp.Transitions = append(sp.Transitions, &typesv1.Transition{From: "any", Action: action, To: "any"})
			for from := range states {
				model = append(model, &typesv1.Transition{From: stateName(from), Action: action, To: stateName(v)})
			}
		}
	}
	return sp, model
}

// expectedVerdict returns the only right verdict for a step.
func expectedVerdict(action string) typesv1.Verdict {
	switch action {
	case wrongAction:
		return typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
	case silentAction:
		return typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
	}
	return typesv1.Verdict_VERDICT_OK
}
