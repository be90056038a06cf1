package judge

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/machine"
	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

// InstanceRecord is the state of one identifier.
type InstanceRecord struct {
	Key machine.Key
	// Live is nil once the instance was deleted or pruned: then the record is a tombstone.
	Live *Instance
	// Incarnation and spec are the incarnation and the specification of the last instance. The next instance gets a
	// higher incarnation.
	Incarnation uint64
	Spec        machine.SpecKey
	DeletedAt   int64
	Window      requests.Window
	// Lost has the held steps that could not be applied, the oldest first. It is replaced, never changed.
	Lost []*statev1.LostStepRecord
	// MissingBeforeInit has the steps that are missing although the identifier has had no instance yet.
	MissingBeforeInit missingstep.Steps
	// Earlier has the versions from which the last instance was migrated. It is replaced, never changed.
	Earlier []*statev1.EarlierVersion
	// Ended is the state in which an instance of a source was pruned. Its next record is judged from there.
	Ended string
	// Positions outlive the instance, like the window.
	Positions *SourcePositions
	// CacheEntry belongs to the store, which keeps its cache entry here to spare a look-up. It is nil for a new record.
	CacheEntry any
}

// NewInstance returns an empty record with an empty instance. They share one allocation.
func NewInstance() (*InstanceRecord, *Instance) {
	both := &struct {
		InstanceRecord
		Instance
	}{}
	both.InstanceRecord.Live = &both.Instance
	return &both.InstanceRecord, &both.Instance
}

// Instance returns the live instance of a record, which may be nil.
func (r *InstanceRecord) Instance() *Instance {
	if r == nil {
		return nil
	}
	return r.Live
}

// Copy returns a copy of a record with an instance.
func (r *InstanceRecord) Copy() *InstanceRecord {
	next, live := NewInstance()
	*next, *live = *r, *r.Live
	next.Live, next.Positions, live.Rules = live, r.Positions.Clone(), rules.Clone(live.Rules)
	return next
}

func (r *InstanceRecord) SetEarlier(list []*statev1.EarlierVersion) {
	if r.Earlier = list; r.Live != nil && len(list) > 0 {
		r.Live.Migrated = list[len(list)-1].GetLastSeq()
	}
}

// ForgetLost removes a lost step whose request was sent again. The caller must own the record.
func (r *InstanceRecord) ForgetLost(id string) {
	if len(r.Lost) > 0 && id != "" {
		r.Lost = slices.DeleteFunc(slices.Clone(r.Lost), func(l *statev1.LostStepRecord) bool { return l.GetRequestId() == id })
	}
}

// MissingSteps returns where a record keeps its marks.
func (r *InstanceRecord) MissingSteps() *missingstep.Steps {
	if r.Live != nil {
		return &r.Live.Missing
	}
	return &r.MissingBeforeInit
}

// MissingFor returns the marks that a new instance of a specification takes over from its identifier.
func (r *InstanceRecord) MissingFor(name string) (marks missingstep.Steps) {
	for _, m := range r.MissingBeforeInit {
		if machine.SpecScope(m.Specs).Has(name) && !slices.Contains(m.Actions, spec.Initialisation) {
			m = proto.CloneOf(m)
			m.Specs = nil
			marks = append(marks, m)
		}
	}
	return marks
}

// Excuses reports whether the transition of a step is unchecked. r may be nil.
func (r *InstanceRecord) Excuses(ref machine.StepRef) bool {
	in := r.Instance()
	if in == nil || in.Incarnation != ref.Incarnation {
		return false
	}
	return in.History.Has(ref.Seq) && in.History.At(ref.Seq).Excused()
}

// SharedWithService reports whether an instance has had steps without a position.
func (r *InstanceRecord) SharedWithService() bool {
	all := r.Positions.All()
	return len(all) == 0 || slices.ContainsFunc(all, func(p SourcePosition) bool { return p.Read.GetShared() })
}

// NewestID returns the highest time, in Unix nanoseconds, in the request ids of an identifier.
func (r *InstanceRecord) NewestID() int64 {
	return min(r.Window.NewestID(), machine.MaxTime/int64(time.Millisecond)) * int64(time.Millisecond)
}
