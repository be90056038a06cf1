// Package discover drafts a specification from the steps of a running system, for spex attach and for spex spec discover with a mapping.
// The pipeline of package ingest maps the records and shows each step to Discoveries.Look. A Discovery counts the transitions, and may
// keep the instances, from which package mine proposes rules and timeouts. It can also judge those instances by given rules.
//
// It does no input or output. For an event log, package mine makes the draft without this package.
package discover

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"unique"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxDiscovered bounds the instances whose states a Discovery keeps, and again the ids of events.
const MaxDiscovered = 2_000_000

// A Discovery derives a specification from steps, such that Spex would allow each of them. A step without an
// action gets the name of its state as the action, and the other way round. It is not for concurrent use.
type Discovery struct {
	name      string
	seed      maphash.Seed
	instances map[uint64]tracked
	events    map[uint64]struct{}
	// counts has the transitions. Those from "" begin an instance, and have no action if the step had none.
	counts map[spec.Transition]mine.Use
	// traffic counts instances. It gets its transitions when the draft is made.
	traffic mine.Traffic
	// found counts the states in which instances were first seen, without beginning there.
	found map[string]int64
	// first has the actions and states of the records that adopt instances. Spex judges these too.
	first map[spec.Transition]bool
	// stays has the actions of rows, which keep the state, with the states in which they were seen.
	stays map[string]map[string]mine.Use
	// kept is nil unless rules are wanted.
	kept     *keptInstances
	notation eventlog.Notation
	// Advice may be set until the draft is made.
	Advice Advice
	// AllRules is that of mine.Seen, and may also be set until then.
	AllRules bool
	// Steps counts all steps. Untracked ones were past MaxDiscovered. Missed ones named another state to come
	// from than their instance was in, which no specification allows.
	Steps, Untracked, Missed int64
}

type tracked struct {
	state unique.Handle[string]
	// major and minor are the position, if the mapping has its own.
	major, minor uint64
	// active is set once the instance has begun or taken a step.
	active bool
}

func newDiscovery(name string) *Discovery {
	return &Discovery{
		name: name, seed: maphash.MakeSeed(), instances: map[uint64]tracked{}, events: map[uint64]struct{}{},
		counts: map[spec.Transition]mine.Use{}, found: map[string]int64{}, first: map[spec.Transition]bool{},
		stays: map[string]map[string]mine.Use{},
	}
}

func (d *Discovery) look(at source.Place, step *spexv1.TransitionRequest) error {
	if step.Spec != d.name {
		return nil
	}
	for _, earlier := range step.Past.GetSteps() {
		if earlier.Once != 0 {
			d.staysOf(earlier.Action)
		}
	}
	key := maphash.String(d.seed, step.Id)
	in, known := d.instances[key]
	repeated := !ingest.IsAside(step) && d.repeats(step, in, known)
	if d.kept != nil && !repeated {
		d.kept.take(step)
	}
	if ingest.IsAside(step) {
		return nil
	}
	switch d.Steps++; {
	case repeated, known && step.Snapshot:
		return nil
	case step.Once != nil:
		states := d.staysOf(step.Action)
		if known {
			states[in.state.Value()] = d.used(states[in.state.Value()], step.Id, &in)
			d.instances[key] = in
		}
		return nil
	case step.Forget:
		delete(d.instances, key)
		return nil
	}
	state := unique.Make(cmp.Or(step.ToState, step.Action)) // a copy, which keeps no record alive
	t := spec.Transition{From: strings.Clone(step.FromState), Action: strings.Clone(step.Action), To: state.Value()}
	if known && t.From == "" {
		t.From = in.state.Value()
	} else if known && t.From != in.state.Value() {
		d.Missed++
		d.traffic.Miss(step.Id, 0, in.state.Value(), t.From)
	}
	d.note(step, t, &in)
	if p := step.Position; p != nil && !p.Global {
		in.major, in.minor = p.Major, p.Minor
	}
	if in.state = state; known || len(d.instances) < MaxDiscovered {
		d.instances[key] = in
	} else {
		d.Untracked++
	}
	if len(d.counts)+len(d.found)+len(d.first) > spec.MaxTransitions {
		return fmt.Errorf("%s: there are more than %d different transitions, the most that a specification can have: does state or action name a field with an id or a time?", at, spec.MaxTransitions)
	}
	return nil
}

// repeats reports whether Spex would drop a step, by its event id or the position of the mapping.
func (d *Discovery) repeats(step *spexv1.TransitionRequest, in tracked, known bool) bool {
	if p := step.Position; known && p != nil && !p.Global && cmp.Or(cmp.Compare(p.Major, in.major), cmp.Compare(p.Minor, in.minor)) <= 0 {
		return true
	}
	if step.RequestId == "" {
		return false
	}
	event := maphash.Comparable(d.seed, [2]string{step.Id, step.RequestId})
	_, seen := d.events[event]
	if len(d.events) < MaxDiscovered {
		d.events[event] = struct{}{}
	}
	return seen
}

func (d *Discovery) note(step *spexv1.TransitionRequest, t spec.Transition, in *tracked) {
	// An instance may begin again. Then Spex takes the action only if it also leads from the initial state.
	if step.Begins && (t.From == "" || t.Action != "") {
		beginning := spec.Transition{Action: t.Action, To: t.To}
		d.counts[beginning] = d.used(d.counts[beginning], step.Id, in)
	}
	switch {
	case t.From == "" && (step.Begins || step.SkipUnknown):
	case t.From == "" || step.Resync:
		if d.found[t.To]++; t.Action != "" {
			d.first[spec.Transition{Action: t.Action, To: t.To}] = true
		}
	case t.From == t.To && t.Action == "":
		d.found[t.To] += 0 // no step, but the state must exist
	default:
		t.Action = cmp.Or(t.Action, t.To)
		d.counts[t] = d.used(d.counts[t], step.Id, in)
	}
}

// used returns the use of a transition after one more step of an instance, which is active from then on.
func (d *Discovery) used(u mine.Use, id string, in *tracked) mine.Use {
	if !in.active {
		in.active = true
		d.traffic.Instances++
	}
	return u.With(id, 0)
}

// staysOf records the action of a row, and returns the states in which it was seen.
func (d *Discovery) staysOf(action string) map[string]mine.Use {
	if d.stays[action] == nil {
		d.stays[strings.Clone(action)] = map[string]mine.Use{}
	}
	return d.stays[action]
}

// result returns the specification, and completes traffic.
func (d *Discovery) result() (*spec.Specification, error) {
	if !d.HasStates() {
		return nil, fmt.Errorf("no step of %s was seen: watch for longer, or try the mapping with 'spex ingest --dry-run'", d.name)
	}
	s := &spec.Specification{Name: d.name}
	d.adviseUnseen()
	transitions := d.transitions(s)
	s.Transitions = inOrderOfReach(s.InitialState, transitions)
	for _, action := range slices.Sorted(maps.Keys(d.stays)) {
		s.Stays = append(s.Stays, spec.Stay{Actions: []string{action}, States: slices.Sorted(maps.Keys(d.stays[action]))})
	}
	d.adviseStays(s)
	s.Normalize()
	for action, states := range d.stays {
		for state, u := range states {
			loop := spec.Transition{From: state, Action: action, To: state}
			d.traffic.Uses[loop] = u.Plus(d.traffic.Uses[loop])
		}
	}
	return s, nil
}

// states returns every state that was seen, sorted.
func (d *Discovery) states() []string {
	states := slices.Collect(maps.Keys(d.found))
	for t := range d.counts {
		states = append(states, cmp.Or(t.From, t.To), t.To)
	}
	slices.Sort(states)
	return slices.Compact(states)
}

// initialState returns the state in which all instances began, or else a new one before those in which they did.
func (d *Discovery) initialState(states []string) string {
	var beginnings []spec.Transition
	entries := map[string]int64{}
	for t, n := range d.counts {
		if entries[t.To] += n.Count; t.From == "" {
			beginnings = append(beginnings, t)
		}
	}
	switch {
	case len(beginnings) == 0: // a guess, on which no verdict depends
		return slices.MaxFunc(states, func(a, b string) int {
			return cmp.Or(cmp.Compare(min(entries[b], 1), min(entries[a], 1)), cmp.Compare(d.found[a], d.found[b]))
		})
	case len(beginnings) == 1 && beginnings[0].Action == "":
		return beginnings[0].To
	}
	name := "start"
	for slices.Contains(states, name) {
		name += "_"
	}
	return name
}

// transitions sets the initial state, gives traffic the evidence for the transitions, and returns them.
func (d *Discovery) transitions(s *spec.Specification) []spec.Transition {
	states := d.states()
	s.InitialState = d.initialState(states)
	uses := map[spec.Transition]mine.Use{}
	remarks := map[spec.Transition]string{}
	named := map[string]bool{s.InitialState: true}
	unexplained := maps.Clone(d.first)
	var list []spec.Transition
	for t, u := range d.counts {
		remark := d.Advice.Unseen[t]
		if t.From != "" || t.To != s.InitialState { // else it is a beginning that needs no transition
			t.From, t.Action = cmp.Or(t.From, s.InitialState), cmp.Or(t.Action, spec.Internal)
			named[t.From], named[t.To] = true, true
			delete(unexplained, spec.Transition{Action: t.Action, To: t.To})
			if remark == "" {
				list = append(list, t)
			} else {
				remarks[t] = remark
			}
		}
		uses[t] = u
	}
	for t := range unexplained {
		t.From, named[t.To] = t.To, true
		remarks[t] = "seen only as the first record of an instance: correct the state that it comes from"
	}
	for _, state := range states {
		if !named[state] || len(list)+len(remarks) == 0 { // a specification knows a state only by its transitions
			remarks[spec.Transition{From: state, Action: state, To: state}] = "not seen: instances were found in this state, and stayed there"
		}
	}
	d.traffic.Uses, d.traffic.Remarks = uses, remarks
	return slices.AppendSeq(list, maps.Keys(remarks))
}

// inOrderOfReach sorts transitions by how far their states are from the initial one, and then by name.
func inOrderOfReach(initial string, transitions []spec.Transition) []spec.Transition {
	slices.SortFunc(transitions, func(a, b spec.Transition) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To), cmp.Compare(a.Action, b.Action))
	})
	targets := map[string][]string{}
	for _, t := range transitions {
		targets[t.From] = append(targets[t.From], t.To)
	}
	const unreached = 0
	rank, reached := map[string]int{initial: -len(transitions) - 1}, []string{initial}
	for i := 0; i < len(reached); i++ {
		for _, to := range targets[reached[i]] {
			if rank[to] == unreached {
				rank[to], reached = rank[initial]+len(reached), append(reached, to)
			}
		}
	}
	slices.SortStableFunc(transitions, func(a, b spec.Transition) int { return cmp.Compare(rank[a.From], rank[b.From]) })
	return transitions
}
