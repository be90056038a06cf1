package machinetest

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// DrawCatalogCommand draws a command for a catalog, about the specifications order and loan, a few nodes and a few tokens. The catalog
// refuses many of these commands.
func DrawCatalogCommand(t *testing.T, rt *rapid.T) *statev1.Command {
	name := rapid.SampledFrom([]string{"order", "loan"}).Draw(rt, "name")
	key := machine.SpecKey{Namespace: "default", Name: name, Version: uint64(rapid.IntRange(1, 3).Draw(rt, "version"))}
	tr := model.Transition{From: "s", Action: "a", To: rapid.SampledFrom([]string{"p", "q", "r"}).Draw(rt, "to")}
	shard := uint32(rapid.IntRange(0, 3).Draw(rt, "shard"))
	switch rapid.IntRange(0, 28).Draw(rt, "kind") {
	case 27, 28:
		return drawCallerCommand(rt)
	case 23, 24:
		def := Order()
		def.Name, def.HistoryLimit, def.FirstModel = name, uint32(rapid.IntRange(1, 2).Draw(rt, "limit")), typesv1.FirstModel(rapid.IntRange(0, 2).Draw(rt, "first model"))
		return IntroduceCommand(name, Inline(t, &statev1.Introduction{Specification: def, FromVersion: key.Version, TakenOver: []*typesv1.Transition{machine.TransitionProto(tr)}}))
	case 25:
		c := ChangeModeCommand(key, sealing, time.Minute, 0)
		c.GetChangeModelMode().Held = true
		return c
	case 26:
		list := []*typesv1.Transition{machine.TransitionProto(tr)}
		end := &statev1.ModelImport{LeftOut: list}
		if rapid.Bool().Draw(rt, "accepted") {
			end = &statev1.ModelImport{Forbidden: list, Owner: "o", Reason: "r"}
		}
		return &statev1.Command{Kind: &statev1.Command_FinishSeal{FinishSeal: &statev1.FinishSeal{Spec: key.Proto(), IfModeRevision: uint64(rapid.IntRange(1, 4).Draw(rt, "revision")), Payload: Inline(t, end)}}}
	case 19:
		versions := uint64(rapid.IntRange(0, 2).Draw(rt, "versions"))
		return SettingsCommand(&statev1.ChangeSettings{SpecVersions: &versions})
	case 20, 21:
		return RetireCommand(key)
	case 22:
		return DroppedCommand(shard, key)
	case 16, 17, 18:
		return drawPlacement(rt, rapid.SampledFrom([]string{"n1", "order", "loan"}).Draw(rt, "node"), shard)
	case 13, 14, 15:
		return JudgeCommand(key, tr, &typesv1.JointJudgement{
			Verdict:      rapid.SampledFrom([]typesv1.Verdict{still, still, not, ok}).Draw(rt, "joint verdict"),
			Joint:        rapid.Bool().Draw(rt, "joint"),
			ModelVersion: uint64(rapid.IntRange(0, 2).Draw(rt, "model")), PendingVersion: uint64(rapid.IntRange(0, 2).Draw(rt, "pending")),
		})
	case 0:
		def := Order()
		def.Name, def.HistoryLimit = name, uint32(rapid.IntRange(1, 2).Draw(rt, "limit"))
		def.OnMissingModel = typesv1.OnMissingModel(rapid.IntRange(0, 2).Draw(rt, "missing"))
		return ApplySpecCommand(name, Inline(t, def))
	case 1:
		return &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: name}}}
	case 2:
		return ImportCommand(name, Inline(t, &statev1.ModelImport{
			Learning: rapid.Bool().Draw(rt, "learning"), Replace: rapid.IntRange(0, 2).Draw(rt, "replace") == 0, Transitions: []*typesv1.Transition{machine.TransitionProto(tr)},
		}))
	case 3, 4:
		mode := rapid.SampledFrom([]typesv1.ModelMode{learning, sealing, sealing, sealed}).Draw(rt, "mode")
		return ChangeModeCommand(key, mode, time.Minute, uint64(rapid.IntRange(0, 2).Draw(rt, "if")))
	case 5:
		item := &statev1.OutboxItem{Id: 1, Spec: key.Proto(), Transition: machine.TransitionProto(tr)}
		if rapid.Bool().Draw(rt, "deviates") {
			item.Deviation = &statev1.Deviation{Verdict: not, Reason: "R", First: machine.StepRef{Key: Key1, Incarnation: 1, Seq: 2}.Proto(), TimeUnixNano: 5}
		}
		return ReportCommand(shard, []*statev1.OutboxItem{item})
	case 6:
		return ReportCommand(shard, nil, &statev1.ModelAcknowledgement{Spec: key.Proto(), ModeRevision: uint64(rapid.IntRange(1, 6).Draw(rt, "revision"))})
	case 8, 9, 10, 11:
		return drawReview(rt, key, tr)
	case 7:
		return RegisterCommand(&statev1.Node{Id: name, PeerAddress: tr.To})
	}
	return &statev1.Command{Kind: &statev1.Command_MarkShardFormed{MarkShardFormed: &statev1.MarkShardFormed{Shard: shard}}}
}

// drawCallerCommand draws a command about tokens.
func drawCallerCommand(rt *rapid.T) *statev1.Command {
	id := rapid.SampledFrom([]string{"a", "b", "cert:c"}).Draw(rt, "id")
	if rapid.IntRange(0, 2).Draw(rt, "revoke") == 0 {
		return RevokeToken(id)
	}
	return PutToken(id, "x", Base.Add(time.Duration(rapid.IntRange(0, 2).Draw(rt, "expires"))*time.Hour), rapid.SampledFrom([]string{"admin", "reader:*", "writer:shop/order"}).Draw(rt, "grant"))
}

// drawReview draws a review of a transition, or a withdrawal.
func drawReview(rt *rapid.T, key machine.SpecKey, tr model.Transition) *statev1.Command {
	list := []*typesv1.Transition{machine.TransitionProto(tr)}
	owner := rapid.SampledFrom([]string{"", "team-a", "team-b", "team-b"}).Draw(rt, "owner")
	cmd := &statev1.Command{Principal: owner}
	switch rapid.IntRange(0, 3).Draw(rt, "review") {
	case 0, 1:
		c := &statev1.AcceptDeviations{Spec: key.Proto(), Transitions: list, Owner: owner, Reason: "r", IfVersion: uint64(rapid.IntRange(0, 4).Draw(rt, "if version") / 3)}
		if rapid.Bool().Draw(rt, "ends") {
			c.ExpiresAt = Base.Add(time.Duration(rapid.IntRange(-5, 60).Draw(rt, "end")) * time.Minute).UnixNano()
		}
		cmd.Kind = &statev1.Command_AcceptDeviations{AcceptDeviations: c}
	case 2:
		cmd.Kind = &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{Spec: key.Proto(), Transitions: list, Owner: owner, Reason: "r"}}
	default:
		cmd.Kind = &statev1.Command_WithdrawAcceptances{WithdrawAcceptances: &statev1.WithdrawAcceptances{Spec: key.Proto()}}
	}
	return cmd
}

// drawPlacement draws a command of placement.
func drawPlacement(rt *rapid.T, node string, shard uint32) *statev1.Command {
	switch rapid.IntRange(0, 4).Draw(rt, "placement") {
	case 0:
		return StateCommand(node, statev1.NodeState(rapid.IntRange(0, 5).Draw(rt, "state")))
	case 1:
		return ForgetCommand(node)
	case 2:
		return PlaceCommand(shard, node)
	case 3:
		return UnplaceCommand(shard, node)
	}
	paused, dead, replicas := rapid.Bool().Draw(rt, "paused"), rapid.Int64Range(-1, 1<<40).Draw(rt, "dead"), rapid.Uint32Range(0, 3).Draw(rt, "replicas")
	return &statev1.Command{Kind: &statev1.Command_SetPlacement{SetPlacement: &statev1.SetPlacement{Paused: &paused, DeadAfterNanos: &dead, Replicas: &replicas}}}
}
