package machine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// SpecKey names a version of a specification.
type SpecKey struct {
	Namespace, Name string
	Version         uint64
}

// Compare orders keys by namespace, name and version.
func (k SpecKey) Compare(o SpecKey) int {
	return cmp.Or(strings.Compare(k.Namespace, o.Namespace), strings.Compare(k.Name, o.Name), cmp.Compare(k.Version, o.Version))
}

// Proto converts the key to the protobuf message that commands of the Raft log carry.
func (k SpecKey) Proto() *statev1.SpecKey {
	return &statev1.SpecKey{Namespace: k.Namespace, Name: k.Name, Version: k.Version}
}

// SpecKeyOf converts the key of a version of a specification from the protobuf message that commands of the Raft log carry.
func SpecKeyOf(k *statev1.SpecKey) SpecKey {
	return SpecKey{Namespace: k.GetNamespace(), Name: k.GetName(), Version: k.GetVersion()}
}

// Key is an identifier: a namespace and an id, such as that of an order. Several instances may use it, one after another.
type Key struct{ Namespace, ID string }

// Compare orders keys by namespace and id, bytewise.
func (k Key) Compare(o Key) int {
	if c := strings.Compare(k.Namespace, o.Namespace); c != 0 {
		return c
	}
	return strings.Compare(k.ID, o.ID)
}

// Proto converts the identifier to the protobuf message that commands of the Raft log carry.
func (k Key) Proto() *statev1.Key { return &statev1.Key{Namespace: k.Namespace, Id: k.ID} }

// KeyOf converts an identifier from the protobuf message that commands of the Raft log carry.
func KeyOf(k *statev1.Key) Key { return Key{Namespace: k.GetNamespace(), ID: k.GetId()} }

// StepRef names one step, and never another one later. Key is the identifier of its instance, and Seq its sequence number there.
// Incarnation distinguishes the instances that use an identifier one after another: it is the index of the log entry that began the
// instance, or higher, as after a restore or if one log entry begins several of these instances.
type StepRef struct {
	Key
	Incarnation, Seq uint64
}

// Compare orders references to steps by identifier, then by the instance's use of that identifier (incarnation), then by sequence number.
func (r StepRef) Compare(o StepRef) int {
	if c := r.Key.Compare(o.Key); c != 0 {
		return c
	}
	return cmp.Or(cmp.Compare(r.Incarnation, o.Incarnation), cmp.Compare(r.Seq, o.Seq))
}

// Proto converts the reference to a step to the protobuf message that commands of the Raft log carry.
func (r StepRef) Proto() *statev1.StepRef {
	return &statev1.StepRef{Key: r.Key.Proto(), Incarnation: r.Incarnation, Seq: r.Seq}
}

// StepRefOf converts the reference to a step from the protobuf message that commands of the Raft log carry.
func StepRefOf(r *statev1.StepRef) StepRef {
	return StepRef{Key: KeyOf(r.GetKey()), Incarnation: r.GetIncarnation(), Seq: r.GetSeq()}
}

// SpecScope has the names of the specifications that a step may be meant for. An empty scope stands for all.
//
// A step may be held before its instance begins, when nobody knows the specification of the identifier yet. The instance may then begin
// with a specification for which the step's sender is not authorised. So a held step has a scope, and is kept apart from instances and
// callers of other specifications.
type SpecScope []string

// Has reports whether the scope includes the specification named spec. An empty scope includes all.
func (sc SpecScope) Has(spec string) bool { return len(sc) == 0 || slices.Contains(sc, spec) }

// Within reports whether a caller is authorised for every specification of the scope. The parameter specs names the specifications for
// which the caller is authorised, and is empty if that is all of them.
func (sc SpecScope) Within(specs []string) bool {
	if len(specs) == 0 {
		return true
	}
	foreign := func(name string) bool { return !slices.Contains(specs, name) }
	return len(sc) > 0 && !slices.ContainsFunc(sc, foreign)
}

// TransitionProto converts a transition to its protobuf message.
func TransitionProto(t model.Transition) *typesv1.Transition {
	return &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
}

// TransitionOf converts a transition from its protobuf message, which may be nil.
func TransitionOf(t *typesv1.Transition) model.Transition {
	return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
}
