package api

import (
	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/internal/verdict/provenance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// InitCommand returns the command for an InitInstance request. version is the version of the
// specification that the instance follows. refused states why the catalog allows no new instance;
// it is empty if the catalog allows one. The shard gets the command in both cases: only the shard
// knows whether it has applied the request before.
func InitCommand(r *spexv1.InitInstanceRequest, version uint64, refused string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_InitInstance{InitInstance: &statev1.InitInstance{
		Key: &statev1.Key{Namespace: r.GetNamespace(), Id: r.GetId()}, Spec: r.GetSpec(), SpecVersion: version, Refused: refused,
		InitialState: r.GetInitialState(), Meta: r.GetMeta(), RequestId: r.GetRequestId(), EventTime: UnixNanos(r.GetEventTime()), EventClock: r.GetEventClock(),
		DoubtMillis: r.GetDoubtMillis(), Stamp: string(provenance.Of(r.GetSender(), r.GetTraceId(), nil)),
	}}}
}

// MockCommand returns the command for a MockInstance request. Its parameters mean the same as those
// of InitCommand.
func MockCommand(r *spexv1.MockInstanceRequest, version uint64, refused string) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_MockInstance{MockInstance: &statev1.MockInstance{
		Key: &statev1.Key{Namespace: r.GetNamespace(), Id: r.GetId()}, Spec: r.GetSpec(), SpecVersion: version, Refused: refused,
		State: r.GetState(), Meta: r.GetMeta(), RequestId: r.GetRequestId(),
	}}}
}

// DeleteCommand returns the command for a DeleteInstance request.
func DeleteCommand(r *spexv1.DeleteInstanceRequest) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{
		Key: &statev1.Key{Namespace: r.GetNamespace(), Id: r.GetId()}, RequestId: r.GetRequestId(), Incarnation: r.GetIncarnation(),
	}}}
}

// Deleted returns the answer to a DeleteInstance request.
func Deleted(r *fsm.DeleteResult) *spexv1.DeleteInstanceResponse {
	return &spexv1.DeleteInstanceResponse{Deleted: r.Deleted, Incarnation: r.Incarnation, Index: r.Index, Duplicate: r.Duplicate}
}

// DeleteUnmoved returns the command that deletes an instance only if it has taken no step since v
// was read. A client may therefore repeat a DeleteMatching request.
func DeleteUnmoved(v *fsm.InstanceView) *statev1.Command {
	return &statev1.Command{Kind: &statev1.Command_DeleteInstance{DeleteInstance: &statev1.DeleteInstance{
		Key: v.Key.Proto(), Incarnation: v.Incarnation, LastSeq: v.Seq,
	}}}
}
