// Package attach makes the specifications of spex attach. It records a watch, and package guess says what the rows mean. The pipeline
// of ingest then maps the recording, and discovery finds the transitions and judges the rules. So each rule is tried as it will run.
package attach

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/guess"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/logs/mine"
	"github.com/spexio/spex/internal/text/termtext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// DeadlineWatch is how long a watch must last before its waits become deadlines and timeouts.
const DeadlineWatch = time.Hour

// One part of the instances in heldOutParts is held out at a time, until enoughHeldOut of the first table are judged.
const heldOutParts, enoughHeldOut = 5, 150

// A Watch is one that has ended.
type Watch struct {
	Plan      *guess.Plan
	Recording *Recording
	End       time.Time
	Lasted    time.Duration
	// Log takes the rows that cannot be mapped.
	Log *slog.Logger
}

// A Result is a mapping with its specifications.
type Result struct {
	*guess.Guards
	Specs []*Spec
	// Counts are those of mapping the recording.
	Counts ingest.Counts
}

// A Spec is the specification of a table.
type Spec struct {
	*mine.Draft
	Guard *guess.Guard
	// Rows counts the existing rows of the sample, and Changes the beginnings and changes of state that were watched.
	Rows    int
	Changes int64

	// learned has the instances that the draft is made from, and heldOut the others.
	learned, heldOut *ingest.Discovery
}

// Draft returns the mapping and the specifications. It may be called once.
func (w Watch) Draft(ctx context.Context) (*Result, error) {
	if err := w.Plan.Observe(w.Recording.watch()); err != nil {
		return nil, err
	}
	promises, err := w.promises(ctx)
	if err != nil {
		return nil, err
	}
	r, err := w.play(ctx, func(string) bool { return false }, w.Log)
	if err != nil {
		return nil, err
	}
	for _, s := range r.Specs {
		if err := w.draft(ctx, s, promises[s.Guard.Name]); err != nil {
			return nil, err
		}
	}
	return r, nil
}

// promises makes drafts without some instances, and judges those instances by them.
func (w Watch) promises(ctx context.Context) (map[string]mine.HeldOut, error) {
	sums := map[string]mine.HeldOut{}
	for part := range uint32(heldOutParts) {
		if len(w.Recording.commits) == 0 || sums[w.Plan.Nodes[0].Name].Instances >= enoughHeldOut {
			break
		}
		isHeldOut := func(id string) bool { return crc32.ChecksumIEEE([]byte(id))%heldOutParts == part }
		r, err := w.play(ctx, isHeldOut, slog.New(slog.DiscardHandler))
		if err != nil {
			return nil, err
		}
		for _, s := range r.Specs {
			if !s.learned.HasStates() {
				continue
			}
			if err := w.draft(ctx, s, mine.HeldOut{}); err != nil {
				return nil, err
			}
			judged, err := s.heldOut.Judge(s.Spec, w.End)
			if err != nil {
				return nil, err
			}
			sum := sums[s.Guard.Name]
			sums[s.Guard.Name] = mine.HeldOut{Instances: sum.Instances + judged.Instances, Flagged: sum.Flagged + judged.Flagged}
		}
	}
	return sums, nil
}

// play finds the rules, and maps the recording for them. The specifications have no drafts yet.
func (w Watch) play(ctx context.Context, isHeldOut func(id string) bool, log *slog.Logger) (*Result, error) {
	r := &Result{Guards: w.Plan.Guards(isHeldOut)}
	m, err := mapping.Parse("the mapping", r.Mapping())
	if err != nil {
		return nil, fmt.Errorf("%w: leave the table out with --without, or name other columns", err)
	}
	byName := map[string]*Spec{}
	for _, g := range r.All {
		both := ingest.NewDiscoveries(m, []string{g.Name, g.Name}, true)
		byName[g.Name] = &Spec{Guard: g, learned: both[0], heldOut: both[1]}
		r.Specs = append(r.Specs, byName[g.Name])
	}
	look := func(at source.Place, step *spexv1.TransitionRequest) error {
		s := byName[step.Spec]
		if s == nil {
			return nil
		}
		s.prepare(step)
		if isHeldOut(step.Id) {
			return ingest.Discoveries{s.heldOut}.Look(at, step)
		}
		return ingest.Discoveries{s.learned}.Look(at, step)
	}
	pipeline, err := ingest.New(ingest.Options{Mapping: m, Log: log, Look: look, Recorded: playback{w.Recording}})
	if err != nil {
		return nil, err
	}
	err = pipeline.Run(ctx)
	r.Counts = pipeline.Counts()
	return r, err
}

// prepare tells a discovery that no action changes a state, and that the sums of a table are unknown if the sample lacks its rows.
func (s *Spec) prepare(step *spexv1.TransitionRequest) {
	if step.Snapshot {
		s.Rows++
	}
	if step.Action != "" && step.Once == nil {
		step.Once = &typesv1.Once{}
	}
	if step.Past == nil {
		return
	}
	isUnknown := func(action string) bool {
		return slices.ContainsFunc(s.Guard.Stays, func(stay guess.Stay) bool { return stay.Action == action && stay.Of.Partial() != "" })
	}
	past := proto.CloneOf(step.Past)
	past.Actions = slices.DeleteFunc(past.Actions, isUnknown)
	past.OpeningActions = slices.DeleteFunc(past.OpeningActions, isUnknown)
	past.Steps = slices.DeleteFunc(past.Steps, func(earlier *typesv1.PastStep) bool { return isUnknown(earlier.Action) })
	step.Past = past
}

// draft sets the Draft of a specification.
func (w Watch) draft(ctx context.Context, s *Spec, promise mine.HeldOut) error {
	d := s.learned
	g := s.Guard
	entered := d.Entered()
	for _, n := range entered {
		s.Changes += n
	}
	if g.History != nil {
		d.Trace(g.History.Lives)
	}
	advice := &d.Advice
	advice.OnlyTimes = true
	advice.HeldOut = &promise
	advice.Doubts = func(mine.Rule) bool { return w.Lasted < DeadlineWatch }
	for _, stay := range g.Stays {
		if !stay.IsEvent() {
			advice.Ignored = append(advice.Ignored, stay.Action)
		}
	}
	advice.Drops = func(r mine.Rule) bool {
		return slices.ContainsFunc(r.Expect, func(action string) bool { return slices.Contains(advice.Ignored, action) })
	}
	advice.Stays = func(def *spec.Specification, counts map[string]map[string]int64) (stays []spec.Stay) {
		g.Settle(guess.Steps{States: statesOfRows(def, entered), Transitions: def.Transitions, Entered: entered, Stays: counts, DeletedIn: d.DeletedIn()})
		advice.Hints = g.Hints
		for _, stay := range g.Stays {
			stays = append(stays, spec.Stay{Actions: []string{stay.Action}, States: stay.States})
		}
		return stays
	}
	draft, err := d.Draft(ctx, w.End, nil)
	if err != nil {
		return fmt.Errorf("the specification of %s: %w", g.Table, err)
	}
	draft.Text = explained(draft.Text, g.Stays)
	s.Draft = draft
	return nil
}

// statesOfRows leaves out an initial state that only stands before those in which rows begin.
func statesOfRows(def *spec.Specification, entered map[string]int64) []string {
	states := def.States()
	leaves := func(t spec.Transition) bool { return t.From == def.InitialState && t.Action != spec.Internal }
	if len(states) == 1 || entered[def.InitialState] > 0 || slices.ContainsFunc(def.Transitions, leaves) {
		return states
	}
	return slices.DeleteFunc(states, func(state string) bool { return state == def.InitialState })
}

// explained adds to the line of each stay what it means.
func explained(text []byte, stays []guess.Stay) (out []byte) {
	for line := range bytes.Lines(text) {
		for _, stay := range stays {
			if bytes.HasPrefix(line, []byte("  - {action: "+stay.Action+", in: ")) {
				line = fmt.Appendf(nil, "%s  # %s\n", bytes.TrimSuffix(line, []byte("\n")), termtext.Visible(stay.Means))
			}
		}
		out = append(out, line...)
	}
	return out
}
