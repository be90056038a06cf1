package discover

import (
	"cmp"
	"slices"
	"strings"
	"time"
	"unique"

	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxKeptSteps bounds the steps that are kept to mine rules from. Instances that are only found may take half, so that changes have room.
const maxKeptSteps = 1_000_000

// keptInstances has what a Discovery has seen of each instance, to mine rules from. After a gap, an instance is kept as another one
// that is adopted.
type keptInstances struct {
	all []*keptInstance
	// open has those that may get further steps.
	open map[string]*keptInstance
	// steps counts those that are kept, and left the others.
	steps, left int
	// first and last are the times of the changes.
	first, last time.Time
}

type keptInstance struct {
	id, state string
	meta      rules.Data
	start     logcheck.Start
	past      *statev1.PastPart
	steps     []keptStep
	// closed is set if the instance was not followed beyond until.
	closed bool
	until  time.Time
}

type keptStep struct {
	action, to string
	at         time.Time
	data       rules.Data
}

func interned(name string) string { return unique.Make(name).Value() }

// take keeps a step that Spex would not drop as a repetition.
func (k *keptInstances) take(step *spexv1.TransitionRequest) {
	var at time.Time
	if step.EventTime != nil {
		at = step.EventTime.AsTime()
	}
	in, to := k.open[step.Id], cmp.Or(step.ToState, step.Action)
	found := step.Snapshot || step.Resync || ingest.IsAside(step)
	if !found && !at.IsZero() {
		if k.first.IsZero() || at.Before(k.first) {
			k.first = at
		}
		k.last = slices.MaxFunc([]time.Time{k.last, at}, time.Time.Compare)
	}
	switch {
	case step.Forget:
		k.close(in, at)
	case found:
		k.find(in, step, at)
	case in == nil && (step.Once != nil || step.SkipUnknown && !step.Begins):
	case step.Once != nil:
		k.add(in, step, in.state, at)
	case in == nil && step.Begins && step.Action == "":
		k.begin(nil, step, logcheck.Start{State: to, Time: at})
	case in == nil && step.Begins:
		k.add(k.begin(nil, step, logcheck.Start{Time: at}), step, to, at)
	case step.FromState != "" && (in == nil || in.state != step.FromState):
		k.add(k.begin(in, step, logcheck.Start{State: step.FromState, Adopted: true, Time: at}), step, to, at)
	case in == nil:
		k.begin(nil, step, logcheck.Start{State: to, Adopted: true, Time: at})
	default:
		k.add(in, step, to, at)
	}
}

// find takes an instance that exists, or a part of its past.
func (k *keptInstances) find(in *keptInstance, step *spexv1.TransitionRequest, at time.Time) {
	past := step.Past
	switch {
	case in == nil && ingest.IsAside(step):
	case in == nil && k.steps >= maxKeptSteps/2:
		k.left += 1 + len(past.GetSteps())
		return
	case in == nil, step.Resync:
		in = k.begin(in, step, logcheck.Start{State: cmp.Or(step.ToState, step.Action), Adopted: true, Time: at})
	case past == nil || past.Continues:
	case !in.start.Adopted: // all its steps were seen
		return
	case len(in.steps) > 0:
		in = k.begin(in, step, logcheck.Start{State: in.state, Adopted: true, Time: k.last})
	}
	if in == nil || past == nil || past.Continues && !in.past.GetMore() {
		return
	}
	if !past.Continues {
		in.past = &statev1.PastPart{Actions: past.Actions, OpeningActions: past.OpeningActions, FinalAction: past.FinalAction}
	}
	if k.steps += len(past.Steps); k.steps >= maxKeptSteps {
		in.past, k.left = nil, k.left+len(past.Steps)
		return
	}
	in.past.More = past.More
	for _, earlier := range past.Steps {
		row := &statev1.PastRow{Action: interned(earlier.Action), Data: string(rules.DataOf(earlier.Data)), Once: earlier.Once}
		if earlier.EventTime != nil {
			row.EventTime = earlier.EventTime.AsTime().UnixNano()
		}
		in.past.Steps = append(in.past.Steps, row)
	}
}

// begin returns a new instance, which takes the place of an old one unless that is nil. It returns nil if there is no room.
func (k *keptInstances) begin(old *keptInstance, step *spexv1.TransitionRequest, start logcheck.Start) *keptInstance {
	k.close(old, time.Time{})
	if k.steps >= maxKeptSteps {
		k.left++
		return nil
	}
	start.State = interned(start.State)
	in := &keptInstance{id: strings.Clone(step.Id), state: start.State, meta: rules.DataOf(step.Meta), start: start}
	if old != nil {
		in.meta = old.meta
	}
	k.all, k.open[in.id], k.steps = append(k.all, in), in, k.steps+1
	return in
}

// add adds a step to an instance, which may be nil.
func (k *keptInstances) add(in *keptInstance, step *spexv1.TransitionRequest, to string, at time.Time) {
	switch {
	case in == nil, step.Action == "" && to == in.state:
	case k.steps >= maxKeptSteps:
		k.left++
		k.close(in, time.Time{})
	default:
		in.state, k.steps = interned(to), k.steps+1
		in.steps = append(in.steps, keptStep{interned(cmp.Or(step.Action, to)), in.state, at, rules.DataOf(step.Data)})
	}
}

// close ends the observation of an instance, which may be nil: at a time, or else at its last step.
func (k *keptInstances) close(in *keptInstance, at time.Time) {
	if in == nil {
		return
	}
	if in.closed, in.until = true, at; at.IsZero() && len(in.steps) > 0 {
		in.until = in.steps[len(in.steps)-1].at
	}
	delete(k.open, in.id)
}

// instance returns the i-th instance. No observation goes beyond now.
func (d *Discovery) instance(i int, now time.Time) mine.Instance {
	k := d.kept
	in := k.all[i]
	out := mine.Instance{Plan: logcheck.Plan{Case: eventlog.Case{ID: in.id, Meta: in.meta.Map()}, Start: in.start, After: 1}, Until: k.last}
	if in.closed {
		out.Until = in.until
	} else if d.Advice.IsLive && !k.last.IsZero() {
		out.Until = now
	}
	if out.Until.After(now) {
		out.Until = now
	}
	if in.start.Adopted && in.start.Time.IsZero() {
		out.Start.Time = k.first
	}
	if !in.past.GetMore() { // else its totals are not known
		out.Past = in.past
	}
	for n, st := range in.steps {
		out.Events = append(out.Events, eventlog.Event{Time: st.at, Data: st.data})
		out.Steps = append(out.Steps, logcheck.Step{Action: st.action, To: st.to, Event: n})
	}
	return out
}
