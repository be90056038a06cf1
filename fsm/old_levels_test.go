package fsm

import (
	"bytes"
	"crypto/sha256"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// testdata/levelN.txt has the states that a build of feature level N reached: commit 2ceab11 for level 1, b5c8301
// for level 4. Those commits lack package machinetest. So to add worlds, copy the files level1*_test.go of commit cc2fa10 into a checkout
// of such a commit, and for level 4 also level4_test.go. Add the worlds both there and here, run the test of the level there with -release,
// and copy the file of states back.
var release = flag.Bool("release", false, "write the states that this build comes to by entries of its own feature level")

// TestEntriesOfLevel1 compares the machines with those of feature level 1. During an upgrade of a cluster,
// nodes of both builds apply the same entries, and after it a log may still begin with entries of level 1.
func TestEntriesOfLevel1(t *testing.T) {
	long.InGate(t)
	var got strings.Builder
	for seed := range uint64(12) {
		fmt.Fprintf(&got, "shard %d%s\n", seed, newOldShard(t, seed, 1, nil).run())
		fmt.Fprintf(&got, "catalog %d%s\n", seed, newOldCatalog(t, seed).run())
	}
	compareWithLevel(t, 1, &got)
}

// compareWithLevel compares the digests of worlds with those that a build of the level reached.
func compareWithLevel(t *testing.T, level int, got *strings.Builder) {
	file := fmt.Sprintf("testdata/level%d.txt", level)
	if *release {
		if feature.Newest != level {
			t.Fatalf("this build has the feature level %d: only a build of level %d can write these states", feature.Newest, level)
		}
		if err := os.WriteFile(file, []byte(got.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	want := strings.Split(string(golden), "\n")
	for i, line := range strings.Split(got.String(), "\n") {
		if i >= len(want) || line == want[i] {
			continue
		}
		fields, old := strings.Fields(line), strings.Fields(want[i])
		for n := 2; n < min(len(fields), len(old)); n++ {
			if fields[n] != old[n] {
				t.Errorf("%s %s: the states differ from those of the release somewhere in the entries %d to %d", fields[0], fields[1], (n-2)*digestEvery+1, (n-1)*digestEvery)
				break
			}
		}
	}
	if n := len(strings.Split(got.String(), "\n")); n != len(want) {
		t.Errorf("%d worlds, and %d are known from the release", n, len(want))
	}
}

const (
	oldEntries  = 200
	digestEvery = 20
)

// oldLog feeds a machine with entries of an earlier feature level. The commands that it draws must never change. So it
// uses nothing of other tests or of the product that could change them.
type oldLog struct {
	*testing.T
	m     machinetest.Machine
	fresh func() machinetest.Machine
	rand  *rand.PCG
	index uint64
	now   time.Time
	// sum is the digest of the states so far, and of the reasons of refused commands.
	sum [sha256.Size]byte
	// draw returns the commands of the next entry.
	draw func() []*statev1.Command
	// level is the feature level, 0 for the first. vary, if set, adds what the level has to each command and payload.
	level uint32
	vary  func(*oldLog, proto.Message)
}

func (l *oldLog) n(n int) int { return int(l.rand.Uint64() % uint64(n)) }

func (l *oldLog) of(words ...string) string { return words[l.n(len(words))] }

func (l *oldLog) entry(cmds ...*statev1.Command) {
	l.Helper()
	l.index++
	for _, cmd := range cmds {
		if l.vary != nil {
			l.vary(l, cmd)
		}
	}
	data, err := proto.Marshal(&statev1.Entry{FeatureLevel: max(l.level, 1), TimeUnixNano: l.now.UnixNano(), Commands: cmds})
	if err != nil {
		l.Fatal(err)
	}
	results, err := l.m.Apply(l.index, data)
	if err != nil {
		l.Fatalf("entry %d: %v", l.index, err)
	}
	digest := l.sum[:]
	if l.index%4 == 0 { // the hash of each would take longer than all the rest
		state := machinetest.Hash(l, l.m)
		digest = append(digest, state[:]...)
	}
	for _, res := range results {
		digest = fmt.Append(digest, refusal.ReasonOf(machinetest.AsErr(res)).Number(), " ")
	}
	l.sum = sha256.Sum256(digest)
}

// run applies entries, some of them to a copy that was restored, and returns digests of the states on the way.
func (l *oldLog) run() string {
	var digests strings.Builder
	for range oldEntries {
		l.now = l.now.Add([]time.Duration{0, time.Second, time.Minute, 20 * time.Minute, -time.Hour, 3 * time.Hour, 26 * time.Hour}[min(l.n(20), 6)])
		l.entry(l.draw()...)
		if l.n(10) == 0 {
			data := machinetest.Dump(l, l.m)
			l.m = l.fresh()
			if err := l.m.Restore(bytes.NewReader(data)); err != nil {
				l.Fatalf("entry %d: %v", l.index, err)
			}
		}
		if l.index%digestEvery == 0 {
			fmt.Fprintf(&digests, " %x", l.sum[:4])
		}
	}
	return digests.String()
}

// payload wraps a message in place, or as an upload of two chunks, which come first.
func (l *oldLog) payload(m proto.Message) (*statev1.Payload, []*statev1.Command) {
	if l.vary != nil {
		l.vary(l, m)
	}
	data, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		l.Fatal(err)
	}
	if len(data) < 2 || l.n(6) > 0 {
		return &statev1.Payload{Source: &statev1.Payload_Inline{Inline: data}}, nil
	}
	id := sha256.Sum256(data)
	half := len(data) / 2
	return &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: id[:]}}, []*statev1.Command{
		machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: 2, Index: 1, Data: data[half:]}),
		machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: 2, Data: data[:half]}),
	}
}

func (l *oldLog) requestID() string {
	switch l.n(5) {
	case 0:
		return ""
	case 1:
		return fmt.Sprint("plain-", l.n(40))
	}
	return machinetest.RequestID(l.now.Add(-time.Duration(l.n(3))*time.Hour), l.n(30))
}

// oldSpec is a specification with a choice, an internal step and an end.
func (l *oldLog) oldSpec(name string) *typesv1.Specification {
	def := &typesv1.Specification{Name: name, InitialState: "new", HistoryLimit: 6, Transitions: []*typesv1.Transition{
		{From: "new", Action: "pay", To: "paid"}, {From: "new", Action: "cancel", To: "cancelled"}, {From: "new", Action: "__internal__", To: "kept"},
		{From: "kept", Action: "pay", To: "paid"}, {From: "kept", Action: "hold", To: "paid"}, {From: "paid", Action: "ship", To: "shipped"},
	}}
	switch l.n(4) {
	case 0:
		def.ErrorPolicy = &typesv1.ErrorPolicy{DeviationNotEquivalent: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	case 1:
		def.ErrorPolicy = &typesv1.ErrorPolicy{DeviationStillEquivalent: typesv1.ErrorAction_ERROR_ACTION_REJECT, TransitionTimeout: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	}
	return def
}

// oldTable is the frontier table of oldSpec, as feature level 1 computed it.
func oldTable() *statev1.FrontierTable {
	return &statev1.FrontierTable{Actions: []string{"pay", "cancel", "hold", "ship"}, Places: []*statev1.FrontierPlace{
		{Actions: []uint32{0, 1, 2}, Targets: []uint32{3, 1, 2}}, {Actions: []uint32{4}, Targets: []uint32{2}}, {},
		{Actions: []uint32{1, 3}, Targets: []uint32{1, 1}},
	}}
}

func (l *oldLog) transition() *typesv1.Transition {
	if l.n(5) == 0 {
		return &typesv1.Transition{Action: "__initialisation__", To: l.of("new", "new", "paid")}
	}
	return &typesv1.Transition{From: l.of("new", "kept", "paid", "shipped"), Action: l.of("pay", "cancel", "ship", "hold", "__internal__"), To: l.of("paid", "kept", "shipped", "cancelled")}
}

func (l *oldLog) transitions(most int) (list []*typesv1.Transition) {
	for range l.n(most + 1) {
		list = append(list, l.transition())
	}
	return list
}

// TestEntriesOfLevel4 is TestEntriesOfLevel1 for the shards of feature level 4, with all that LevelLookup decides
// in another way.
func TestEntriesOfLevel4(t *testing.T) {
	long.InGate(t)
	var got strings.Builder
	for seed := range uint64(16) {
		fmt.Fprintf(&got, "shard %d%s\n", seed, newOldShard(t, seed, 4, varyForLevel4).run())
	}
	compareWithLevel(t, 4, &got)
}

func varyForLevel4(l *oldLog, m proto.Message) {
	switch m := m.(type) {
	case *statev1.SpecificationContent:
		s := m.Specification
		s.FirstModel = typesv1.FirstModel(l.n(3))
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: "kept", Action: "hold", To: "kept"}, &typesv1.Transition{From: "paid", Action: "refund", To: "paid"})
	case *statev1.Command:
		c := m.GetStep()
		if c == nil {
			return
		}
		c.EventTime = int64(l.n(3) * l.n(1000))
		if l.n(3) == 0 {
			c.ToState = l.of("", "", "nowhere")
		}
		if c.ExpectedSeq == 0 && l.n(2) == 0 {
			n := int(l.index)/8 + l.n(5)
			c.RequestId, c.After = fmt.Sprint("link-", n), []string{fmt.Sprint("link-", n-1-l.n(2))}
		}
	}
}

// oldShard draws the entries of a shard.
type oldShard struct {
	oldLog
	specs []machine.SpecKey
	ids   []machine.Key
}

func newOldShard(t *testing.T, seed uint64, level uint32, vary func(*oldLog, proto.Message)) *oldShard {
	o := &oldShard{oldLog: oldLog{T: t, m: NewShard(), fresh: func() machinetest.Machine { return NewShard() }, rand: rand.NewPCG(seed, 1), now: base, level: level, vary: vary}}
	o.draw = o.commands
	for _, id := range []string{"1", "2", "3", "4"} {
		o.ids = append(o.ids, machine.Key{Namespace: "a", ID: id})
	}
	for _, key := range []machine.SpecKey{{Namespace: "a", Name: "order", Version: 1}, {Namespace: "a", Name: "order", Version: 2}, {Namespace: "a", Name: "other", Version: 1}} {
		o.specs = append(o.specs, key)
		o.entry(o.install(key)...)
	}
	return o
}

func (o *oldShard) shard() *Shard { return o.m.(*Shard) }

func (o *oldShard) spec() machine.SpecKey { return o.specs[o.n(len(o.specs))] }

func (o *oldShard) key() machine.Key { return o.ids[o.n(len(o.ids))] }

func (o *oldShard) commands() []*statev1.Command {
	var cmds []*statev1.Command
	for range 1 + o.n(4) {
		switch kind := o.n(40); {
		case kind < 26:
			cmds = append(cmds, o.request())
		case kind < 31:
			cmds = append(cmds, o.verdicts()...)
		default:
			return append(cmds, o.work(kind)...)
		}
	}
	return cmds
}

// request returns a command of a client. Most steps are steps of the specification.
func (o *oldShard) request() *statev1.Command {
	key := o.key()
	v, live := o.shard().Instance(key)
	switch kind := o.n(20); {
	case kind == 0:
		c := &statev1.DeleteInstance{RequestId: o.requestID()}
		if live && o.n(2) == 0 {
			c.Incarnation, c.LastSeq = v.Incarnation, v.Seq-uint64(o.n(2))
		}
		return deleteCommand(key, c)
	case kind == 1:
		spec := o.spec()
		return mockCommand(key, &statev1.MockInstance{Spec: spec.Name, SpecVersion: spec.Version, State: o.of("kept", "paid"), RequestId: o.requestID()})
	case !live || kind == 2:
		spec := o.spec()
		return initCommand(key, &statev1.InitInstance{
			Spec: spec.Name, SpecVersion: spec.Version, InitialState: o.of("", "", "", "paid"), RequestId: o.requestID(), Meta: map[string]string{"k": o.of("v", "w")},
		})
	}
	c := &statev1.Step{RequestId: o.requestID()}
	if o.n(3) == 0 {
		c.ExpectedSeq = v.Seq + uint64(o.n(3))
	}
	if o.n(4) == 0 {
		t := o.transition()
		return stepCommand(key, o.of("pay", "cancel", "ship", "hold", "refund"), t.GetTo(), c)
	}
	switch v.State {
	case "new":
		if o.n(3) == 0 {
			return stepCommand(key, "__internal__", "kept", c)
		}
		return stepCommand(key, o.of("pay", "pay", "hold"), "paid", c)
	case "kept":
		return stepCommand(key, o.of("pay", "hold", "cancel"), "paid", c)
	}
	return stepCommand(key, "ship", "shipped", c)
}

// verdicts judges steps that await a verdict, some of them by the wrong versions.
func (o *oldShard) verdicts() (cmds []*statev1.Command) {
	for _, c := range o.shard().Cases(machine.StepRef{}, 3) {
		verdict := []typesv1.Verdict{ok, still, still, not, not}[o.n(5)]
		cmds = append(cmds, verdictCommand(c.Ref, &typesv1.Judgement{
			Verdict: verdict, Reason: o.of("A", "B"), Explanation: "Because.", Grade: o.of("EQUIVALENT", "COVERAGE_GAP"), WithPending: []typesv1.Verdict{0, still, not}[o.n(3)],
			SpecVersion: c.Spec.Version, ModelVersion: c.ModelVersion, PendingVersion: c.PendingVersion + uint64(o.n(8)/7),
		}))
	}
	return cmds
}

// work returns the commands that the leader of a shard proposes without a request.
func (o *oldShard) work(kind int) []*statev1.Command {
	key := o.spec()
	st, _ := o.shard().Spec(key)
	switch kind {
	case 37:
		items := o.shard().Outbox(5)
		if len(items) == 0 {
			return nil
		}
		return []*statev1.Command{ackCommand(items[o.n(len(items))].GetId())}
	case 33, 34:
		return o.extend(key, st.ModelVersion)
	case 35, 36:
		mode := []typesv1.ModelMode{learning, sealing, sealed, sealed, sealed}[o.n(5)]
		return []*statev1.Command{modeCommand(key, mode, st.ModeRevision+uint64(o.n(5)+3)/4, st.ModelVersion)}
	case 31, 32:
		var cmds []*statev1.Command
		due, _ := o.shard().Due(o.now, 3)
		for _, d := range due {
			cmds = append(cmds, d.Command())
		}
		return append(cmds, machinetest.LeadCommand(o.index))
	case 38:
		if o.n(2) == 0 {
			c := &statev1.SetRetention{Reports: uint64(o.n(4) * 50), RequestWindowNanos: int64(time.Duration(o.n(20)) * time.Hour), Tombstones: uint64(o.n(2) * 1000)}
			return []*statev1.Command{{Kind: &statev1.Command_SetRetention{SetRetention: c}}}
		}
		return []*statev1.Command{{Kind: &statev1.Command_DropSpecification{DropSpecification: &statev1.DropSpecification{Spec: key.Proto()}}}}
	}
	return o.install(machine.SpecKey{Namespace: key.Namespace, Name: key.Name, Version: key.Version + uint64(o.n(2))})
}

func (o *oldShard) install(key machine.SpecKey) []*statev1.Command {
	c := &statev1.SpecificationContent{Specification: o.oldSpec(key.Name), Model: &statev1.ModelContent{}}
	if o.n(3) > 0 {
		c.FrontierTable = oldTable()
	}
	if o.n(2) == 0 {
		c.Specification.TransitionTimeout, c.Specification.PruneTimeout = durationpb.New(time.Hour), durationpb.New(5*time.Hour)
		c.Specification.PrunableStates = &typesv1.PrunableStates{Kind: typesv1.PrunableStates_Kind(o.n(4)), States: []string{"paid"}}
	}
	if o.n(2) == 0 {
		c.Model.Version = 1
		for _, t := range c.Specification.GetTransitions()[:o.n(6)] {
			c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: t, Version: 1})
		}
		c.Model.Transitions = append(c.Model.Transitions, &statev1.VersionedTransition{Transition: &typesv1.Transition{Action: "__initialisation__", To: "new"}, Version: 1})
	}
	if o.index > 3 && o.n(2) == 0 {
		o.specs = append(o.specs, key)
	}
	p, cmds := o.payload(c)
	return append(cmds, installCommand(key, p, []typesv1.ModelMode{learning, sealed, sealed, absent}[o.n(4)], 1+uint64(o.n(2))))
}

// extend adds the learned transitions to the model, and some imported ones.
func (o *oldShard) extend(key machine.SpecKey, version uint64) []*statev1.Command {
	c := &statev1.ModelContent{FromVersion: version, Version: version + 1, Complete: o.n(3) == 0}
	for _, item := range o.shard().Outbox(20) {
		if machine.SpecKeyOf(item.GetSpec()) == key && item.GetDeviation() == nil {
			c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: item.GetTransition(), Version: version + 1})
		}
	}
	for _, t := range o.transitions(4) {
		c.Transitions = append(c.Transitions, &statev1.VersionedTransition{Transition: t, Version: version + 1})
	}
	p, cmds := o.payload(c)
	return append(cmds, extendCommand(key, p))
}

// oldCatalog draws the entries of the catalog of a cluster with two shards.
type oldCatalog struct{ oldLog }

func newOldCatalog(t *testing.T, seed uint64) *oldCatalog {
	o := &oldCatalog{oldLog{T: t, m: catalog.New(), fresh: func() machinetest.Machine { return catalog.New() }, rand: rand.NewPCG(seed, 2), now: base}}
	o.draw = o.commands
	o.entry(&statev1.Command{Kind: &statev1.Command_FormCluster{FormCluster: &statev1.FormCluster{
		ClusterId: "c", Shards: 2, Replicas: 1, FeatureLevel: 1, Nodes: []*statev1.Node{{Id: "n1", FeatureLevel: 1}},
		Placements: []*statev1.ShardPlacement{{Shard: 1, Replicas: []string{"n1"}}, {Shard: 2, Replicas: []string{"n1"}}},
		Slots:      []*statev1.SlotRange{{Last: 8191, Shard: 1}, {First: 8192, Last: 16383, Shard: 2}},
	}}})
	o.entry(o.apply("order")...)
	return o
}

func (o *oldCatalog) catalog() *catalog.Catalog { return o.m.(*catalog.Catalog) }

// key is most often the version that new instances get.
func (o *oldCatalog) key() machine.SpecKey {
	name := o.of("order", "order", "loan")
	v, found := o.catalog().Spec("default", name, 0)
	if !found || o.n(4) == 0 {
		return machine.SpecKey{Namespace: "default", Name: name, Version: uint64(1 + o.n(4))}
	}
	return v.Key
}

func (o *oldCatalog) apply(name string) []*statev1.Command {
	def := o.oldSpec(name)
	def.HistoryLimit, def.OnMissingModel = uint32(1+o.n(3)), typesv1.OnMissingModel(o.n(3))
	p, cmds := o.payload(def)
	return append(cmds, machinetest.ApplySpecCommand(name, p))
}

func (o *oldCatalog) commands() (cmds []*statev1.Command) {
	for range 1 + o.n(3) {
		cmds = append(cmds, o.command()...)
	}
	for _, cmd := range cmds {
		cmd.Principal = o.of("", "ann")
	}
	return cmds
}

func (o *oldCatalog) command() []*statev1.Command {
	key := o.key()
	m, _ := o.catalog().Model(key)
	shard := uint32(1 + o.n(2))
	var cmd *statev1.Command
	switch o.n(24) {
	case 0, 1:
		return o.apply(o.of("order", "loan"))
	case 2:
		cmd = &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: key.Name}}}
	case 3, 4, 5:
		p, cmds := o.payload(&statev1.ModelImport{Transitions: o.transitions(4), Learning: o.n(2) == 0, Replace: o.n(4) == 0})
		return append(cmds, machinetest.ImportCommand(key.Name, p))
	case 6, 7:
		mode := []typesv1.ModelMode{learning, sealing, sealing, sealed}[o.n(4)]
		cmd = machinetest.ChangeModeCommand(key, mode, time.Duration(o.n(60))*time.Minute, m.ModeRevision*uint64(o.n(2)))
	case 8, 9, 10, 11:
		cmd = machinetest.ReportCommand(shard, o.items(key))
	case 12, 13, 14:
		return []*statev1.Command{
			machinetest.ReportCommand(1, nil, &statev1.ModelAcknowledgement{Spec: key.Proto(), ModeRevision: m.ModeRevision}),
			machinetest.ReportCommand(2, nil, &statev1.ModelAcknowledgement{Spec: key.Proto(), ModeRevision: m.ModeRevision + uint64(o.n(2))}),
		}
	case 15, 16:
		return o.judge(key)
	case 17, 18, 19:
		return o.review(key, m.Version)
	case 20:
		return o.retire(key)
	case 21, 22:
		return o.place(shard)
	default:
		versions, reports := uint64(o.n(3)), uint64(o.n(4)*50)
		cmd = &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: &statev1.ChangeSettings{SpecVersions: &versions, ReportRetention: &reports}}}
	}
	return []*statev1.Command{cmd}
}

// items returns the items that a shard hands over.
func (o *oldCatalog) items(key machine.SpecKey) (items []*statev1.OutboxItem) {
	for i, t := range o.transitions(4) {
		item := &statev1.OutboxItem{Id: o.index + uint64(i), Spec: key.Proto(), Transition: t}
		if o.n(2) == 0 {
			item.Deviation = &statev1.Deviation{
				Verdict: []typesv1.Verdict{still, not}[o.n(2)], Reason: "R", Explanation: "Because.", Grade: "EXTRA_BEHAVIOUR",
				First: machine.StepRef{Key: machine.Key{Namespace: "default", ID: "k"}, Incarnation: o.index, Seq: 2}.Proto(), TimeUnixNano: o.now.UnixNano(),
			}
		}
		items = append(items, item)
	}
	return items
}

func (o *oldCatalog) judge(key machine.SpecKey) (cmds []*statev1.Command) {
	task, _ := o.catalog().JointTask(key, 1)
	for _, t := range task.Next {
		cmds = append(cmds, machinetest.JudgeCommand(key, t, &typesv1.JointJudgement{
			Verdict: []typesv1.Verdict{still, still, not}[o.n(3)], Joint: o.n(2) == 0, ModelVersion: task.ModelVersion, PendingVersion: task.PendingVersion + uint64(o.n(5)/4),
		}))
	}
	return cmds
}

func (o *oldCatalog) review(key machine.SpecKey, version uint64) []*statev1.Command {
	list := o.transitions(3)
	switch o.n(4) {
	case 0:
		return []*statev1.Command{{Kind: &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{Spec: key.Proto(), Transitions: list, Owner: "team", Reason: "r"}}}}
	case 1:
		return []*statev1.Command{{Kind: &statev1.Command_WithdrawAcceptances{WithdrawAcceptances: &statev1.WithdrawAcceptances{Spec: key.Proto()}}}}
	}
	c := &statev1.AcceptDeviations{Spec: key.Proto(), Transitions: list, Owner: "team", Reason: "r", IfVersion: version * uint64(o.n(2))}
	if o.n(2) == 0 {
		c.ExpiresAt = o.now.Add(time.Duration(o.n(300)-10) * time.Minute).UnixNano()
	}
	return []*statev1.Command{{Kind: &statev1.Command_AcceptDeviations{AcceptDeviations: c}}}
}

// retire begins to retire old versions, and makes the shards drop them.
func (o *oldCatalog) retire(key machine.SpecKey) []*statev1.Command {
	keys := append(o.catalog().Retirable(2), key)
	var cmds []*statev1.Command
	for _, k := range keys {
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_RetireSpecification{RetireSpecification: &statev1.RetireSpecification{Spec: k.Proto()}}})
	}
	for shard := range uint32(1 + o.n(2)) {
		r := &statev1.ReportShard{Shard: shard + 1}
		for _, k := range keys {
			r.Dropped = append(r.Dropped, k.Proto())
		}
		cmds = append(cmds, &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: r}})
	}
	return cmds
}

func (o *oldCatalog) place(shard uint32) []*statev1.Command {
	node := o.of("n1", "n2", "n3")
	cmd := &statev1.Command{}
	switch o.n(8) {
	case 0, 1:
		level := uint32(o.n(2)) // a release before 1 says nothing
		cmd = machinetest.RegisterCommand(&statev1.Node{Id: node, Name: node, PeerAddress: o.of("a", "b"), FeatureLevel: level})
	case 2:
		cmd.Kind = &statev1.Command_SetNodeState{SetNodeState: &statev1.SetNodeState{Node: node, State: statev1.NodeState(o.n(6))}}
	case 3:
		cmd.Kind = &statev1.Command_ForgetNode{ForgetNode: &statev1.ForgetNode{Node: node}}
	case 4:
		cmd.Kind = &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: shard, Node: node}}
	case 5:
		cmd.Kind = &statev1.Command_UnplaceReplica{UnplaceReplica: &statev1.UnplaceReplica{Shard: shard, Node: node}}
	case 6:
		paused, dead, replicas := o.n(2) == 0, int64(time.Duration(o.n(50))*time.Minute), uint32(o.n(3))
		cmd.Kind = &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: &paused, DeadAfterNanos: &dead, Replicas: &replicas}}
	default:
		cmd.Kind = &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: shard}}
	}
	return []*statev1.Command{cmd}
}
