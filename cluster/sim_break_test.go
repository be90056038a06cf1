package cluster

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/cluster/internal/plan"
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/long"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	"github.com/spexio/spex/shard"
)

// simBreak is a promise that the simulated cluster breaks on purpose, to show that the
// checks notice it.
type simBreak string

const (
	unbroken simBreak = ""
	// ackBeforeCommit acknowledges an entry that only the leader has applied, and loses it.
	ackBeforeCommit simBreak = "ack before commit"
	// readsUnconfirmed answers reads without asking the voters for a newer leader.
	readsUnconfirmed simBreak = "reads unconfirmed"
	// tailLost forgets the last entries at each start.
	tailLost simBreak = "tail lost"
	// dedupeOff gives each attempt of a request another request id.
	dedupeOff simBreak = "dedupe off"
	// verdictWrong records the opposite verdict.
	verdictWrong simBreak = "verdict wrong"
	// outboxDropped acknowledges what a shard has learned, and does not add it to the model.
	outboxDropped simBreak = "outbox dropped"
	// replicasDiffer has one node apply entries with another time.
	replicasDiffer simBreak = "replicas differ"
	// clockTrusted stamps entries with the node's clock, however wrong it is.
	clockTrusted simBreak = "clock trusted"
	// timersAsleep never proposes a timeout.
	timersAsleep simBreak = "timers asleep"
	// deletesUnasked has nodes delete replicas without asking the shard's leader.
	deletesUnasked simBreak = "deletes unasked"
	// plansUnsettled reports configurations to placement as settled that may never be
	// committed.
	plansUnsettled simBreak = "plans on an unsettled configuration"
	// dropsAnyVoter removes voters that placement wants to keep for now.
	dropsAnyVoter simBreak = "drops any voter"
	// forwardsAstray forwards a request to a shard other than that of the instance.
	forwardsAstray simBreak = "forwards astray"
	// forwardsGoOn has a node that does not lead a shard forward the request again.
	forwardsGoOn simBreak = "forwards go on"
)

// acknowledgeEarly applies an entry to a copy of the leader's state, and drops the entry.
func (w *world) acknowledgeEarly(r *logReplica, e logEntry) ([]machine.Result, bool) {
	if r.log.id == 0 || r.applied != len(r.log.entries) || len(r.disk.tail) > 0 {
		return nil, false
	}
	view := r.cfg.Machine.Snapshot()
	defer view.Release()
	var b bytes.Buffer
	twin := fsm.NewShard()
	if _, err := view.WriteTo(&b); err != nil || twin.Restore(&b) != nil {
		return nil, false
	}
	results, err := twin.Apply(uint64(len(r.log.entries)+1), e.data)
	if err != nil {
		return nil, false
	}
	r.log.resign(r)
	return results, true
}

// mistaken changes what a leader proposes.
func (w *world) mistaken(r *logReplica, cmds []*statev1.Command, now time.Time) ([]*statev1.Command, time.Time) {
	switch w.breaks {
	case clockTrusted:
		return cmds, r.proc.node.cfg.Now()
	case verdictWrong, dedupeOff, outboxDropped:
	default:
		return cmds, now
	}
	list := make([]*statev1.Command, len(cmds))
	for i, c := range cmds {
		list[i] = proto.CloneOf(c)
		switch j := list[i].GetRecordVerdict().GetJudgement(); {
		case w.breaks == dedupeOff:
			w.forgetRequest(list[i])
		case w.breaks == outboxDropped && c.GetReportShard() != nil:
			list[i].GetReportShard().Items = nil
		case w.breaks != verdictWrong || j == nil:
		case j.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT:
			j.Verdict = typesv1.Verdict_VERDICT_DEVIATION_STILL_EQUIVALENT
		default:
			j.Verdict = typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT
		}
	}
	return list, now
}

// forgetRequest gives a step another request id for the shard. It keeps the id that the
// client knows in the principal, which the shard does not use.
func (w *world) forgetRequest(c *statev1.Command) {
	if s := c.GetStep(); s != nil && s.GetRequestId() != "" {
		c.Principal = s.GetRequestId()
		w.clients.number++
		s.RequestId = w.clients.requestID()
	}
}

// misapplied changes what one replica applies.
func (w *world) misapplied(r *logReplica, data []byte) []byte {
	if w.breaks != replicasDiffer || r.proc.id != w.order[0] {
		return data
	}
	entry := &statev1.Entry{}
	if err := proto.Unmarshal(data, entry); err != nil {
		w.fail("decode an entry: %v", err)
	}
	entry.TimeUnixNano++
	data, err := proto.Marshal(entry)
	if err != nil {
		w.fail("encode an entry: %v", err)
	}
	return data
}

// astray changes which shard a request is forwarded to.
func (w *world) astray(req *peerv1.ForwardRequest) *peerv1.ForwardRequest {
	if w.breaks == forwardsAstray {
		req = proto.CloneOf(req)
		req.Target.Group = req.GetTarget().GetGroup()%w.shards + 1
	}
	return req
}

// forwarded has a node answer a request that another node has forwarded to it.
func (w *world) forwarded(ctx context.Context, n *Node, req *peerv1.ForwardRequest) (*peerv1.ForwardResponse, error) {
	resp, err := n.Forward(ctx, req)
	if e := api.ErrorOf(err); w.breaks == forwardsGoOn && e != nil && api.RetryElsewhere(e) {
		return n.router.OnShard(ctx, req.GetTarget().GetGroup(), req)
	}
	return resp, err
}

// losing has a node delete a replica that the catalog places elsewhere.
func (w *world) losing(ctx context.Context, n *Node, id uint32) {
	if w.breaks != deletesUnasked {
		_ = n.replicas.deleteMoved(ctx, id)
		return
	}
	call, cancel := context.WithTimeout(ctx, n.cfg.RouteBudget)
	defer cancel()
	if n.catalog.refresh(call) == nil && !n.replicas.placedHere(id) {
		_ = n.replicas.deleteReplica(ctx, id, 0)
	}
}

// placing runs a round of placement.
func (w *world) placing(ctx context.Context, p *worldProc, term uint64) {
	p.node.placer.Round(ctx, term)
	p.node.placer.Wait()
	if w.breaks != dropsAnyVoter || p.dead {
		return
	}
	p.looked = w.disturbed
	state := p.node.placer.State(ctx)
	_, waiting := plan.Next(state)
	for _, wait := range waiting {
		if strings.Contains(wait.Why, " for now (") {
			_ = p.node.placer.MakeChange(ctx, plan.Change{Kind: plan.Remove, Group: wait.Group, Node: wait.Node}, state)
		}
	}
}

// TestSimulationSeesBreaks breaks one promise after the other. The check for that promise
// must fail within 300 schedules.
func TestSimulationSeesBreaks(t *testing.T) {
	long.InGate(t)
	for _, c := range []struct {
		breaks simBreak
		seen   string // the failure contains one of these, separated by |
	}{
		{ackBeforeCommit, "(I1)"},
		{readsUnconfirmed, "(I4)"},
		{tailLost, "acknowledged writes can be lost"},
		{dedupeOff, "(I2)"},
		{verdictWrong, "(I6, I7)"},
		{outboxDropped, "(I6)"},
		{replicasDiffer, "(I8)"},
		{clockTrusted, "(I5)|(I10)|the deadline of"}, // the timers wait while the time in a log is ahead
		{timersAsleep, "the deadline of"},
		{plansUnsettled, "is let go, and votes still"},
		{dropsAnyVoter, "nobody can commit"},
		{forwardsAstray, "belongs to shard"},
		{forwardsGoOn, "has forwarded to it (I9)"},
	} {
		t.Run(string(c.breaks), func(t *testing.T) {
			if c.breaks == readsUnconfirmed || c.breaks == clockTrusted {
				long.OnlyOnce(t) // few schedules show these
			}
			others := map[string]int{}
			for seed := uint64(1); seed <= 300; seed++ {
				w := simulate(t, seed, *simSteps, false, c.breaks)
				if slices.ContainsFunc(strings.Split(c.seen, "|"), func(s string) bool { return strings.Contains(w.broken, s) }) {
					t.Logf("seen after %d schedules: %s; before that %v", seed, w.broken, others)
					return
				}
				if w.broken != "" {
					others[w.broken[max(0, len(w.broken)-20):]]++
				}
			}
			t.Errorf("300 schedules did not show it as %s; they showed %v", c.seen, others)
		})
	}
}

// TestNobodyDeletesUnasked: a call that makes a node a member of a shard arrives late. The
// catalog placed the shard on the node when the call was sent, and no longer does when it
// arrives. A leader of the catalog that does not know of the change may even give the node a
// vote. The node must keep its replica, since the shard's leader counts on it. If the node
// does not ask that leader, the check must notice the deletion. Random schedules reach this
// case too rarely.
func TestNobodyDeletesUnasked(t *testing.T) {
	for _, c := range []struct {
		breaks simBreak
		votes  bool
		seen   string
	}{
		{unbroken, false, ""}, {unbroken, true, ""},
		{deletesUnasked, false, "counts it as a member"}, {deletesUnasked, true, "is deleted, and votes still"},
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(1, 4, 1)
			defer func() {
				for _, id := range w.order {
					w.crash(w.nodes[id])
				}
			}()
			w.quiet, w.breaks = true, c.breaks
			w.form()
			w.settle()
			l, catalog := w.log(1), w.log(0)
			node := w.others(l.voters...)[0]
			voters := slices.Clone(l.voters)
			tell := func(cmd *statev1.Command) {
				if _, err := catalog.leader.Propose(t.Context(), cmd); err != nil {
					t.Fatal(err)
				}
				for _, r := range catalog.reachable(catalog.leader, catalog.members()) {
					if r != catalog.leader {
						catalog.send(catalog.leader, r, len(catalog.entries))
						r.applyTo(len(catalog.entries))
					}
				}
			}
			tell(&statev1.Command{Kind: &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: 1, Node: node}}})
			w.nodeRound(w.nodes[node].proc, 0)
			tell(&statev1.Command{Kind: &statev1.Command_UnplaceReplica{UnplaceReplica: &statev1.UnplaceReplica{Shard: 1, Node: node}}})
			change := shard.MemberChange{Kind: shard.AddNonvoterChange, Node: node, Voters: voters}
			if err := l.leader.Change(t.Context(), change); err != nil {
				t.Fatal(err)
			}
			if change = (shard.MemberChange{Kind: shard.PromoteChange, Node: node, Voters: voters, Nonvoters: []string{node}}); c.votes {
				if err := l.leader.Change(t.Context(), change); err != nil {
					t.Fatal(err)
				}
			}
			w.nodeRound(w.nodes[node].proc, 1)
			switch kept := l.disks[node] != nil; {
			case kept != (c.seen == ""):
				t.Errorf("%q: the replica is kept: %v", c.breaks, kept)
			case c.seen == "" && w.broken != "" || !strings.Contains(w.broken, c.seen):
				t.Errorf("%q was seen as %q, not as %q", c.breaks, w.broken, c.seen)
			}
		})
	}
}
