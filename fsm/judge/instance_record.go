package judge

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/internal/positions"
	"github.com/spexio/spex/fsm/internal/requests"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// InstanceRecord is all that a shard stores for one identifier, apart from held steps: its live instance, if there is one, and what must
// outlast an instance, such as recent request ids and positions. A record without a live instance is a tombstone.
//
// Invariant: a live instance has the record's Incarnation and Spec. Each new instance of the identifier gets a higher incarnation.
//
// For example, order-17 begins, and its record gets a live instance. When the order is deleted, Live becomes nil, but Window stays, so that
// a late retry of "pay" still gets its first response. If order-17 begins again, that is a new incarnation.
type InstanceRecord struct {
	Key machine.Key
	// Live is nil once the instance was deleted or pruned: then the record is a tombstone.
	Live *Instance
	// Incarnation and Spec are the incarnation and the specification version of the identifier's newest instance, even if that is gone.
	Incarnation uint64
	Spec        machine.SpecKey
	// DeletedAt is when the record became a tombstone. The expiry of the tombstone counts from then.
	DeletedAt int64
	// Window has the recent request ids of the identifier with their results, so that a retry gets the first response.
	Window requests.Window
	// Lost has the held steps that could not be applied, the oldest first. It is replaced, never changed.
	Lost []*statev1.LostStepRecord
	// MissingBeforeInit has the missing steps of an identifier that has no instance yet. A new instance takes them over.
	MissingBeforeInit missingstep.Steps
	// EarlierVersions has the versions from which the last instance was migrated, the oldest first. It is replaced, never changed.
	EarlierVersions []*statev1.EarlierVersion
	// PrunedIn is the state that the instance had when it was pruned, if a source reported its steps, and otherwise empty. If the source
	// tells of the identifier again, the instance is adopted in that state.
	PrunedIn string
	// DeletedIn is the state that the instance had when a source deleted it, and otherwise empty.
	DeletedIn string
	// Positions says how far each source was read for the identifier, and may be nil. Like Window, it outlives the instance.
	Positions *positions.SourcePositions
	// CacheEntry belongs to package recordstore, which keeps here its cache entry for this record, to spare a look-up. It is nil for a new
	// record.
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

// Instance returns the live instance of a record. It returns nil for a tombstone and for a nil record.
func (r *InstanceRecord) Instance() *Instance {
	if r == nil {
		return nil
	}
	return r.Live
}

// Copy returns a copy of a record, which must have a live instance. The copy has its own instance, positions and rule state, since those
// change in place, and shares the rest.
func (r *InstanceRecord) Copy() *InstanceRecord {
	next, live := NewInstance()
	*next, *live = *r, *r.Live
	next.Live, next.Positions, live.Rules = live, r.Positions.Clone(), rules.Clone(live.Rules)
	return next
}

// SetEarlierVersions sets the versions from which the instance was migrated, and derives Instance.Migrated from the last of them.
func (r *InstanceRecord) SetEarlierVersions(list []*statev1.EarlierVersion) {
	if r.EarlierVersions = list; r.Live != nil && len(list) > 0 {
		r.Live.Migrated = list[len(list)-1].GetLastSeq()
	}
}

// ForgetLost removes the step with the request id from the record's list of held steps that could not be applied (Lost), because the
// request was sent again. It changes the record, so the caller must own it.
func (r *InstanceRecord) ForgetLost(id string) {
	if len(r.Lost) > 0 && id != "" {
		r.Lost = slices.DeleteFunc(slices.Clone(r.Lost), func(l *statev1.LostStepRecord) bool { return l.GetRequestId() == id })
	}
}

// MissingSteps returns a pointer to the identifier's list of missing steps: that of its live instance, or else the list that is kept for an
// instance that has yet to begin.
func (r *InstanceRecord) MissingSteps() *missingstep.Steps {
	if r.Live != nil {
		return &r.Live.Missing
	}
	return &r.MissingBeforeInit
}

// MissingFor returns copies of the missing steps that were recorded before the identifier had an instance, for a new instance of the named
// specification to take over. It leaves out those of other specifications, and a missing beginning. r may be nil.
func (r *InstanceRecord) MissingFor(name string) (missing missingstep.Steps) {
	if r == nil {
		return nil
	}
	for _, m := range r.MissingBeforeInit {
		if machine.SpecScope(m.Specs).Has(name) && !slices.Contains(m.Actions, spec.Initialisation) {
			m = proto.CloneOf(m)
			m.Specs = nil
			missing = append(missing, m)
		}
	}
	return missing
}

// IsExcused reports whether the record's live instance still has the step ref, and the transition of that step is excused and so unchecked.
// r may be nil.
func (r *InstanceRecord) IsExcused(ref machine.StepRef) bool {
	in := r.Instance()
	if in == nil || in.Incarnation != ref.Incarnation {
		return false
	}
	return in.History.Has(ref.Seq) && in.History.At(ref.Seq).Excused()
}

// SharedWithService reports whether a service reports steps of the instance directly, alone or besides a source. It goes by whether the
// instance has had steps without a position in a source.
func (r *InstanceRecord) SharedWithService() bool {
	all := r.Positions.All()
	return len(all) == 0 || slices.ContainsFunc(all, func(p positions.SourcePosition) bool { return p.Read.GetShared() })
}

// NewestIDTime returns the latest creation time, in Unix nanoseconds, among the identifier's request ids that contain one (UUIDv7). That
// includes the ids that the record has since forgotten.
func (r *InstanceRecord) NewestIDTime() int64 {
	return min(r.Window.NewestID(), machine.MaxTime/int64(time.Millisecond)) * int64(time.Millisecond)
}
