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
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/draft/discover"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/safetext"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// One part of the instances in heldOutParts is held out at a time, until enoughHeldOut of the first table are judged.
const heldOutParts, enoughHeldOut = 5, 150

// A Watch is one that has ended.
type Watch struct {
	Plan      *guess.Plan
	Recording *Recording
	End       time.Time
	Lasted    time.Duration
	// AllRules keeps all rules that held.
	AllRules bool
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
	// Rows counts the existing rows of the sample.
	Rows int

	// learned has the instances that the draft is made from, and heldOut the others.
	learned, heldOut *discover.Discovery
	stays            []guess.Stay
}

// Draft returns the mapping and the specifications. It may be called once.
func (w Watch) Draft(ctx context.Context) (*Result, error) {
	if err := w.Plan.Observe(w.Recording.watch(), w.End); err != nil {
		return nil, err
	}
	trace, err := w.trace(ctx)
	if err != nil {
		return nil, err
	}
	promises, err := w.promises(ctx, trace)
	if err != nil {
		return nil, err
	}
	r, err := w.discover(ctx, trace, func(string) bool { return false }, w.Log)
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
func (w Watch) promises(ctx context.Context, trace *guess.Trace) (map[string]mine.HeldOut, error) {
	sums := map[string]mine.HeldOut{}
	for part := range uint32(heldOutParts) {
		if len(w.Recording.commits) == 0 || sums[w.Plan.Nodes[0].Name].Instances >= enoughHeldOut {
			break
		}
		isHeldOut := func(id string) bool { return crc32.ChecksumIEEE([]byte(id))%heldOutParts == part }
		r, err := w.discover(ctx, trace, isHeldOut, slog.New(slog.DiscardHandler))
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

func parse(gs *guess.Guards) (*mapping.Mapping, error) {
	m, err := mapping.Parse("the mapping", gs.Mapping())
	if err != nil {
		return nil, fmt.Errorf("%w: leave the table out with --without, or name other columns", err)
	}
	return m, nil
}

// play maps the recording.
func (w Watch) play(ctx context.Context, m *mapping.Mapping, log *slog.Logger, look func(source.Place, *spexv1.TransitionRequest) error) (ingest.Counts, error) {
	pipeline, err := ingest.New(ingest.Options{Mapping: m, Log: log, Look: look, Recorded: playback{w.Recording}})
	if err != nil {
		return ingest.Counts{}, err
	}
	err = pipeline.Run(ctx)
	return pipeline.Counts(), err
}

// trace shows in which states the rows were written.
func (w Watch) trace(ctx context.Context) (*guess.Trace, error) {
	m, err := parse(w.Plan.Survey())
	if err != nil {
		return nil, err
	}
	trace := &guess.Trace{}
	_, err = w.play(ctx, m, slog.New(slog.DiscardHandler), func(_ source.Place, step *spexv1.TransitionRequest) error {
		trace.Add(step)
		return nil
	})
	return trace, err
}

// discover finds the rules, and maps the recording for them. The specifications have no drafts yet.
func (w Watch) discover(ctx context.Context, trace *guess.Trace, isHeldOut func(id string) bool, log *slog.Logger) (*Result, error) {
	r := &Result{Guards: w.Plan.Guards(guess.Choice{Trace: trace, HeldOut: isHeldOut, All: w.AllRules})}
	m, err := parse(r.Guards)
	if err != nil {
		return nil, err
	}
	byName := map[string]*Spec{}
	for _, g := range r.All {
		both := newDiscoveries(m, g.Name, g.Name)
		byName[g.Name] = &Spec{Guard: g, learned: both[0], heldOut: both[1], stays: g.Stays()}
		r.Specs = append(r.Specs, byName[g.Name])
	}
	look := func(at source.Place, step *spexv1.TransitionRequest) error {
		s := byName[step.Spec]
		if s == nil {
			return nil
		}
		s.prepare(step)
		if isHeldOut(step.Id) {
			return discover.Discoveries{s.heldOut}.Look(at, step)
		}
		return discover.Discoveries{s.learned}.Look(at, step)
	}
	r.Counts, err = w.play(ctx, m, log, look)
	return r, err
}

// newDiscoveries returns a discovery of the watch for each of some specifications.
func newDiscoveries(m *mapping.Mapping, names ...string) discover.Discoveries {
	all := discover.NewDiscoveries(m, names, true)
	for _, d := range all {
		d.Advice.IsLive = true
	}
	return all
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
		return slices.ContainsFunc(s.stays, func(stay guess.Stay) bool { return stay.Action == action && stay.Of.Partial() != "" })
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
	if g.History != nil {
		d.Trace(g.History.Lives)
	}
	d.Advice.Advice = mine.Advice{OnlyHints: true, Hints: g.Hints, HeldOut: &promise}
	d.Advice.Unseen = map[spec.Transition]string{}
	for _, o := range g.Openings {
		t := spec.Transition{From: o.From, To: o.To}
		if o.From != "" {
			t.Action = o.To
		}
		d.Advice.Unseen[t] = leftOpen + o.Why
	}
	d.Advice.Stays = []spec.Stay{}
	var ofRows spec.Stay
	for _, stay := range s.stays {
		if stay.IsMove {
			d.Advice.Stays = append(d.Advice.Stays, spec.Stay{Actions: []string{stay.Action}})
		} else {
			ofRows.Actions = append(ofRows.Actions, stay.Action)
		}
	}
	if len(ofRows.Actions) > 0 {
		d.Advice.Stays = append(d.Advice.Stays, ofRows)
	}
	draft, err := d.Draft(ctx, w.End, nil)
	if err != nil {
		return fmt.Errorf("the specification of %s: %w", g.Table, err)
	}
	line := "  - " + ofRows.String()
	draft.Text = bytes.Replace(draft.Text, []byte(line), []byte("  # These steps of the mapping only bring the rows to the rules.\n"+line), 1)
	for _, stay := range s.stays {
		if stay.Why != "" {
			line := "  - " + spec.Stay{Actions: []string{stay.Action}}.String()
			draft.Text = bytes.Replace(draft.Text, []byte(line+"\n"), []byte(line+"  # "+leftOpen+safetext.Visible(stay.Why)+"\n"), 1)
		}
	}
	s.setDraft(draft)
	return nil
}

// leftOpen begins the comment of a guess.Opening.
const leftOpen = "not seen, but left open "

// Open returns the reasons of the openings. It reads the text, in which they outlast amendments until somebody removes them.
func (s *Spec) Open() (reasons []string) {
	for line := range strings.Lines(string(s.Text)) {
		_, why, isOpen := strings.Cut(strings.TrimSpace(line), leftOpen)
		if isOpen && !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	return reasons
}

// setDraft also makes the guard forget the limits that the draft lacks.
func (s *Spec) setDraft(draft *mine.Draft) {
	s.Draft = draft
	g := s.Guard
	g.Limits = slices.DeleteFunc(g.Limits, func(text string) bool {
		return !slices.ContainsFunc(draft.Rules, func(r mine.Rule) bool { return strings.Contains(r.Says, text) })
	})
	g.BrieflyTimed = slices.DeleteFunc(g.BrieflyTimed, func(state string) bool { return !guess.IsTimed(draft.Spec, state) })
}

// Unaccused returns the rows that seem stuck, although they break no time limit of the draft: their state's limit is left out, or is far
// above the waits of the watch.
func (s *Spec) Unaccused() (all []guess.Lingering) {
	isLate := func(row mine.Exception, rules []mine.Rule) bool {
		return slices.ContainsFunc(rules, func(r mine.Rule) bool { return r.Require == "" && r.HasException(row.ID) })
	}
	drafted := slices.Concat(s.Timeouts, s.Rules)
	for _, l := range s.Guard.Lingering {
		l.Rows = slices.DeleteFunc(slices.Clone(l.Rows), func(row mine.Exception) bool {
			return isLate(row, drafted) || !l.IsUnusual && !isLate(row, s.Others)
		})
		if len(l.Rows) > 0 {
			all = append(all, l)
		}
	}
	return all
}
