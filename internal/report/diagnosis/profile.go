// Package diagnosis finds out what the instances of a deviation have in common, and which of their steps look like a race.
//
// An instance is affected if it has a finding of the deviation, and its offending step is the step with that finding. Shards describe each
// sampled instance in a profile (peerv1.Profile), made from its history (impact.Story). A Study then looks for traits, such as "release =
// v7", that affected instances have more often than others.
//
// It compares like with like, since any other difference would be true and useless. The offending step of an affected instance is compared
// with a step of the same action in another instance. The step before a forbidden step is compared with the steps that have led other
// instances into the same state.
package diagnosis

import (
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/impact"
	"github.com/spexio/spex/internal/verdict/provenance"
	"github.com/spexio/spex/internal/verdict/rowsteps"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Offending returns the index in story.Steps of an instance's offending step, and the finding at that step. in lists the instance's
// findings of one deviation, and may be nil; the first of them whose step is in the story is chosen. The index is -1 if there is none.
func Offending(story impact.Story, in *statev1.Involvement) (int, *statev1.Charge) {
	for _, c := range in.GetCharges() {
		if at := slices.IndexFunc(story.Steps, func(st impact.Step) bool { return st.Seq == c.Seq }); at >= 0 {
			return at, c
		}
	}
	return -1, nil
}

// Profiler makes the profiles of instances, affected or not, for the diagnosis of one deviation.
type Profiler struct {
	Deviation *spexv1.DeviationInfo
	// Action is the most frequent action of the offending steps, as UsualAction returns it. Only the profiles of unaffected instances need
	// it.
	Action string
	// Now is the present time, in Unix nanoseconds.
	Now int64
}

// Profile describes the instance id, whose history is story: its metadata, and the sender, data and time of its offending step. For an
// unaffected instance, it describes a comparable step instead.
func (p Profiler) Profile(id string, story impact.Story) *peerv1.Profile {
	in := impact.Find(story.Involved, p.Deviation.GetId())
	profile := &peerv1.Profile{Affected: in != nil, Meta: shortened(story.Meta)}
	at, charge := Offending(story, in)
	before := at - 1
	if in == nil {
		at, before = p.comparableSteps(id, story)
	}
	if p.Deviation.GetKind() == triage.Timeout {
		for at > 0 && story.Steps[at].From == story.Steps[at].To {
			at--
		}
		before = at
	}
	encoding := story.Rules.Encoding()
	if before >= 0 {
		if encoding == nil { // if steps encode rows, the action before says only which table a program writes last
			profile.StepBefore = story.Steps[before].Action
		}
		profile.ReleaseBefore = story.Steps[before].Stamp.Release().Name()
	}
	if at < 0 {
		return profile
	}
	st := story.Steps[at]
	if encoding != nil {
		maps.Copy(profile.Meta, shortened(latestTexts(story.Steps[:at+1], encoding)))
		profile.Meta[spec.LeftOutKey] += "," + anyChildColumn
	}
	profile.Action = st.Action
	profile.Happened = st.Happened
	profile.Data = shortened(st.Data.Map())
	profile.Sender = st.Stamp.Sender()
	profile.Outlived = story.Retention > 0 && p.Now-st.Stored > story.Retention
	if charge != nil {
		profile.Waited = charge.Happened - st.Happened
		profile.Grown = grownFields(story.Steps[:at+1], st.Action)
	}
	if race := RaceAt(p.Deviation, story, at); race != nil {
		profile.Race = true
		profile.RaceOfSameAction = slices.ContainsFunc(story.Steps, func(o impact.Step) bool { return o.Seq == race.Seq && o.Action == st.Action })
	}
	return profile
}

// comparableSteps returns the indexes of the steps of an unaffected instance that are compared with the offending step and with the step
// before it. Each is -1 if there is no such step. Among several that fit, a hash of id chooses.
func (p Profiler) comparableSteps(id string, story impact.Story) (at, before int) {
	pick := func(fits func(impact.Step) bool) int {
		var places []int
		for i, st := range story.Steps {
			if fits(st) {
				places = append(places, i)
			}
		}
		if len(places) == 0 {
			return -1
		}
		return places[xxhash.Sum64String(id)%uint64(len(places))]
	}
	d := p.Deviation
	if d.GetKind() == triage.Timeout {
		at = pick(func(st impact.Step) bool { return st.To == d.GetInstanceState() })
		return at, at
	}
	at = pick(func(st impact.Step) bool { return st.Action == p.Action })
	if d.GetKind() != triage.Step {
		return at, at - 1
	}
	// Perhaps no correct instance has this action. Then what correct instances did in the same state is the closest thing.
	leaves := pick(func(st impact.Step) bool { return st.From == d.GetTransition().GetFrom() })
	if at < 0 {
		at = leaves
	}
	if leaves >= 0 {
		return at, leaves - 1
	}
	return at, pick(func(st impact.Step) bool { return st.To == d.GetTransition().GetFrom() })
}

// latestTexts returns the latest value of each text column in steps that encode rows; see package rowsteps. A column of a child row is
// named like payment.method. Status columns are left out, since how far an instance has come is no cause.
func latestTexts(steps []impact.Step, encoding rowsteps.Encoding) map[string]string {
	texts := map[string]string{}
	for _, st := range steps {
		m := encoding[st.Action]
		for column, value := range st.Data.All() {
			_, isNumber := number(value)
			_, _, isMark := rowsteps.DescribePresence(column, value)
			switch {
			case isNumber, isMark, column == spec.LeftOutKey:
			case m.Kind == rowsteps.Add:
				texts[m.Name+"."+column] = value
			case m.Kind == rowsteps.Row && column != rowsteps.StateField && !encoding.HasStatus(column):
				texts[column] = value
			}
		}
	}
	return texts
}

// shortened returns a copy of fields in which long values are cut off, so that a sample of profiles fits into a message.
func shortened(fields map[string]string) map[string]string {
	const maxValue = 64
	short := make(map[string]string, len(fields))
	for name, value := range fields {
		short[name] = value
		if name == spec.LeftOutKey {
			short[name] = spec.LeftOutList(spec.LeftOutNames(value))
		} else if len(value) > maxValue {
			short[name] = provenance.Clean(value, maxValue) + "…"
		}
	}
	return short
}

// isBeginning reports whether an action begins an instance.
func isBeginning(action string) bool { return action == spec.Initialisation }
