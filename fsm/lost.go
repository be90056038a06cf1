package fsm

import (
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/fsm/requests"
	"github.com/spexio/spex/internal/verdict/missingstep"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	"github.com/spexio/spex/spec"
)

func (r *instanceRecord) setEarlier(list []*statev1.EarlierVersion) {
	if r.earlier = list; r.live != nil && len(list) > 0 {
		r.live.migrated = list[len(list)-1].GetLastSeq()
	}
}

// forgetLost removes a lost step whose request was sent again. The caller must own the record.
func (r *instanceRecord) forgetLost(id string) {
	if len(r.lost) > 0 && id != "" {
		r.lost = slices.DeleteFunc(slices.Clone(r.lost), func(l *statev1.LostStepRecord) bool { return l.GetRequestId() == id })
	}
}

// missingSteps returns where a record keeps its marks.
func (r *instanceRecord) missingSteps() *missingstep.Steps {
	if r.live != nil {
		return &r.live.missing
	}
	return &r.missingBeforeInit
}

// missingFor returns the marks that a new instance of a specification takes over from its identifier.
func (r *instanceRecord) missingFor(name string) (marks missingstep.Steps) {
	for _, m := range r.missingBeforeInit {
		if specScope(m.Specs).has(name) && !slices.Contains(m.Actions, spec.Initialisation) {
			m = proto.CloneOf(m)
			m.Specs = nil
			marks = append(marks, m)
		}
	}
	return marks
}

// excuses reports whether the transition of a step is unchecked. r may be nil.
func (r *instanceRecord) excuses(ref StepRef) bool {
	in := r.instance()
	if in == nil || in.incarnation != ref.Incarnation {
		return false
	}
	return in.history.has(ref.Seq) && in.history.at(ref.Seq).excused()
}

// instance returns the live instance of a record, which may be nil.
func (r *instanceRecord) instance() *instance {
	if r == nil {
		return nil
	}
	return r.live
}

// sharedWithService reports whether an instance has had steps without a position.
func (r *instanceRecord) sharedWithService() bool {
	all := r.positions.all()
	return len(all) == 0 || slices.ContainsFunc(all, func(p sourcePosition) bool { return p.read.GetShared() })
}

// copy returns a copy of a record with an instance.
func (r *instanceRecord) copy() *instanceRecord {
	next, live := newInstance()
	*next, *live = *r, *r.live
	next.live, next.positions, live.rules = live, r.positions.clone(), rules.Clone(live.rules)
	return next
}

// instanceRecord is the state of one identifier.
type instanceRecord struct {
	key Key
	// live is nil once the instance was deleted or pruned: then the record is a tombstone.
	live *instance
	// incarnation and spec are the incarnation and the specification of the last instance. The next instance gets a
	// higher incarnation.
	incarnation uint64
	spec        SpecKey
	deletedAt   int64
	window      requests.Window
	// lost has the held steps that could not be applied, the oldest first. It is replaced, never changed.
	lost []*statev1.LostStepRecord
	// missingBeforeInit has the steps that are missing although the identifier has had no instance yet.
	missingBeforeInit missingstep.Steps
	// earlier has the versions from which the last instance was migrated. It is replaced, never changed.
	earlier []*statev1.EarlierVersion
	// ended is the state in which an instance of a source was pruned. Its next record is judged from there.
	ended string
	// positions outlive the instance, like the window.
	positions *sourcePositions
	// cacheEntry belongs to the store, which keeps its cache entry here to spare a look-up. It is nil for a new record.
	cacheEntry any
}

// newestID returns the highest time, in Unix nanoseconds, in the request ids of an identifier.
func (r *instanceRecord) newestID() int64 {
	return min(r.window.NewestID(), maxTime/int64(time.Millisecond)) * int64(time.Millisecond)
}
