package protocol

import spexv1 "github.com/spexio/spex/proto/spex/v1"

// This file recognises the steps that were read from a running system. Clients and servers must agree on which they are.

// Observed reports whether a step has a state without an action, or has a field for observations.
func Observed(r *spexv1.TransitionRequest) bool {
	return r.GetAction() == "" && r.GetToState() != "" || r.GetFromState() != "" || r.GetPosition() != nil || r.GetSpec() != "" ||
		r.GetAdopt() || r.GetSkipUnknown() || Standalone(r) ||
		r.GetSpecVersion() != 0 || len(r.GetMeta()) > 0 || r.GetEventClock() || r.GetMinCatalogIndex() != 0 || r.GetReading() != nil || AboutRows(r)
}

// AboutRows reports whether a request has a past or links, or counts once.
func AboutRows(r *spexv1.TransitionRequest) bool {
	return r.GetPast() != nil || r.GetOnce() != nil || len(r.GetLinks()) > 0
}

// Alone reports whether a request has a past, links or the end of a row, and no step.
func Alone(r *spexv1.TransitionRequest) bool {
	return r.GetAction() == "" && r.GetToState() == "" && !Standalone(r) && (r.GetPast() != nil || r.GetOnce().GetEnds() || len(r.GetLinks()) > 0)
}

// MayBegin reports whether a step begins its instance if that is unknown.
func MayBegin(r *spexv1.TransitionRequest) bool {
	return r.GetBegins() || r.GetSnapshot() || r.GetResync() || r.GetAdopt() && !r.GetForget()
}

// Standalone reports whether a step follows from no other, whatever its fields after and from_state say.
func Standalone(r *spexv1.TransitionRequest) bool {
	return r.GetBegins() || r.GetSnapshot() || r.GetResync() || r.GetForget()
}

// Skipped reports whether a request only marks its instance, for a record that could not be mapped.
func Skipped(r *spexv1.TransitionRequest) bool { return r.GetReading().GetSkipped() }

// MaxFinishedIn bounds the states in Reading.finished_in.
const MaxFinishedIn = 256

// MaxLoops bounds the actions in Reading.loops.
const MaxLoops = 256
