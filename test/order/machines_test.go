package order

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/bare"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/reports"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// machines is a system of bare state machines. It does what the leaders of a cluster do.
type machines struct {
	testing.TB
	dice  dice
	clock time.Time

	catalog      *catalog.Catalog
	catalogIndex uint64
	// groups has the shard with the id 1 first.
	groups []*group
	newest map[string]machine.SpecKey
	// reports counts those of all shards so far, by specification. erased has the identifiers that no state may have.
	reports map[string]counts
	erased  []string
	// standing has the reports less their withdrawals, for each deviation and instance.
	standing map[impact.Key]map[string]int64
	// lastID is the instance of the last message.
	lastID string
	// restoring is set during a restore, which repeats the reports of the findings that have not settled.
	restoring bool
}

// A group is a shard with two replicas. The follower keeps no record in its cache.
type group struct {
	leader, follower *fsm.Shard
	index            uint64
	slots            machine.Slots
	// read is the last report that was counted.
	read uint64
}

func newMachines(t testing.TB, d dice) *machines {
	m := &machines{TB: t, dice: d, clock: time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), newest: map[string]machine.SpecKey{}, reports: map[string]counts{}}
	m.form(1)
	return m
}

// form makes an empty cluster.
func (m *machines) form(shards int) {
	form, err := bare.Form(fmt.Sprint("c", m.dice.Uint32()), shards, feature.Newest)
	m.must(err)
	m.catalog, m.catalogIndex, m.groups = catalog.New(), 0, nil
	m.value(m.toCatalog(form))
	for _, slots := range m.catalog.Layout().Slots {
		g := &group{leader: fsm.NewShard(), follower: fsm.NewShard(), slots: slots}
		g.follower.SetCacheBytes(0)
		m.groups = append(m.groups, g)
	}
}

func (m *machines) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *machines) value(res machine.Result) any {
	m.Helper()
	if res.Err != nil {
		m.Fatalf("refused: %v", res.Err)
	}
	return res.Value
}

func (m *machines) entry(cmds []*statev1.Command) []byte {
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: feature.Newest, TimeUnixNano: m.clock.UnixNano(), Commands: cmds})
	m.must(err)
	return data
}

func (m *machines) payload(content proto.Message) *statev1.Payload {
	p, _, err := machine.NewPayload(content)
	m.must(err)
	return p
}

func (m *machines) toCatalog(cmd *statev1.Command) machine.Result {
	m.catalogIndex++
	results, err := m.catalog.Apply(m.catalogIndex, m.entry([]*statev1.Command{cmd}))
	m.must(err)
	return results[0]
}

// propose applies one entry to both replicas, and counts its reports.
func (m *machines) propose(g *group, cmds ...*statev1.Command) []machine.Result {
	g.index++
	data := m.entry(cmds)
	results, err := g.leader.Apply(g.index, data)
	m.must(err)
	_, err = g.follower.ApplyUnread(g.index, data)
	m.must(err)
	for g.read < g.leader.LastReport() {
		page := g.leader.Reports(g.read, reports.Filter{}, 1000).Reports
		if len(page) == 0 {
			break
		}
		for _, r := range page {
			m.countReport(r)
			g.read = r.GetId()
		}
	}
	return results
}

// countReport counts a finding, or takes it back. Nothing may be withdrawn before it is reported.
func (m *machines) countReport(r *statev1.ReportRecord) {
	kind, change := r.GetKind(), int64(1)
	if kind == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		kind, change = r.GetFinding().GetKind(), -1
	}
	var what string
	switch {
	case kind == ledger.Step && r.GetOrigin().GetDeviates():
		what = consequence + " " + transitionName(r.GetOrigin().GetTransition())
	case kind == ledger.Step:
		what = forbidden + " " + transitionName(r.GetTransition())
	case kind == rules.Broken || kind == rules.Overdue || kind == rules.Timeout:
		what = kindNames[kind] + " " + r.GetFinding().GetRule()
	default:
		return
	}
	sum, key := m.reports[r.GetSpec().GetName()], counter{reported, r.GetStep().GetKey().GetId() + " " + what}
	excusedByRestore := change < 0 && r.GetFinding().GetText() == missingstep.Restore
	if m.restoring && !excusedByRestore {
		erased := r.GetStep().GetKey().GetId() == "(erased)" // its findings were counted under its identifier
		if change < 0 || sum[key] == 0 && !erased {
			m.Fatalf("a restore reports what does not stand: %v", r)
		}
		return
	}
	m.countStanding(r, change)
	sum[key] += change
	if sum[key] < 0 {
		m.Fatalf("a withdrawal has no finding: %v", r)
	}
}

func (m *machines) groupOf(id string) *group {
	return m.groups[slices.IndexFunc(m.groups, func(g *group) bool { return g.slots.Owns(machine.Key{Namespace: namespace, ID: id}) })]
}

func (m *machines) now() time.Time { return m.clock }

// waitUntil lets the timers of a short wait come late now and then, as those of a busy leader do.
func (m *machines) waitUntil(t time.Time) {
	isShort := t.Sub(m.clock) < 2*time.Second
	if t.After(m.clock) {
		m.clock = t
	}
	if isShort && m.dice.oneIn(4) {
		return
	}
	for _, g := range m.groups {
		m.fireTimers(g)
	}
}

// fireTimers reports all deadlines that have passed. One may change the order of the steps, and so bring up another.
func (m *machines) fireTimers(g *group) {
	for range 10 {
		due, _ := g.leader.Due(m.clock, 100)
		if len(due) == 0 {
			return
		}
		for _, d := range due {
			m.value(m.propose(g, d.Command())[0])
		}
	}
	m.Fatal("the timers do not come to rest")
}

func (m *machines) apply(def *typesv1.Specification) {
	name := def.GetName()
	introduction := &statev1.IntroduceSpecification{
		Namespace: namespace, Name: name, Payload: m.payload(&statev1.Introduction{Specification: def, FromVersion: m.newest[name].Version}),
	}
	res := m.value(m.toCatalog(&statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: introduction}}))
	m.newest[name] = machine.SpecKey{Namespace: namespace, Name: name, Version: res.(*catalog.Result).Version}
	if m.reports[name] == nil {
		m.reports[name] = counts{}
	}
}

// install gives a shard the newest version of a specification, and returns that.
func (m *machines) install(g *group, name string) machine.SpecKey {
	key := m.newest[name]
	onShard, _ := g.leader.Spec(key)
	onShard.Key = key
	ended := onShard.LackedRollout(m.catalog)
	if onShard.Installed && ended == nil {
		return key
	}
	view, _ := m.catalog.Spec(namespace, name, key.Version)
	content, status, _ := m.catalog.ModelContent(key, 0)
	table, err := fsm.FrontierTableOf(view.Definition)
	m.must(err)
	install := &statev1.InstallSpecification{
		Spec: key.Proto(), Mode: status.Mode, ModeRevision: status.ModeRevision,
		Payload: m.payload(&statev1.SpecificationContent{Specification: view.Definition, Model: content, FrontierTable: table, FirstVersion: 1, EndedRollout: ended}),
	}
	m.value(m.propose(g, &statev1.Command{Kind: &statev1.Command_InstallSpecification{InstallSpecification: install}})[0])
	return key
}

// send puts the messages for one shard into one entry.
func (m *machines) send(batch []*message) {
	for _, g := range m.groups {
		var cmds []*statev1.Command
		for _, one := range batch {
			if m.groupOf(one.story.id) == g {
				cmds = append(cmds, commandOf(one, m.install(g, one.story.name)))
				m.lastID = one.story.id
			}
		}
		if len(cmds) == 0 {
			continue
		}
		for _, res := range m.propose(g, cmds...) {
			m.value(res)
		}
	}
}

func commandOf(m *message, spec machine.SpecKey) *statev1.Command {
	cmd := api.StepCommand(m.request, nil)
	step := cmd.GetStep()
	step.Stamp = stampOf(step)
	if m.isInit() {
		init := &statev1.InitInstance{Key: step.GetKey(), Spec: spec.Name, SpecVersion: spec.Version, RequestId: step.GetRequestId(), EventTime: step.GetEventTime()}
		return &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: init}}
	}
	if o := step.GetObservation(); o.GetSpec() != "" {
		o.SpecVersion = spec.Version
	}
	return cmd
}

func (m *machines) read(id string) (*spexv1.Instance, []*spexv1.Step) {
	v, ok := m.groupOf(id).leader.Instance(machine.Key{Namespace: namespace, ID: id})
	if !ok {
		m.Fatalf("%s does not exist", id)
	}
	var steps []*spexv1.Step
	for seq := uint64(1); seq <= v.Seq; seq++ {
		view, _ := v.Step(seq)
		st := api.Step(view)
		st.Place, st.ToldTwice = view.Place, view.ToldTwice
		steps = append(steps, st)
	}
	in := api.Instance(1, v)
	in.OrderUnknown = v.OrderUnknown
	return in, inTrueOrder(steps)
}

// inTrueOrder returns the steps that count, by their places.
func inTrueOrder(steps []*spexv1.Step) []*spexv1.Step {
	steps = slices.DeleteFunc(steps, func(st *spexv1.Step) bool { return st.GetKind() == typesv1.StepKind_STEP_KIND_SET_ASIDE })
	slices.SortFunc(steps, func(a, b *spexv1.Step) int { return cmp.Compare(a.GetPlace(), b.GetPlace()) })
	return steps
}

func (m *machines) counts(spec string) (counts, []string) {
	sum := counts{}
	sum.addAll(m.reports[spec])
	for _, g := range m.groups {
		m.compareReplicas(g)
		for _, d := range g.leader.Deviations(namespace, spec) {
			sum.add(d.Count, listed, forbidden+" "+nameOf(d.Transition))
			sum.subtract(d.Withdrawn, listed, forbidden+" "+nameOf(d.Transition))
			sum.add(d.Consequences.GetCount(), listed, consequence+" "+nameOf(d.Transition))
			sum.subtract(d.WithdrawnConsequences, listed, consequence+" "+nameOf(d.Transition))
		}
		for _, t := range g.leader.Tallies(machine.SpecKey{Namespace: namespace, Name: spec, Version: 1}, false, m.clock) {
			sum.add(t.GetCount(), tallied, transitionName(t.GetTransition()))
			sum.subtract(t.GetWithdrawn(), tallied, transitionName(t.GetTransition()))
		}
		for _, r := range g.leader.Rules(namespace, spec) {
			sum.addRule(r.Rule.GetName(), r.Counts)
		}
		entries, _ := g.leader.Ledger(namespace, spec)
		for _, e := range entries {
			sum[ledgerCounter(e.Key)] += int64(e.Count) - int64(e.Withdrawn)
		}
	}
	m.checkImpacts(spec)
	m.checkVersions(spec)
	return sum, []string{listed, ruled, tallied, passed, booked, unplaced, suspected, reported}
}

// checkVersions checks that no version has more withdrawals than findings. The sum over all versions would hide that.
func (m *machines) checkVersions(spec string) {
	net := counts{}
	add := func(version uint64, what string, found, withdrawn uint64) {
		net[counter{fmt.Sprint("version ", version), what}] += int64(found) - int64(withdrawn)
	}
	for _, g := range m.groups {
		for _, d := range g.leader.Deviations(namespace, spec) {
			add(d.Spec.Version, forbidden+" "+nameOf(d.Transition), d.Count, d.Withdrawn)
			add(d.Spec.Version, consequence+" "+nameOf(d.Transition), d.Consequences.GetCount(), d.WithdrawnConsequences)
		}
		for _, r := range g.leader.Rules(namespace, spec) {
			add(r.Spec.Version, "violated "+r.Rule.GetName(), r.Counts.GetBroken()+r.Counts.GetOverdue(), r.Counts.GetWithdrawn())
			add(r.Spec.Version, "unchecked "+r.Rule.GetName(), r.Counts.GetUnchecked(), r.Counts.GetUncheckedWithdrawn())
		}
	}
	for key, n := range net {
		if n < 0 {
			m.Fatalf("%s of %s has withdrawn what it has not counted: %s is %d", key.place, spec, key.what, n)
		}
	}
}

func nameOf(t model.Transition) string {
	return transitionName(&typesv1.Transition{From: t.From, Action: t.Action, To: t.To})
}

func ledgerCounter(k ledger.Key) counter {
	switch outcome, isOutcome := k.Outcome(); {
	case k.Kind == ledger.Possible:
		fault, _ := k.Fault()
		t := fault.Transition
		return counter{suspected, titleOf(&typesv1.PossibleDeviation{Kind: fault.Kind, Rule: fault.Rule, Transition: &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}})}
	case k == ledger.OrderUnknownKey(namespace, k.Spec):
		return counter{unplaced, orderUnknown}
	case isOutcome && (!outcome.IsUnchecked() || outcome.IsRefusal() || outcome == ledger.Held):
		return counter{} // these count requests, and so depend on the arrivals
	case isOutcome && (outcome == ledger.OutOfOrder || outcome == ledger.TooLate):
		return counter{unplaced, outOfOrder}
	case isOutcome && outcome == ledger.CauseLost:
		return counter{booked, outcome.String()}
	case k.Kind == ledger.Unchecked && k.Reason == int32(rules.ImpossibleTime):
		return counter{} // see checkEntries
	case k.Kind == ledger.Unchecked && k.Rule != "":
		return counter{} // it has only the first of each instance
	case k.Kind == ledger.Broken || k.Kind == ledger.Overdue || k.Kind == ledger.Timeout:
		return counter{booked, kindNames[k.Kind] + " " + k.Rule}
	}
	return counter{booked, fmt.Sprintf("%+v", k)}
}

func (m *machines) snapshotOf(s *fsm.Shard) []byte {
	snapshot := s.Snapshot()
	defer snapshot.Release()
	var b bytes.Buffer
	_, err := snapshot.WriteTo(&b)
	m.must(err)
	return b.Bytes()
}

// compareReplicas checks that the replicas have the same state, and that it names no erased instance.
func (m *machines) compareReplicas(g *group) {
	_, want, err := g.leader.StateHash()
	m.must(err)
	_, got, err := g.follower.StateHash()
	m.must(err)
	if got != want {
		m.Fatal("the replicas differ")
	}
	for _, id := range m.erased {
		if bytes.Contains(m.snapshotOf(g.leader), []byte(id)) {
			m.Fatalf("the state of a shard names %s, which is erased", id)
		}
	}
}
