package fsm_test

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/fsm/judge"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	"github.com/spexio/spex/internal/sys/panics"
	"github.com/spexio/spex/internal/testkit/bare"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/verdict/sieve"
	"github.com/spexio/spex/internal/verdict/timeline"
	"github.com/spexio/spex/internal/wire/protocol"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/ring"
)

// This part has the replicas of a life, their logs, and what happens to their disks.

// machines are the replicas of one cluster. A restore replaces them all.
type machines struct {
	// catalog never restarts. Its twin is replaced by snapshots.
	catalog, twin *catalog.Catalog
	// shards has the shard with the id 1 first.
	shards []*group
	// entries counts those of all logs.
	entries int
}

// A group is a shard. One replica keeps all in memory and never restarts, and the others have stores with tiny pieces.
type group struct {
	id     uint32
	memory *fsm.Shard
	stored []*fsm.StoredCopy
	// leads is the place of the leader among the replicas, and watched the last report that the books have.
	leads   int
	watched uint64
}

func (g *group) replicas() []*fsm.Shard {
	list := []*fsm.Shard{g.memory}
	for _, c := range g.stored {
		list = append(list, c.Shard)
	}
	return list
}

func (g *group) leader() *fsm.Shard { return g.replicas()[g.leads] }

func (l *life) someShard() *group { return pick(l, l.shards...) }

func (l *life) level() uint32 { return l.catalog.Cluster().FeatureLevel }

// owner returns the shard of an identifier, also before the catalog has published a split.
func (l *life) owner(key machine.Key) *group {
	g := l.shards[l.catalog.ShardOf(int(ring.SlotOf(key.Namespace, key.ID)))-1]
	if err := g.memory.CheckOwned(key); err != nil {
		return l.shards[err.MovedTo-1]
	}
	return g
}

// form makes an empty cluster.
func (l *life) form(level uint32) {
	l.machines = machines{catalog: catalog.New(), twin: catalog.New()}
	shards := pick(l, 1, 1, 2)
	cmd, err := bare.Form(fmt.Sprint("c", l.dice.Uint32()), shards, level)
	l.must(err)
	l.accepted(l.toCatalog(cmd))
	for id := uint32(1); int(id) <= shards; id++ {
		g := &group{id: id, memory: fsm.NewShardWithoutPieces(), leads: l.dice.IntN(3)}
		for _, cacheBytes := range []int64{0, pick[int64](l, 4000, 1<<20)} {
			c, err := fsm.NewStoredCopy(id, cacheBytes)
			l.must(err)
			g.stored = append(g.stored, c)
		}
		g.stored[1].KeepAllClasses()
		l.shards = append(l.shards, g)
		l.accepted(l.toCatalog(&statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: id}}}))
	}
}

func (l *life) accepted(res machine.Result) any {
	if res.Err != nil {
		l.failf("refused: %v", res.Err)
	}
	return res.Value
}

type replica interface {
	Apply(index uint64, data []byte) ([]machine.Result, error)
	Applied() uint64
}

// commit applies one entry to replicas, which must give the same responses.
func (l *life) commit(shard uint32, cmds []*statev1.Command, first replica, others ...replica) []machine.Result {
	l.entries++
	entry := &statev1.Entry{FeatureLevel: l.level(), TimeUnixNano: l.now.UnixNano(), Commands: cmds}
	data, err := proto.Marshal(entry)
	l.must(err)
	index := first.Applied() + 1
	for _, cmd := range cmds {
		l.trace("shard %d, entry %d: %.700v", shard, index, cmd)
	}
	results, err := first.Apply(index, data)
	l.must(err)
	want := l.responses(results)
	l.trace("    %s", want)
	for _, r := range others {
		again, err := r.Apply(index, data)
		l.must(err)
		if got := l.responses(again); got != want {
			l.failf("replicas of shard %d respond to entry %d differently:\n   got %s\n  want %s", shard, index, got, want)
		}
	}
	for i, kind := range kindsIn(entry) {
		if err := results[i].Err; err != nil && cmds[i].GetRefuseStep() == nil {
			kind = strings.TrimPrefix(err.Reason.String(), "REASON_")
		}
		l.seen[kind]++
	}
	return results
}

func (l *life) toCatalog(cmd *statev1.Command) machine.Result {
	return l.commit(0, []*statev1.Command{cmd}, l.catalog, l.twin)[0]
}

func (l *life) toShard(g *group, cmds ...*statev1.Command) []machine.Result {
	results := l.commit(g.id, cmds, g.memory, g.stored[0], g.stored[1])
	l.enter(g, cmds, results)
	return results
}

func (l *life) bytesOf(snapshot machine.Snapshot) *bytes.Buffer {
	defer snapshot.Release()
	var b bytes.Buffer
	_, err := snapshot.WriteTo(&b)
	l.must(err)
	return &b
}

func (l *life) disturbDisk() {
	g, which, event := l.someShard(), l.dice.IntN(2), l.dice.IntN(fsm.Disturbances)
	l.trace("shard %d, replica %d: disturbance %d", g.id, which+1, event)
	l.must(g.stored[which].Disturb(event))
}

func (l *life) installSnapshot() {
	if l.oneIn(3) {
		l.must(l.twin.Restore(l.bytesOf(l.twin.Snapshot())))
		return
	}
	g := l.someShard()
	l.must(pick(l, g.stored...).Restore(l.bytesOf(g.leader().Snapshot())))
}

func (l *life) failOver() {
	g := l.someShard()
	g.leads = l.dice.IntN(len(g.replicas()))
	l.accepted(l.toShard(g, machinetest.LeadCommand(g.leader().LedTerm()+1))[0])
}

// recoverShard is the recovery of a shard that has lost no entry.
func (l *life) recoverShard() {
	g := l.someShard()
	cmd := &statev1.Command{Kind: &statev1.Command_Recover{Recover: &statev1.Recover{Id: l.now.UnixNano()}}}
	for more := l.level() >= feature.Recovery; more; more = g.memory.CheckLoaded() != nil {
		l.accepted(l.toShard(g, cmd)[0])
	}
}

// divide logs a split, and makes the replicas of the child.
func (l *life) divide(parent *group, split *statev1.Split) {
	split = proto.CloneOf(split)
	split.Voters = []string{bare.Node}
	l.accepted(l.toShard(parent, machinetest.SplitCommand(split))[0])
	before := l.holdings(namespaces...)
	child := &group{id: split.GetChild(), memory: fsm.NewShardWithoutPieces(), leads: parent.leads}
	l.must(child.memory.Restore(l.bytesOf(parent.memory.Snapshot())))
	l.must(child.memory.Divide(child.id))
	l.must(parent.memory.Divide(parent.id))
	for _, c := range parent.stored {
		half, err := c.SplitOff()
		l.must(err)
		child.stored = append(child.stored, half)
	}
	l.shards = append(l.shards, child)
	if diff := differences(l.holdings(namespaces...), before); diff != "" {
		l.failf("a split has changed%s", diff)
	}
}

// restore goes on with a new cluster, from a backup. The disks are disturbed while it loads.
func (l *life) restore() {
	for l.catalog.Splitting() != nil { // a backup waits for a split
		l.followSplit(l.shards[l.catalog.Splitting().GetParent()-1])
	}
	l.finishErasures()
	l.now = l.now.Add(timeline.UsualDelay + time.Second) // a restore doubts the findings that have not settled
	resetsTime, compared := l.level() >= feature.ResetTime && l.oneIn(4), namespaces
	// A restore judges the steps that wait for a seal. After a reset, nothing tells whether a finding came before a deletion.
	if resetsTime || slices.ContainsFunc(l.shards, func(g *group) bool { return g.memory.Stats().Awaiting > 0 }) {
		compared = []string{audited.namespace}
	}
	before, dir := l.holdings(compared...), backup.Dir(l.t.TempDir())
	ended := l.list(l.deviations(0), audited.namespace).GetMarkedBlindSpots()
	manifest, err := backup.CreateWith(l.t.Context(), l.forBackups(), dir, backup.CreateOptions{Now: func() time.Time { return l.now }, Progress: func(int) {}})
	l.must(err)
	l.wait()
	opts := backup.RestoreOptions{Tokens: true, Progress: func(int) {}}
	if resetsTime {
		l.now = l.now.Add(-time.Hour)
		opts.ResetTime, opts.Force = true, true
	}
	l.form(pick(l, l.level(), feature.Newest))
	_, err = backup.Restore(l.t.Context(), l.forBackups(), dir, manifest.Name, opts)
	l.must(err)
	after := l.holdings(compared...)
	if resetsTime { // nothing tells any more whether pruning can be the cause, so such a line may end with its instances
		for _, b := range l.list(l.deviations(0), audited.namespace).GetMarkedBlindSpots() {
			if name := triage.RuleUnchecked + " " + b.GetId(); before[name] != "" {
				after[name] = fmt.Sprint(b.GetCount())
			}
		}
		for _, b := range ended { // a line that a day without a case has ended is back if that day is no longer over
			name := b.GetKind() + " " + b.GetId()
			if after[name] != "" && before[name] == "" && l.now.Sub(b.GetLastTime().AsTime()) <= 24*time.Hour {
				before[name] = fmt.Sprint(b.GetCount())
			}
		}
	}
	if diff := differences(after, before); diff != "" {
		l.failf("a restore has changed%s", diff)
	}
}

func (l *life) forBackups() *bare.Cluster {
	disturbances := l.dice.Perm(fsm.Disturbances) // the shards load in any order, so they throw no dice
	propose := func(shard uint32, cmd *statev1.Command) machine.Result {
		if shard == 0 {
			return l.toCatalog(cmd)
		}
		g := l.shards[shard-1]
		l.must(g.stored[0].Disturb(disturbances[g.memory.Applied()%fsm.Disturbances]))
		return l.toShard(g, cmd)[0]
	}
	return &bare.Cluster{
		Catalog: l.catalog, Shards: len(l.shards), Now: l.now,
		Leader: func(shard uint32) *fsm.Shard { return l.shards[shard-1].leader() },
		Propose: func(shard uint32, cmd *statev1.Command) machine.Result {
			res := machine.Result{Err: refusal.Errorf(typesv1.Reason_REASON_INVALID_ARGUMENT, "the life has failed")}
			l.notePanic(panics.Catch(func() { res = propose(shard, cmd) })) // this may be another goroutine
			return res
		},
	}
}

// mentioned reports whether the state of any shard or of the catalog has a text.
func (l *life) mentioned(text string) bool {
	has := func(s machine.Snapshot) bool { return bytes.Contains(l.bytesOf(s).Bytes(), []byte(text)) }
	return has(l.catalog.Snapshot()) || slices.ContainsFunc(l.shards, func(g *group) bool { return has(g.memory.Snapshot()) })
}

// This part has what programs and sources send in a life.

// senders is what they remember.
type senders struct {
	sent []request
	// delayed has the requests that are still on their way.
	delayed []request
	// position is how far the sources have read, and again when they last began to read again.
	position uint64
	again    int64
	stopped  bool
}

type request struct {
	key machine.Key
	cmd *statev1.Command
}

// keysOf returns the identifiers of a namespace. They are few, so that much happens to each.
func keysOf(namespace string) (keys []machine.Key) {
	for _, letter := range "abcdef" {
		keys = append(keys, machine.Key{Namespace: namespace, ID: fmt.Sprintf("id-%c-%s", letter, namespace)})
	}
	return keys
}

func (l *life) someKey(w workflow) machine.Key { return pick(l, keysOf(w.namespace)...) }

// send puts the requests for one shard into one entry.
func (l *life) send(batch ...request) {
	l.senders.sent = append(l.senders.sent, batch...)
	for _, g := range l.shards {
		var cmds []*statev1.Command
		for _, r := range batch {
			if l.owner(r.key) == g {
				cmds = append(cmds, r.cmd)
			}
		}
		if len(cmds) > 0 {
			l.toShard(g, cmds...)
		}
	}
}

// sendRequests sends what a program does to one instance. Some requests are delayed, and later steps may name them as their causes.
func (l *life) sendRequests() {
	w := l.someWorkflow()
	key := l.someKey(w)
	var batch []request
	if _, exists := l.owner(key).memory.Instance(key); exists == l.oneIn(12) {
		batch = append(batch, request{key, l.beginning(w, key)})
	}
	var causes []string
	for range 1 + l.dice.IntN(3) {
		step := l.drawStep(key)
		step.After = pick(l, causes, causes, nil)
		r := request{key, l.stepCommand(step)}
		if l.oneIn(7) {
			l.senders.delayed, causes = append(l.senders.delayed, r), []string{step.RequestId}
		} else {
			batch = append(batch, r)
		}
	}
	switch l.dice.IntN(30) {
	case 0, 1:
		batch = append(batch, l.deletion(key))
	case 2:
		version, refused := l.versionFor(w, key)
		mock := &spexv1.MockInstanceRequest{Namespace: key.Namespace, Id: key.ID, Spec: w.name, State: "locked", RequestId: l.requestID()}
		batch = append(batch, request{key, api.MockCommand(mock, version, refused)})
	case 3:
		refusal := &statev1.RefuseStep{Step: l.stepCommand(l.drawStep(key)).GetStep(), Reason: typesv1.Reason_REASON_INVALID_ARGUMENT}
		if l.level() >= feature.MissingSteps && l.oneIn(2) {
			refusal.Missing = missingstep.Dropped
			l.senders.delayed = append(l.senders.delayed, request{key, &statev1.Command{Kind: &statev1.Command_Step{Step: refusal.Step}}})
		}
		batch = append(batch, request{key, &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: refusal}}})
	}
	if l.oneIn(4) {
		batch, l.senders.delayed = append(batch, l.senders.delayed...), nil
	}
	l.send(batch...)
}

// jumble has a program and sources tell of the same few seconds of an instance, in any order.
func (l *life) jumble() {
	w := l.someWorkflow()
	key := l.someKey(w)
	var batch []request
	if l.oneIn(3) {
		l.send(l.deletion(key))
		batch = append(batch, request{key, l.beginning(w, key)})
	}
	for range 2 + l.dice.IntN(6) {
		r := l.drawStep(key)
		if !l.oneIn(3) {
			l.senders.position++
			source := pick(l, "jumble/0", "jumble/1", "jumble/2", "jumble-versions")
			r.Spec, r.Adopt = w.name, true
			r.Position = &typesv1.Position{Source: source, Major: l.senders.position, Global: source != "jumble-versions"}
			r.FromState = pick(l, "", "open", "locked")
			if r.ToState != "" && l.oneIn(2) {
				r.Action = ""
			}
		}
		r.EventTime = timestamppb.New(l.now)
		if r.Position.GetGlobal() && l.level() >= feature.Order && l.oneIn(2) {
			r.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Database: 1, CommitTime: l.now.Truncate(time.Second).UnixNano()}
		}
		batch = append(batch, request{key, l.stepCommand(r)})
	}
	l.dice.Shuffle(len(batch), func(i, j int) { batch[i], batch[j] = batch[j], batch[i] })
	arrived := len(batch) - l.dice.IntN(2)
	l.send(batch[:arrived]...)
	l.senders.delayed = append(l.senders.delayed, batch[arrived:]...)
}

// sendRows has two outboxes tell of an instance. At times, one of them loses its last minutes.
func (l *life) sendRows() {
	if l.level() < feature.LostCommits {
		return
	}
	w := l.someWorkflow()
	key, round := l.someKey(w), uint64(l.now.UnixMilli())
	var r *spexv1.TransitionRequest
	for range 1 + l.dice.IntN(5) {
		r = l.drawStep(key)
		r.Spec, r.Adopt, r.EventTime = w.name, l.oneIn(2), timestamppb.New(l.now)
		outbox := pick[uint32](l, 7, 8)
		r.Reading = &typesv1.Reading{Mapping: 1, Outbox: outbox, Database: pick(l, outbox, 0), Round: round, OtherSources: typesv1.OtherSources(l.dice.IntN(3))}
		l.send(request{key, l.stepCommand(r)})
	}
	if l.oneIn(2) {
		return
	}
	since := l.now.Add(-5 * time.Minute)
	loss := &typesv1.CommitLoss{Source: "outbox.till", Outbox: 7, KeptRound: uint64(since.UnixMilli()), LastRound: round, Time: l.now.UnixNano()}
	if l.oneIn(3) {
		loss.Unread = &typesv1.UnreadRows{From: since.UnixNano(), Until: loss.Time, Actions: []string{spec.Initialisation, pick(l, "", "put", "lock")}}
	}
	g := l.owner(key)
	search := g.memory.SearchLoss(key.Namespace, nil, loss)
	if kept := search.Keep(key.ID, r.RequestId); kept != nil {
		l.toShard(g, kept)
	}
	page, _ := search.Page("")
	if cmds := append(search.Held(), page...); len(cmds) > 0 {
		l.toShard(g, cmds...)
	}
}

// cutLine tells all shards of a missing step of the last minutes whose instance is unknown.
func (l *life) cutLine() {
	if l.level() < feature.StrayLosses {
		return
	}
	w := l.someWorkflow()
	loss := &statev1.StrayLoss{
		Id: l.dice.Uint64(), Reason: missingstep.Skipped, From: l.now.Add(-5 * time.Minute).UnixNano(), Until: l.now.UnixNano(), Steps: 1,
	}
	losses := &statev1.StrayLosses{Namespace: l.someKey(w).Namespace, Spec: w.name, List: []*statev1.StrayLoss{loss}}
	for _, g := range l.shards {
		l.toShard(g, &statev1.Command{Kind: &statev1.Command_RecordStrayLosses{RecordStrayLosses: losses}})
		if cmds := g.memory.ExcusesFor(losses); len(cmds) > 0 {
			l.toShard(g, cmds...)
		}
	}
}

func (l *life) retry() {
	if sent := l.senders.sent; len(sent) > 0 {
		l.send(pick(l, sent[max(len(sent)-pick(l, 5, 50, 500), 0):]...))
	}
}

// burst overflows one of the limits that no setting lowers.
func (l *life) burst() {
	w := l.someWorkflow()
	key := l.someKey(w)
	batch := []request{{key, l.beginning(w, key)}}
	steps := func(n int, causes ...string) {
		for range n {
			step := l.drawStep(key)
			step.After = causes
			// With previous values, no step can pass an untimed one, and each such step costs a walk through the history.
			if !l.oneIn(20) || n > settings.MaxRemembered {
				step.EventTime = timestamppb.New(l.now)
			}
			batch = append(batch, request{key, l.stepCommand(step)})
		}
	}
	switch l.dice.IntN(12) {
	case 0:
		for i := range settings.MinTombstones + 50 {
			batch = append(batch, l.deletion(machine.Key{Namespace: w.namespace, ID: fmt.Sprint("gone-", i)}))
		}
	case 1:
		steps(settings.MaxRemembered + 10)
	case 2, 3, 4:
		steps(fsm.MaxHeldOfOne+5, "never sent")
	default:
		steps(judge.MaxReplayed + 10)
	}
	for part := range slices.Chunk(batch, 20) {
		l.send(part...)
	}
}

func (l *life) requestID() string {
	if l.oneIn(5) {
		return fmt.Sprint("plain-", l.dice.Uint32())
	}
	return machinetest.RequestID(l.senderTime(), l.dice.Int())
}

// senderTime returns the time of a clock that is sometimes wrong.
func (l *life) senderTime() time.Time {
	l.now = l.now.Add(pick(l, 0, time.Millisecond, 300*time.Millisecond))
	if l.oneIn(6) {
		return l.now.Add(pick(l, -time.Hour, -3*time.Minute, -4*time.Second, -500*time.Millisecond, 500*time.Millisecond, time.Hour))
	}
	return l.now
}

func (l *life) eventTime() *timestamppb.Timestamp {
	if l.oneIn(8) {
		return nil
	}
	return timestamppb.New(l.senderTime())
}

// versionFor chooses and installs the version of a new instance, as the leader of its shard does.
func (l *life) versionFor(w workflow, key machine.Key) (version uint64, refused string) {
	version, refused = l.catalog.VersionForNew(w.namespace, w.name, 0)
	if refused == "" {
		l.install(l.owner(key), machine.SpecKey{Namespace: w.namespace, Name: w.name, Version: version})
	}
	return version, refused
}

func (l *life) beginning(w workflow, key machine.Key) *statev1.Command {
	version, refused := l.versionFor(w, key)
	return api.InitCommand(&spexv1.InitInstanceRequest{
		Namespace: key.Namespace, Id: key.ID, Spec: w.name, RequestId: l.requestID(), EventTime: l.eventTime(), EventClock: l.oneIn(10),
		InitialState: pick(l, "", "", "", "", "locked"), Meta: map[string]string{"region": pick(l, "north", "south")},
	}, version, refused)
}

func (l *life) deletion(key machine.Key) request {
	return request{key, api.DeleteCommand(&spexv1.DeleteInstanceRequest{Namespace: key.Namespace, Id: key.ID, RequestId: l.requestID()})}
}

func (l *life) drawStep(key machine.Key) *spexv1.TransitionRequest {
	words := strings.Fields(example(l, fsm.DrawTillStep))
	if l.oneIn(6) {
		words[0] = pick(l, "put", "lock", "count", "end>ended", "end>ended", "rob>"+pick(l, "empty", "broken", "gone"))
	}
	r := &spexv1.TransitionRequest{Namespace: key.Namespace, Id: key.ID, RequestId: l.requestID(), EventTime: l.eventTime()}
	r.Action, r.ToState, _ = strings.Cut(words[0], ">")
	if len(words) == 3 {
		r.Data = map[string]string{"n": words[1], "k": words[2]}
	}
	if l.oneIn(2) {
		r.Sender = &typesv1.Sender{Service: pick(l, "front", "back"), Release: pick(l, "1", "2")}
	}
	switch l.dice.IntN(30) {
	case 0:
		r.DoubtMillis = 5000
	case 1:
		r.QuietUntil = timestamppb.New(l.now)
	}
	return r
}

// stepCommand returns the command of a step, which a node must be able to accept.
func (l *life) stepCommand(r *spexv1.TransitionRequest) *statev1.Command {
	l.must(api.CheckTransition(r, nil))
	l.must(api.CheckStep(r))
	cmd := api.StepCommand(r, nil)
	if o := cmd.GetStep().GetObservation(); protocol.MayBegin(r) {
		o.SpecVersion, o.Refused = l.versionFor(workflow{r.Namespace, r.Spec}, machine.Key{Namespace: r.Namespace, ID: r.Id})
	}
	return cmd
}

// sendRecords sends what a source has read of one instance.
func (l *life) sendRecords() {
	w := l.someWorkflow()
	key, source := l.someKey(w), pick(l, "database", "database", "log/0", "log/1", "versions")
	var batch []request
	for range 1 + l.dice.IntN(3) {
		r := l.drawRecord(w, key, source)
		cmd := l.stepCommand(r)
		cmd.GetStep().GetObservation().SourceBehind = r.Reading != nil && l.level() >= feature.AwaitSources && l.oneIn(5)
		batch = append(batch, request{key, cmd})
	}
	if l.oneIn(8) {
		l.senders.delayed = append(l.senders.delayed, batch...)
		return
	}
	l.send(batch...)
}

func (l *life) drawRecord(w workflow, key machine.Key, source string) *spexv1.TransitionRequest {
	l.senders.position++
	r := l.drawStep(key)
	r.Spec, r.Position = w.name, &typesv1.Position{Source: source, Major: l.senders.position, Global: source != "versions"}
	state := pick(l, "open", "open", "locked", "ended")
	switch l.dice.IntN(16) {
	case 0, 1:
		r.Begins = true
	case 2:
		r.Snapshot, r.ToState, r.Past = true, state, pick(l, nil, l.drawPast())
	case 3:
		r.Resync, r.ToState, r.Past = true, state, pick(l, nil, l.drawPast())
	case 4:
		r.Forget = true
	case 5:
		r.SkipUnknown, r.Action, r.ToState, r.Past = true, "", "", l.drawPast()
	case 6:
		r.SkipUnknown, r.Links = true, []string{"linked"}
	case 7:
		r.After = []string{spec.Initialisation}
	case 8, 9:
		r.Adopt, r.Once = true, &typesv1.Once{Key: pick[uint64](l, 1, 2, 3), Fresh: l.oneIn(2), Ends: l.oneIn(4), Inserted: l.oneIn(4)}
	case 10, 11:
		r.Adopt, r.Action, r.FromState, r.ToState = true, "", pick(l, "", "open", "locked"), state
	default:
		r.Adopt = true
	}
	if source == "versions" {
		return r
	}
	r.Reading = &typesv1.Reading{First: true, Last: true, Mapping: 1, Again: l.senders.again}
	switch {
	case source != "database":
		r.Reading.SkewMillis, r.Reading.AllowedSkewMillis = 1, 2000
		if source == "log/1" && r.Adopt && r.Once == nil && l.level() >= feature.EarliestBegins {
			r.Adopt, r.Begins, r.Reading.WholeHistory = false, true, true
		}
	case l.level() >= feature.Proof:
		r.Reading.Database, r.Reading.CommitTime = 1, l.now.UnixNano()
		r.Reading.RowTime = pick(l, 0, l.now.Add(-4*time.Minute).UnixNano())
		r.Reading.Existed, r.Reading.EarlierState = l.oneIn(3), r.FromState
	}
	return r
}

func (l *life) drawPast() *typesv1.Past {
	past := &typesv1.Past{Actions: []string{"put", "take"}, More: l.oneIn(6)}
	for once := range l.dice.Uint64N(3) {
		data := map[string]string{"n": pick(l, "1", "2"), "k": "a"}
		past.Steps = append(past.Steps, &typesv1.PastStep{Action: pick(l, past.Actions...), Data: data, EventTime: l.eventTime(), Once: once})
	}
	return past
}

// reportSource tells how far a source has read and what it has skipped, or lets it read again.
func (l *life) reportSource() {
	w := l.someWorkflow()
	mark := []*statev1.Watermark{{Namespace: w.namespace, Spec: w.name, Source: "log", Until: l.now.UnixNano(), CatchingUp: l.oneIn(5)}}
	switch l.dice.IntN(8) {
	case 0, 1:
		l.setWatermarks(&statev1.SetWatermarks{Set: mark})
	case 2, 3, 4:
		l.setWatermarks(&statev1.SetWatermarks{Remove: mark})
	case 5:
		memo := &statev1.SourceMemo{Namespace: w.namespace, Source: "log", Key: "k", Specs: []string{w.name}, Revision: l.senders.position, Content: []byte("m")}
		l.toCatalog(&statev1.Command{Kind: &statev1.Command_SetMemo{SetMemo: memo}})
	case 6:
		skipped := &statev1.CountedRecords{
			Namespace: w.namespace, Spec: w.name, Reporter: ledger.Source("log"), Outcome: int32(ledger.BadRecord),
			Run: &statev1.RunCount{Run: l.dice.Uint64(), Input: l.dice.Uint64(), Count: 1}, Instance: l.someKey(w).ID,
		}
		l.toShard(l.shards[0], &statev1.Command{Kind: &statev1.Command_CountRecords{CountRecords: &statev1.CountRecords{Counts: []*statev1.CountedRecords{skipped}}}})
	case 7:
		l.senders.position, l.senders.again = 0, l.now.UnixNano()
	}
}

func (l *life) setWatermarks(change *statev1.SetWatermarks) {
	l.accepted(l.toCatalog(&statev1.Command{Kind: &statev1.Command_SetWatermarks{SetWatermarks: change}}))
}

// This part has what owners and admins do in a life.

// A workflow is a specification in all its versions.
type workflow struct{ namespace, name string }

// The books are kept for audited, so nobody deletes it or accepts its deviations. The others share their identifiers, may have
// learned models, and suffer anything: machinetest.DrawCatalogCommand knows the name order.
var (
	audited   = workflow{"shop", "till"}
	workflows = []workflow{audited, {"default", "till"}, {"default", "order"}}
)

func (l *life) someWorkflow() workflow { return workflows[pick(l, 0, 0, 0, 1, 1, 2)] }

// example draws from a generator of the property tests.
func example[T any](l *life, draw func(*rapid.T) T) T {
	return rapid.Custom(draw).Example(l.dice.Int())
}

func (l *life) drawSpecification(w workflow) *typesv1.Specification {
	text := fsm.Till + pick(l, "", fsm.TillEnded, fsm.TillEnded) + pick(l, "", "  - {action: count, in: [open, locked]}\n")
	draw := fsm.DrawTill
	if l.level() >= feature.Previous && l.oneIn(2) {
		draw = fsm.DrawRecallingTill
	}
	text += example(l, draw)
	text += pick(l, "", "history_limit: 2\n", "history_limit: 12\n")
	text += pick(l, "", "prune_timeout: 1m\n", "prune_timeout: 10m\nprunable_states: all\n")
	text += pick(l, "", "cause_timeout: 10s\n")
	if l.level() >= feature.Order {
		text += pick(l, "", "", "", "clock_tolerance: 5s\n", "clock_tolerance: any\n")
	}
	if w != audited && l.oneIn(2) {
		text = strings.Replace(text, fsm.ByName, "", 1)
	}
	text = strings.Replace(text, "till", w.name, 1)
	l.trace("%s", text)
	s, err := compile.Parse(w.name, []byte(text))
	l.must(err)
	def, err := compile.Specification(s.Proto())
	l.must(err)
	return def
}

// upload returns a payload for the catalog. It stages some as if they were large.
func (l *life) upload(content proto.Message) *statev1.Payload {
	p, _, err := machine.NewPayload(content)
	l.must(err)
	if !l.oneIn(4) || len(p.GetInline()) == 0 {
		return p
	}
	id := sha256.Sum256(p.GetInline())
	l.accepted(l.toCatalog(machinetest.ChunkCommand(&statev1.StageChunk{UploadId: id[:], Count: 1, Data: p.GetInline()})))
	return &statev1.Payload{Source: &statev1.Payload_UploadId{UploadId: id[:]}}
}

// introduce applies a new version, or an earlier one again.
func (l *life) introduce(w workflow) {
	def := l.drawSpecification(w)
	if earlier := l.catalog.Versions(w.namespace, w.name); len(earlier) > 0 && l.oneIn(5) {
		def = pick(l, earlier...).Definition
	}
	before, _ := l.catalog.Spec(w.namespace, w.name, 0)
	introduction := api.Introduction(l.catalog, before, w.namespace, def)
	if w == audited && l.oneIn(3) {
		l.dryRun(w, introduction)
	}
	cmd := machinetest.IntroduceCommand(w.name, l.upload(introduction))
	cmd.GetIntroduceSpecification().Namespace = w.namespace
	l.toCatalog(cmd)
}

// dryRun tries a version on the histories of a shard, in memory and from a store.
func (l *life) dryRun(w workflow, introduction *statev1.Introduction) {
	try := func(s *fsm.Shard) map[string]string {
		trial, err := fsm.NewDryRun(l.catalog, w.namespace, introduction)
		l.must(err)
		trial.Stop = func() bool { return false }
		found := map[string]string{}
		for after, more := "", true; more; more = after != "" {
			after, err = trial.Run(s, after, 10, l.now, func(tried fsm.Tried) bool {
				found[tried.ID] = fmt.Sprint(tried.Steps, tried.Undecided, len(tried.Differences), tried.Stranded, tried.Expired)
				return true
			})
			l.must(err)
		}
		return found
	}
	g := l.someShard()
	if diff := differences(try(pick(l, g.stored...).Shard), try(g.memory)); diff != "" {
		l.failf("a dry run depends on the replica in%s", diff)
	}
}

func (l *life) deploy() {
	w := l.someWorkflow()
	if w != audited && l.oneIn(8) {
		l.toCatalog(machinetest.DeleteSpecCommand(w.name))
		return
	}
	l.introduce(w)
	if l.oneIn(2) {
		l.migrate(w)
	}
}

// migrate moves the instances of most shards to the newest version.
func (l *life) migrate(w workflow) {
	newest, exists := l.catalog.Spec(w.namespace, w.name, 0)
	if !exists {
		return
	}
	l.toCatalog(&statev1.Command{Kind: &statev1.Command_BeginMigration{BeginMigration: newest.Key.Proto()}})
	for _, g := range l.shards {
		l.install(g, newest.Key)
		_, cmd, _, err := g.leader().PlanMigration(newest.Key, l.catalog.FirstVersion(newest.Key), "", &sieve.Migration{})
		l.must(g.leader().Err())
		if err != nil || cmd == nil || l.oneIn(8) {
			continue
		}
		l.overtake()
		moves, _ := l.toShard(g, cmd)[0].Value.([]fsm.Move)
		for _, m := range moves {
			if m.Stays == "" {
				l.seen[moved]++
			}
		}
	}
}

// review changes the mode or the content of a model.
func (l *life) review() {
	w := pick(l, workflows[1:]...)
	versions := l.catalog.Versions(w.namespace, w.name)
	if len(versions) == 0 {
		return
	}
	key := pick(l, versions[0], pick(l, versions...)).Key
	list := []*typesv1.Transition{{From: "open", Action: pick(l, "put", "unlock"), To: "open"}}
	if found := l.someShard().leader().Deviations(w.namespace, w.name); len(found) > 0 {
		t := pick(l, found...).Transition
		list[0] = &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	}
	cmd := &statev1.Command{}
	switch l.dice.IntN(8) {
	case 0, 1, 2:
		cmd = machinetest.ChangeModeCommand(key, typesv1.ModelMode_MODEL_MODE_SEALING, 10*time.Minute, 0)
		cmd.GetChangeModelMode().Held = true
	case 3:
		cmd = machinetest.ChangeModeCommand(key, typesv1.ModelMode_MODEL_MODE_LEARNING, 0, 0)
	case 4, 5:
		ends := pick(l, 0, l.now.Add(5*time.Minute).UnixNano())
		cmd.Kind = &statev1.Command_AcceptDeviations{AcceptDeviations: &statev1.AcceptDeviations{Spec: key.Proto(), Transitions: list, Owner: "o", Reason: "r", ExpiresAt: ends}}
	case 6:
		cmd.Kind = &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{Spec: key.Proto(), Transitions: list, Owner: "o", Reason: "r"}}
	case 7:
		content := &statev1.ModelImport{Transitions: list, Replace: l.oneIn(3)}
		cmd.Kind = &statev1.Command_ImportModel{ImportModel: &statev1.ImportModel{Namespace: w.namespace, Spec: w.name, Payload: l.upload(content)}}
	}
	l.toCatalog(cmd)
}

// triage marks a line of the list, after a look at its diagnosis.
func (l *life) triage() {
	namespace, service := l.someWorkflow().namespace, l.deviations(l.dice.IntN(3))
	lines := l.list(service, namespace).GetList()
	if len(lines) == 0 {
		return
	}
	req := &spexv1.MarkDeviationsRequest{Namespace: namespace, Ids: []string{pick(l, lines...).GetId()}, State: pick(l, "known", "fixed", "open"), Owner: "o", Note: "n"}
	_, err := service.Diagnose(l.t.Context(), &spexv1.DiagnoseRequest{Namespace: namespace, Id: req.Ids[0]})
	l.must(err)
	if req.State == "fixed" && l.level() >= feature.Senders {
		req.Release = pick(l, "", "2")
	}
	_, err = service.Mark(l.t.Context(), req)
	l.must(err)
}

// erase erases an instance. If the shards follow at once, nothing may name the instance afterwards.
func (l *life) erase() {
	key := l.someKey(l.someWorkflow())
	erasure := &statev1.Erasure{Namespace: key.Namespace, Instances: []*statev1.ErasedInstance{{Id: key.ID}}, Ended: l.oneIn(4)}
	res := l.toCatalog(&statev1.Command{Kind: &statev1.Command_Erase{Erase: erasure}})
	if res.Err != nil || l.catalog.Splitting() != nil || l.oneIn(2) {
		return
	}
	l.finishErasures()
	if l.mentioned(key.ID) {
		l.failf("%s is erased, and still named", key.ID)
	}
}

// administer sends any command to the catalog, which may refuse it. Only the shards report for themselves.
func (l *life) administer() {
	for range 3 {
		cmd := example(l, func(rt *rapid.T) *statev1.Command { return machinetest.DrawCatalogCommand(l.t, rt) })
		if apply := cmd.GetApplySpecification(); apply != nil {
			apply.Namespace = "legacy" // nodes send it only at feature level 1, so it never follows an introduction
		}
		if cmd.GetReportShard() == nil && cmd.GetChangeSettings() == nil {
			l.toCatalog(cmd)
		}
	}
	note := &statev1.Note{Name: "task", Value: fmt.Append(nil, l.dice.IntN(3)), Erasure: l.catalog.Erased().Number}
	l.toCatalog(&statev1.Command{Kind: &statev1.Command_KeepNote{KeepNote: note}})
}

// replaceNode lets a node join, take a replica, and leave for good.
func (l *life) replaceNode() {
	node := fmt.Sprint("n", l.dice.Uint32())
	for _, cmd := range []*statev1.Command{
		machinetest.RegisterCommand(&statev1.Node{Id: node, FeatureLevel: feature.Newest}),
		{Kind: &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: proto.Bool(l.oneIn(2))}}},
		machinetest.PlaceCommand(1, node),
		machinetest.StateCommand(node, statev1.NodeState_NODE_STATE_DECOMMISSIONING),
		machinetest.UnplaceCommand(1, node),
		machinetest.ForgetCommand(node),
	} {
		l.toCatalog(cmd)
	}
}

func (l *life) changeSettings() {
	l.accepted(l.toCatalog(machinetest.SettingsCommand(&statev1.ChangeSettings{
		ReportRetention:    proto.Uint64(pick[uint64](l, settings.MinReportRetention, 2*settings.MinReportRetention)),
		RequestWindowNanos: proto.Int64(int64(pick(l, settings.MinRequestWindow, settings.MinRequestWindow, time.Hour))),
		Tombstones:         proto.Uint64(settings.MinTombstones),
		SpecVersions:       proto.Uint64(pick[uint64](l, 1, 1, 2)),
	})))
}

func (l *life) upgrade() {
	for _, n := range l.catalog.Nodes() {
		l.toCatalog(machinetest.RegisterCommand(&statev1.Node{Id: n.GetId(), FeatureLevel: feature.Newest}))
	}
	l.toCatalog(machinetest.RaiseCommand(feature.Newest))
}

// grow asks for one more shard. The leaders split.
func (l *life) grow() {
	l.accepted(l.toCatalog(machinetest.SetShardsCommand(min(l.catalog.Layout().Wanted+1, 4))))
}

// This part has the periodic work of the leaders in a life. It calls the code of the nodes wherever that needs no node.

func (l *life) wait() {
	pause := pick(l, 100*time.Millisecond, time.Second, 3*time.Second, 20*time.Second, time.Minute, 3*time.Minute)
	if l.oneIn(10) {
		pause = pick(l, -time.Second, 10*time.Minute, time.Hour, 25*time.Hour, 40*24*time.Hour)
	}
	l.now = l.now.Add(pause)
}

// overtake sometimes lets a request come between the moment at which a leader reads its state, and the entry that follows from that.
func (l *life) overtake() {
	if !l.senders.stopped && l.oneIn(6) {
		l.sendRequests()
	}
}

func (l *life) fireTimers(g *group) {
	leader := g.leader()
	due, _ := leader.DueBehind(api.EntryTime(leader, l.now), pick(l, 2, 20), l.catalog.Horizon())
	l.must(leader.Err())
	var cmds []*statev1.Command
	for _, d := range due {
		cmds = append(cmds, d.Command())
	}
	if len(cmds) > 0 {
		l.overtake()
		l.toShard(g, cmds...)
	}
}

func newJudgeCache() *model.Cache[api.ModelKey, int] {
	return model.NewCache[api.ModelKey, int](model.CacheLimits{})
}

func (l *life) judge(g *group) {
	var cmds []*statev1.Command
	for _, c := range g.leader().Cases(machine.StepRef{}, pick(l, 2, 20)) {
		j, err := newJudgeCache().Judge(api.ModelKey{}, 0, c.Transition, func() (model.Versions, error) { return api.Evidence(g.leader(), c) })
		l.must(err)
		cmds = append(cmds, api.RecordVerdict(c, j))
	}
	if len(cmds) > 0 {
		l.overtake()
		l.toShard(g, cmds...)
	}
}

func (l *life) follower(g *group) *models.Follower {
	propose := func(_ context.Context, cmds []*statev1.Command) error {
		for _, res := range l.toShard(g, cmds...) {
			l.accepted(res)
		}
		return nil
	}
	report := func(_ context.Context, r *statev1.ReportShard) error {
		before := len(l.catalog.Models())
		l.accepted(l.toCatalog(&statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: r}}))
		l.seen[versionGone] += before - len(l.catalog.Models())
		return nil
	}
	return &models.Follower{
		ID: g.id, Machine: g.leader(), Catalog: l.catalog, Propose: propose, Upload: propose, Report: report,
		Now: func() time.Time { return api.EntryTime(g.leader(), l.now) },
	}
}

// install gives a shard a version that a request needs.
func (l *life) install(g *group, key machine.SpecKey) {
	view, known := l.catalog.Spec(key.Namespace, key.Name, key.Version)
	if status, _ := g.leader().Spec(key); known && !status.Installed && !status.Dropped {
		l.must(l.follower(g).Install(l.t.Context(), view))
	}
}

// followCatalog is one round in which the leader of a shard brings the shard and the catalog in step.
func (l *life) followCatalog(g *group) {
	l.followSplit(g)
	l.followErasures(g)
	f, ctx := l.follower(g), l.t.Context()
	_, err := f.SendOutbox(ctx)
	l.must(err)
	all := l.catalog.Models()
	l.must(f.FollowCatalog(ctx, all))
	l.must(f.Acknowledge(ctx, all))
	l.must(f.DropRetired(ctx, all))
}

// followSplit takes the split of a shard one step further.
func (l *life) followSplit(g *group) {
	switch split := l.catalog.Splitting(); {
	case split.GetParent() != g.id:
	case int(split.GetChild()) > len(l.shards):
		l.divide(g, split)
	default:
		l.accepted(l.toCatalog(machinetest.FinishSplitCommand(l.shards[split.GetChild()-1].leader().Origin())))
	}
}

func (l *life) followErasures(g *group) {
	_, pending := l.catalog.Erasures()
	for _, p := range pending {
		if p.GetErasure().GetNumber() > g.leader().Erased().Number {
			l.accepted(l.toShard(g, &statev1.Command{Kind: &statev1.Command_Erase{Erase: p.GetErasure()}})[0])
		}
		if slices.Contains(p.GetWaitingShards(), g.id) {
			l.must(l.follower(g).Report(l.t.Context(), &statev1.ReportShard{Shard: g.id, Erasure: g.leader().Erased().Number}))
		}
	}
}

func (l *life) finishErasures() {
	for _, g := range l.shards {
		l.followErasures(g)
	}
}

func (l *life) changeCatalog(_ context.Context, cmd *statev1.Command) (*catalog.Result, error) {
	res := l.toCatalog(cmd)
	if res.Err != nil {
		return nil, res.Err
	}
	return res.Value.(*catalog.Result), nil
}

// leadCatalog is one round of the work of the catalog's leader.
func (l *life) leadCatalog() {
	_, err := models.RetireOldVersions(l.t.Context(), l.catalog, l.changeCatalog)
	l.must(err)
	for _, m := range l.catalog.Models() {
		l.judgeTogether(m)
		if cmd := api.Withdraw(m, l.now); cmd != nil {
			l.accepted(l.toCatalog(cmd))
		}
		if m.Mode == typesv1.ModelMode_MODEL_MODE_SEALING {
			l.endSeal(m)
		}
	}
	layout := l.catalog.Layout()
	if next := fsm.NextSplits(layout.Slots, layout.Wanted); layout.Splitting == nil && len(next) > 0 {
		l.accepted(l.toCatalog(machinetest.BeginSplitCommand(next[0])))
	}
}

func (l *life) judgeTogether(m catalog.ModelStatus) {
	task, has := l.catalog.JointTask(m.Key, 8)
	if !has || m.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		return
	}
	checker, err := api.Checker(newJudgeCache(), l.catalog, catalog.SpecView{Key: m.Key, Definition: task.Definition, Model: m})
	l.must(err)
	for _, cmd := range api.JudgeDeviations(m.Key, task, task.Judge(func() bool { return false }, checker)) {
		l.accepted(l.toCatalog(cmd))
	}
}

// endSeal finishes a seal that all shards have acknowledged, and gives up one that has taken too long.
func (l *life) endSeal(m catalog.ModelStatus) {
	switch {
	case len(m.Acknowledged) == len(l.catalog.Placements()):
		finish := &statev1.FinishSeal{Spec: m.Key.Proto(), IfModeRevision: m.ModeRevision, Payload: l.upload(&statev1.ModelImport{})}
		l.accepted(l.toCatalog(&statev1.Command{Kind: &statev1.Command_FinishSeal{FinishSeal: finish}}))
	case l.now.After(m.SealDeadline):
		l.accepted(l.toCatalog(machinetest.ChangeModeCommand(m.Key, typesv1.ModelMode_MODEL_MODE_LEARNING, 0, m.ModeRevision)))
	}
}

// rest lets days pass without requests, and the leaders work until nothing is left to do.
func (l *life) rest() {
	l.senders.stopped = true
	for range 300 {
		before := l.entries
		l.now = l.now.Add(72 * time.Hour)
		l.leadCatalog()
		for _, g := range l.shards {
			l.fireTimers(g)
			l.judge(g)
			l.followCatalog(g)
		}
		if l.entries == before {
			return
		}
	}
	l.failf("the leaders do not come to rest")
}
