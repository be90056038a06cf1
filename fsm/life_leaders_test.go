package fsm_test

import (
	"context"
	"slices"
	"time"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/internal/machinetest"
	"github.com/spexio/spex/internal/node/models"
	"github.com/spexio/spex/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// This file has the periodic work of the leaders in a life. It calls the code of the nodes wherever that needs no node.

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
	for _, c := range g.leader().Cases(fsm.StepRef{}, pick(l, 2, 20)) {
		j, err := newJudgeCache().Judge(api.ModelKey{}, 0, c.Transition, func() (model.Versions, error) { return api.Evidence(g.leader(), c) })
		l.must(err)
		cmds = append(cmds, api.RecordVerdict(l.catalog.Cluster(), c, j))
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
func (l *life) install(g *group, key fsm.SpecKey) {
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

func (l *life) changeCatalog(_ context.Context, cmd *statev1.Command) (*fsm.CatalogResult, error) {
	res := l.toCatalog(cmd)
	if res.Err != nil {
		return nil, res.Err
	}
	return res.Value.(*fsm.CatalogResult), nil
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

func (l *life) judgeTogether(m fsm.ModelStatus) {
	task, has := l.catalog.JointTask(m.Key, 8)
	if !has || m.Mode != typesv1.ModelMode_MODEL_MODE_SEALED {
		return
	}
	checker, err := api.Checker(newJudgeCache(), l.catalog, fsm.SpecView{Key: m.Key, Definition: task.Definition, Model: m})
	l.must(err)
	for _, cmd := range api.JudgeDeviations(m.Key, task, task.Judge(func() bool { return false }, checker)) {
		l.accepted(l.toCatalog(cmd))
	}
}

// endSeal finishes a seal that all shards have acknowledged, and gives up one that has taken too long.
func (l *life) endSeal(m fsm.ModelStatus) {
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
