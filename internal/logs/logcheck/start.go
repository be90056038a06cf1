package logcheck

import (
	"slices"
	"sync"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules"
)

// start returns how a case begins. Package lookup decides what its first event shows. But a log is taken to be complete, unless that
// event has an old state, or the user asks for adoption.
func (r *Reading) start(c eventlog.Case) Start {
	if c.Begin != nil {
		return Start{State: c.Begin.State, Time: c.Begin.Time, Line: c.Begin.Line}
	}
	if len(c.Events) == 0 {
		return Start{}
	}
	e := &c.Events[0]
	s, first := Start{Time: e.Time, Line: e.Line}, r.firstRecord(e)
	if r.beginsInLog(e) {
		return s
	}
	switch b := r.beginnings.Of(first); {
	case b.Age == lookup.MustBeNew:
		s.Created = !b.Before && r.mode == ActionsAndStates
	case !b.Before && first.Action != "": // unlike a server, a log has the later events
		s.State = r.likelyState(b.Transitions, c.Events)
	default:
		s.State = b.State
		if b.UnseenUpTo != b.State || len(b.Maybe) > 0 {
			s.By = &Step{Action: first.Action, To: first.To}
		}
	}
	s.Adopted = s.State != ""
	return s
}

// beginsInLog reports whether the log itself says that a case begins with its first event.
func (r *Reading) beginsInLog(e *eventlog.Event) bool {
	if !r.old || e.From == "" {
		return !r.opts.Adopt || r.old && r.creates(e)
	}
	if !r.madeUp {
		return false
	}
	_, fits := r.follow(r.initial, &eventlog.Event{Activity: e.Activity, State: e.State})
	return fits
}

// firstRecord returns the names of an event that the specification can have.
func (r *Reading) firstRecord(e *eventlog.Event) lookup.FirstRecord {
	first := lookup.FirstRecord{Action: e.Activity, To: e.State}
	if r.old {
		first.From = e.From
	}
	switch {
	case r.mode == StatesAlone:
		first.Action = ""
	case r.mode == ActionsAlone, r.learned && !r.old:
		first.To = ""
	}
	return first
}

// likelyState chooses among the states in which ways begin: the one from which the specification allows most of the first events. Of
// equals it takes the one before which most can have happened, so that rules assume least. It returns "" without ways.
func (r *Reading) likelyState(ways []model.Transition, events []eventlog.Event) (best string) {
	const maxEvents, maxStates = 32, 256
	events = events[:min(len(events), maxEvents)]
	most := -1
	for _, way := range ways[:min(len(ways), maxStates)] {
		state, ok := way.From, true
		allowed := slices.IndexFunc(events, func(e eventlog.Event) bool {
			state, ok = r.follow(state, &e)
			return !ok
		})
		if allowed < 0 {
			allowed = len(events)
		}
		if allowed > most || allowed == most && r.actionsBefore(way.From) > r.actionsBefore(best) {
			best, most = way.From, allowed
		}
	}
	return best
}

// version is the lookup.Version of a specification without a model. It may be used concurrently.
type version struct {
	*lookup.Table
	*rules.Set
	// ways has the results of Ways.
	ways sync.Map
}

// Transitions is lookup.Table.Transitions with a cache. It keeps no empty results, since a log may have any number of unknown names.
func (v *version) Transitions(action, to string) []model.Transition {
	key := [2]string{action, to}
	if known, ok := v.ways.Load(key); ok {
		return known.([]model.Transition)
	}
	ways := v.Table.Transitions(action, to)
	if len(ways) > 0 {
		v.ways.Store(key, ways)
	}
	return ways
}

// actionsBefore returns how many different actions can come before a state of the specification.
func (n *names) actionsBefore(state string) int {
	if known, ok := n.pasts.Load(state); ok {
		return known.(int)
	}
	actions, _ := n.table.Meanwhile(n.initial, state)
	n.pasts.Store(state, len(actions))
	return len(actions)
}
