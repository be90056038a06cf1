package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/wire/protocol"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// This file has what programs and sources send in a life.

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
	key fsm.Key
	cmd *statev1.Command
}

// keysOf returns the identifiers of a namespace. They are few, so that much happens to each.
func keysOf(namespace string) (keys []fsm.Key) {
	for _, letter := range "abcdef" {
		keys = append(keys, fsm.Key{Namespace: namespace, ID: fmt.Sprintf("id-%c-%s", letter, namespace)})
	}
	return keys
}

func (l *life) someKey(w workflow) fsm.Key { return pick(l, keysOf(w.namespace)...) }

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
			if !l.oneIn(20) || n > fsm.MaxRemembered {
				step.EventTime = timestamppb.New(l.now)
			}
			batch = append(batch, request{key, l.stepCommand(step)})
		}
	}
	switch l.dice.IntN(12) {
	case 0:
		for i := range fsm.MinTombstones + 50 {
			batch = append(batch, l.deletion(fsm.Key{Namespace: w.namespace, ID: fmt.Sprint("gone-", i)}))
		}
	case 1:
		steps(fsm.MaxRemembered + 10)
	case 2, 3, 4:
		steps(fsm.MaxHeldOfOne+5, "never sent")
	default:
		steps(fsm.MaxReplayed + 10)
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
func (l *life) versionFor(w workflow, key fsm.Key) (version uint64, refused string) {
	version, refused = l.catalog.VersionForNew(w.namespace, w.name, 0)
	if refused == "" {
		l.install(l.owner(key), fsm.SpecKey{Namespace: w.namespace, Name: w.name, Version: version})
	}
	return version, refused
}

func (l *life) beginning(w workflow, key fsm.Key) *statev1.Command {
	version, refused := l.versionFor(w, key)
	return api.InitCommand(&spexv1.InitInstanceRequest{
		Namespace: key.Namespace, Id: key.ID, Spec: w.name, RequestId: l.requestID(), EventTime: l.eventTime(), EventClock: l.oneIn(10),
		InitialState: pick(l, "", "", "", "", "locked"), Meta: map[string]string{"region": pick(l, "north", "south")},
	}, version, refused)
}

func (l *life) deletion(key fsm.Key) request {
	return request{key, api.DeleteCommand(&spexv1.DeleteInstanceRequest{Namespace: key.Namespace, Id: key.ID, RequestId: l.requestID()})}
}

func (l *life) drawStep(key fsm.Key) *spexv1.TransitionRequest {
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
	l.must(api.CheckStep(l.catalog.Cluster(), r))
	cmd := api.StepCommand(r, nil)
	if o := cmd.GetStep().GetObservation(); protocol.MayBegin(r) {
		o.SpecVersion, o.Refused = l.versionFor(workflow{r.Namespace, r.Spec}, fsm.Key{Namespace: r.Namespace, ID: r.Id})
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

func (l *life) drawRecord(w workflow, key fsm.Key, source string) *spexv1.TransitionRequest {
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
