// Package examples reads, plays and writes the correct and faulty runs that test a specification. The help of spex spec test has their
// format. The runs are judged by the state machine of a shard, so an example cannot pass by other rules than a cluster applies.
package examples

import (
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The words of the format.
const (
	correct   = "correct"
	faulty    = "faulty"
	beginning = "init"
	unseen    = "..."
	arrow     = "->"
)

// Run is one example.
type Run struct {
	// Line is that of the heading, and Column the place of the run in it, from 1. Title is the comment above the heading.
	Line, Column int
	Title        string
	// Faulty is set if the run must have a deviation. Breaks has the rules that it must break.
	Faulty bool
	Breaks []string
	// steps begins with a step of the kind begins or adopts.
	steps []step
	// end is zero if time goes on forever.
	end time.Time
}

// Heading returns the heading of the run as it is written.
func (r *Run) Heading() string {
	if !r.Faulty {
		return correct
	}
	if len(r.Breaks) == 0 {
		return faulty
	}
	names := make([]string, len(r.Breaks))
	for i, name := range r.Breaks {
		names[i] = written(name)
	}
	return faulty + ": " + strings.Join(names, ", ")
}

// Requests returns the run as a program would report it, for an instance of a specification: the beginning, and then each step.
func (r *Run) Requests(spec, id string) (list []*spexv1.TransitionRequest) {
	for _, st := range r.steps {
		req := &spexv1.TransitionRequest{Id: id, Action: st.action, ToState: st.state, EventTime: timestamppb.New(st.at), Data: st.fields}
		if st.kind != reported {
			req.Spec, req.Action, req.Meta, req.Data = spec, "", st.fields, nil
			req.Begins, req.Snapshot, req.Resync = st.kind == begins, st.kind == adopts, st.kind == resyncs
		}
		list = append(list, req)
	}
	return list
}

// step is a line of a run. Its state may be empty, and so may its action.
type step struct {
	line          int
	kind          kind
	at            time.Time
	action, state string
	// fields is the metadata in the first step, and otherwise the data.
	fields map[string]string
	slips  []slip
}

// slip is an undeclared field whose name is nearly that of a declared one.
type slip struct{ written, meant string }

type kind int

const (
	reported kind = iota
	begins
	adopts
	resyncs
)
