package machinetest

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/auth"
	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Inline returns a payload that holds a message itself. The message must be small enough to need no upload.
func Inline(t testing.TB, m proto.Message) *statev1.Payload {
	t.Helper()
	p, chunks, err := machine.NewPayload(m)
	if err != nil || len(chunks) != 0 {
		t.Fatalf("a payload that should be small has %d chunks: %v", len(chunks), err)
	}
	return p
}

// RawInline wraps a message unchanged, including the fields that machine.NewPayload would leave out or refuse.
func RawInline(t testing.TB, m proto.Message) *statev1.Payload {
	return &statev1.Payload{Source: &statev1.Payload_Inline{Inline: Marshal(t, m)}}
}

// ChunkCommand returns the command that uploads one chunk of a payload.
func ChunkCommand(c *statev1.StageChunk) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_StageChunk{StageChunk: c}}
}

// LeadCommand returns the command with which a leader begins its term.
func LeadCommand(term uint64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_Lead{Lead: &statev1.Lead{Term: term}}}
}

// RegisterCommand returns the command that adds a node to the cluster, or updates the node.
func RegisterCommand(n *statev1.Node) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RegisterNode{RegisterNode: &statev1.RegisterNode{Node: n}}}
}

// RaiseCommand returns the command that raises the feature level of the cluster.
func RaiseCommand(level uint32) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RaiseFeatureLevel{RaiseFeatureLevel: &statev1.RaiseFeatureLevel{Level: level}}}
}

// SettingsCommand returns the command that changes settings of the cluster.
func SettingsCommand(c *statev1.ChangeSettings) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ChangeSettings{ChangeSettings: c}}
}

// PutToken returns the command with which the administrator ann creates a token. An id that begins with "cert:" names a certificate, and a
// zero time means that the token never expires. It panics if a grant is malformed.
func PutToken(id, name string, expires time.Time, grants ...string) *statev1.Command {
	t := &statev1.Token{Id: id, Name: name, Hash: []byte("hash of " + id)}
	if strings.HasPrefix(id, "cert:") {
		t.Hash = nil
	}
	if !expires.IsZero() {
		t.ExpiresAt = expires.UnixNano()
	}
	for _, text := range grants {
		g, err := auth.ParseGrant(text)
		if err != nil {
			panic(err)
		}
		t.Grants = append(t.Grants, g)
	}
	return &statev1.Command{Principal: "admin:ann", Address: "10.0.0.1:5", Kind: &statev1.Command_PutToken{PutToken: &statev1.PutToken{Token: t}}}
}

// RevokeToken returns the command with which the administrator ann revokes a token.
func RevokeToken(id string) *statev1.Command {
	return &statev1.Command{Principal: "admin:ann", Kind: &statev1.Command_RevokeToken{RevokeToken: &statev1.RevokeToken{Id: id}}}
}

// StateCommand returns the command that sets the state of a node.
func StateCommand(node string, state statev1.NodeState) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SetNodeState{SetNodeState: &statev1.SetNodeState{Node: node, State: state}}}
}

// ForgetCommand returns the command that makes the catalog forget a node.
func ForgetCommand(node string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ForgetNode{ForgetNode: &statev1.ForgetNode{Node: node}}}
}

// PlaceCommand returns the command that places a replica of a shard on a node.
func PlaceCommand(shard uint32, node string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_PlaceReplica{PlaceReplica: &statev1.PlaceReplica{Shard: shard, Node: node}}}
}

// UnplaceCommand returns the command that takes the replica of a shard from a node.
func UnplaceCommand(shard uint32, node string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_UnplaceReplica{UnplaceReplica: &statev1.UnplaceReplica{Shard: shard, Node: node}}}
}

// SetShardsCommand returns the command that sets how many shards the cluster should have.
func SetShardsCommand(n uint32) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SetShards{SetShards: &statev1.SetShards{Shards: n}}}
}

// BeginSplitCommand returns the command that begins a split in the catalog.
func BeginSplitCommand(s *statev1.Split) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_BeginSplit{BeginSplit: s}}
}

// SplitCommand returns the command that splits a shard.
func SplitCommand(s *statev1.Split) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_SplitShard{SplitShard: s}}
}

// FinishSplitCommand returns the command that finishes a split in the catalog.
func FinishSplitCommand(s *statev1.Split) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_FinishSplit{FinishSplit: s}}
}

// ApplySpecCommand returns the command that applies a specification in the namespace default. The payload holds a Specification.
func ApplySpecCommand(name string, p *statev1.Payload) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ApplySpecification{ApplySpecification: &statev1.ApplySpecification{Namespace: "default", Name: name, Payload: p}}}
}

// IntroduceCommand returns the command that introduces a version of a specification in the namespace default. The payload holds an
// Introduction.
func IntroduceCommand(name string, p *statev1.Payload) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_IntroduceSpecification{IntroduceSpecification: &statev1.IntroduceSpecification{Namespace: "default", Name: name, Payload: p}}}
}

// DeleteSpecCommand returns the command that deletes a specification in the namespace default.
func DeleteSpecCommand(name string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_DeleteSpecification{DeleteSpecification: &statev1.DeleteSpecification{Namespace: "default", Name: name}}}
}

// RetireCommand returns the command that begins to retire a version of a specification.
func RetireCommand(key machine.SpecKey) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RetireSpecification{RetireSpecification: &statev1.RetireSpecification{Spec: key.Proto()}}}
}

// DroppedCommand returns the report of a shard that it has dropped versions of specifications.
func DroppedCommand(shard uint32, keys ...machine.SpecKey) *statev1.Command {
	r := &statev1.ReportShard{Shard: shard}
	for _, k := range keys {
		r.Dropped = append(r.Dropped, k.Proto())
	}
	return &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: r}}
}

// ImportCommand returns the command that imports a model for a specification in the namespace default. The payload holds a ModelImport.
func ImportCommand(name string, p *statev1.Payload) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ImportModel{ImportModel: &statev1.ImportModel{Namespace: "default", Spec: name, Payload: p}}}
}

// ChangeModeCommand returns the command that changes the mode of a model in the catalog. The timeout limits a seal. Unless ifRevision is 0,
// the model must have that mode revision.
func ChangeModeCommand(key machine.SpecKey, mode typesv1.ModelMode, timeout time.Duration, ifRevision uint64) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ChangeModelMode{ChangeModelMode: &statev1.ChangeModelMode{
		Spec: key.Proto(), Mode: mode, TimeoutNanos: int64(timeout), IfModeRevision: ifRevision,
	}}}
}

// ReportCommand returns the command with which a shard hands items of its catalog queue to the catalog, and acknowledges modes.
func ReportCommand(shard uint32, items []*statev1.OutboxItem, acks ...*statev1.ModelAcknowledgement) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_ReportShard{ReportShard: &statev1.ReportShard{Shard: shard, Items: items, Acknowledgements: acks}}}
}

// JudgeCommand returns the command that records the joint judgement of a deviation in the catalog.
func JudgeCommand(key machine.SpecKey, t model.Transition, j *typesv1.JointJudgement) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_JudgeDeviation{JudgeDeviation: &statev1.JudgeDeviation{Spec: key.Proto(), Transition: machine.TransitionProto(t), Judgement: j}}}
}

// EraseCommand returns the command that erases instances in the namespace default. A shard needs the number of the erasure; the catalog
// assigns the number itself.
func EraseCommand(number uint64, ids ...string) *statev1.Command {
	e := &statev1.Erasure{Number: number, Namespace: "default"}
	for _, id := range ids {
		e.Instances = append(e.Instances, &statev1.ErasedInstance{Id: id})
	}
	return &statev1.Command{Kind: &statev1.Command_Erase{Erase: e}}
}

// EraseEndedCommand returns the command that erases the values of all ended instances of a namespace. A shard needs the number of the
// erasure; the catalog assigns the number itself.
func EraseEndedCommand(number uint64, namespace string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_Erase{Erase: &statev1.Erasure{Number: number, Namespace: namespace, Ended: true}}}
}

// RestoreRecordCommand returns the command that loads one record of a backup, unchanged.
func RestoreRecordCommand(t testing.TB, r *statev1.Record) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_RestoreRecords{RestoreRecords: &statev1.RestoreRecords{
		Payload: RawInline(t, &statev1.RestoredRecords{Records: []*statev1.Record{r}}),
	}}}
}
