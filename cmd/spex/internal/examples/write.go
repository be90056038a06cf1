package examples

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Write returns a stored instance of a specification as a run, whose heading says what the cluster has found in the kept steps. The
// text begins with an empty line, so that it can be added to a file of examples.
func Write(in *spexv1.Instance, history []*spexv1.Step, s *spec.Specification) string {
	history = slices.DeleteFunc(slices.Clone(history), func(st *spexv1.Step) bool { return st.GetKind() == typesv1.StepKind_STEP_KIND_SET_ASIDE })
	slices.SortFunc(history, func(a, b *spexv1.Step) int {
		return cmp.Or(cmp.Compare(a.GetPlace(), b.GetPlace()), cmp.Compare(a.GetSeq(), b.GetSeq()))
	})
	w := writer{names: namesOf(s)}
	w.WriteString("\n# Instance " + written(in.GetId()) + "\n" + headingOf(history, s).Heading() + "\n")
	if len(history) == 0 {
		w.line(in.GetUpdatedAt().AsTime(), unseen, in.GetMeta(), in.GetState())
	} else if first := history[0]; first.GetAction() != spec.Initialisation {
		w.line(happened(first), unseen, in.GetMeta(), first.GetFromState())
	}
	for _, st := range history {
		w.step(in, st)
	}
	isOverdue := in.GetTimedOut() || slices.ContainsFunc(in.GetExpected(), (*spexv1.Expectation).GetOverdue)
	waits := in.GetDeadline() != nil || len(in.GetExpected()) > 0
	if waits && !isOverdue {
		w.WriteString("+0s\n")
	}
	return w.String()
}

// headingOf returns a run without steps, which is faulty in the way of a history.
func headingOf(history []*spexv1.Step, s *spec.Specification) *Run {
	r := &Run{}
	failed := map[string]bool{}
	for _, st := range history {
		r.Faulty = r.Faulty || st.GetConformance() == conformance.Forbidden || st.GetTimedOut()
		for _, f := range st.GetFindings() {
			if !f.GetWithdrawn() && f.GetKind() != rules.Unchecked {
				r.Faulty, failed[f.GetRule()] = true, true
			}
		}
	}
	for _, rule := range s.Rules {
		if failed[rule.Name] {
			r.Breaks = append(r.Breaks, rule.Name)
		}
	}
	return r
}

func happened(st *spexv1.Step) time.Time { return cmp.Or(st.GetEventTime(), st.GetTime()).AsTime() }

type writer struct {
	strings.Builder
	names
}

func (w *writer) step(in *spexv1.Instance, st *spexv1.Step) {
	action := knownOrQuoted(st.GetAction(), w.actions)
	switch st.GetKind() {
	case typesv1.StepKind_STEP_KIND_INFERRED:
		action = ""
	case typesv1.StepKind_STEP_KIND_RESYNCED, typesv1.StepKind_STEP_KIND_ADOPTED:
		action = unseen
	case typesv1.StepKind_STEP_KIND_MISSED:
		action = spec.Missed
	}
	if st.GetAction() != spec.Initialisation {
		w.line(happened(st), action, st.GetData(), st.GetState())
		return
	}
	switch {
	case action == unseen:
	case slices.Contains(w.actions, beginning):
		action = spec.Initialisation
	default:
		action = beginning
	}
	w.line(happened(st), action, in.GetMeta(), st.GetState())
	if len(st.GetData()) > 0 { // the fields of a first line are metadata
		w.line(happened(st), "", st.GetData(), st.GetState())
	}
}

// line writes a step. action is written already, and may be empty.
func (w *writer) line(at time.Time, action string, fields map[string]string, state string) {
	words := []string{at.Format(time.RFC3339Nano)}
	if action != "" {
		words = append(words, action)
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		field := written(name)
		if w.meantField(name) != "" {
			field = strconv.Quote(name)
		}
		words = append(words, field+"="+writtenValue(fields[name]))
	}
	words = append(words, arrow, knownOrQuoted(state, w.states))
	w.WriteString(strings.Join(words, " ") + "\n")
}

func knownOrQuoted(name string, known []string) string {
	if slices.Contains(known, name) {
		return written(name)
	}
	return strconv.Quote(name)
}
