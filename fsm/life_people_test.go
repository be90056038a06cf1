package fsm_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has what owners and admins do in a life.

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
	p, _, err := fsm.NewPayload(content)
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
		trial, err := l.catalog.Try(w.namespace, introduction)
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
		_, cmd, _, err := g.leader().PlanMigration(newest.Key, l.catalog.FirstVersion(newest.Key), "")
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
		machinetest.RegisterCommand(&statev1.Node{Id: node, FeatureLevel: fsm.FeatureLevel}),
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
		ReportRetention:    proto.Uint64(pick[uint64](l, fsm.MinReportRetention, 2*fsm.MinReportRetention)),
		RequestWindowNanos: proto.Int64(int64(pick(l, fsm.MinRequestWindow, fsm.MinRequestWindow, time.Hour))),
		Tombstones:         proto.Uint64(fsm.MinTombstones),
		SpecVersions:       proto.Uint64(pick[uint64](l, 1, 1, 2)),
	})))
}

func (l *life) upgrade() {
	for _, n := range l.catalog.Nodes() {
		l.toCatalog(machinetest.RegisterCommand(&statev1.Node{Id: n.GetId(), FeatureLevel: fsm.FeatureLevel}))
	}
	l.toCatalog(machinetest.RaiseCommand(fsm.FeatureLevel))
}

// grow asks for one more shard. The leaders split.
func (l *life) grow() {
	l.accepted(l.toCatalog(machinetest.SetShardsCommand(min(l.catalog.Layout().Wanted+1, 4))))
}
