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
func (r *Reading) start(c eventlog.Case, gaps Gaps) Start {
	if c.Begin != nil {
		return Start{State: c.Begin.State, Time: c.Begin.Time, Line: c.Begin.Line, Resolution: c.Begin.Resolution}
	}
	if len(c.Events) == 0 {
		return Start{}
	}
	e := &c.Events[0]
	s, first := Start{Time: e.Time, Line: e.Line, Resolution: e.Resolution}, r.firstRecord(e)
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
	beforeTie := r.stateBeforeTie(s.State, c.Events, gaps.OtherState)
	if beforeTie != "" {
		s.State, s.By = beforeTie, nil
	}
	s.Adopted = s.State != ""
	return s
}

// maxFirstEvents is how many events of a case choose the state in which it is adopted.
const maxFirstEvents = 32

// stateBeforeTie returns the state in which to adopt a case whose first events are tied, if its events do not fit the state that the first
// suggests. It is the one from which most fit in some order, which the shard then finds. It returns "" if none is needed or known.
// With wantsOther, the suggested state is ruled out, even if it fits.
func (r *Reading) stateBeforeTie(suggested string, events []eventlog.Event, wantsOther bool) (best string) {
	const maxTied = 6
	events = events[:min(len(events), maxFirstEvents)]
	tied := events[:min(tieEnd(events, 0), maxTied)]
	isOpen := suggested != "" && len(tied) > 1 && !r.old // no search moves an event to its old state
	if !isOpen || !wantsOther && r.fitsInOrder(suggested, events) {
		return ""
	}
	most, ruledOut := max(len(tied)-1, r.fitting(suggested, events, 0)), ""
	if wantsOther {
		most, ruledOut = len(tied)-1, suggested
	}
	for i := range tied {
		b := r.beginnings.Of(r.firstRecord(&tied[i]))
		states := []string{b.State}
		for _, way := range b.Transitions {
			states = append(states, way.From)
		}
		for _, state := range states {
			fit := r.fitting(state, events, maxSwaps)
			if state != "" && state != ruledOut && fit > most {
				best, most = state, fit
			}
		}
	}
	return best
}

// maxSwaps bounds the search of fitting. It is enough for all orders of six events.
const maxSwaps = 2000

// fitting returns how many of the first events can happen to an instance in a state, in the best order of their ties. swaps bounds how
// often it tries an event before its turn, so with 0 it keeps the order of the file.
func (r *Reading) fitting(state string, events []eventlog.Event, swaps int) int {
	var search func(state string, tied, later []eventlog.Event) int
	search = func(state string, tied, later []eventlog.Event) (most int) {
		if len(tied) == 0 && len(later) > 0 {
			end := tieEnd(later, 0)
			tied, later = later[:end], later[end:]
		}
		for i := 0; i < len(tied) && most < len(tied)+len(later); i++ {
			rest := tied[1:]
			if i > 0 {
				if swaps == 0 {
					break
				}
				rest, swaps = slices.Concat(tied[:i], tied[i+1:]), swaps-1
			}
			next, fits := r.follow(state, &tied[i])
			if fits {
				most = max(most, 1+search(next, rest, later))
			}
		}
		return most
	}
	return search(state, nil, events)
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

// likelyState chooses among the states in which ways begin: the one from which the specification allows most of the first events, in any
// order of their ties, and then in that of the file. Of equals it takes the one before which most can have happened, so that rules assume
// least. It returns "" without ways.
func (r *Reading) likelyState(ways []model.Transition, events []eventlog.Event) (best string) {
	const maxStates = 256
	events = events[:min(len(events), maxFirstEvents)]
	most := [3]int{-1}
	for _, way := range ways[:min(len(ways), maxStates)] {
		score := [3]int{r.fitting(way.From, events, maxSwaps), r.fitting(way.From, events, 0), r.actionsBefore(way.From)}
		if slices.Compare(score[:], most[:]) > 0 {
			best, most = way.From, score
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
