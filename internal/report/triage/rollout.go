package triage

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// Rollout is the kind of the blind spot that shows an open rollout. Somebody has asked for the rollout, so its state is known,
	// and it fails no gate, until it has been open for rolloutLasts.
	Rollout = "rollout"
	// Suspended is the kind of the blind spot that names the rules and timeouts which an ended rollout did not check. Its state is always
	// known too.
	Suspended = "suspended"
	// Exposed is the kind of an internal part in which a shard counts the instances of older versions that could be accused of what the
	// newest version allows.
	Exposed = "exposed"

	// maxSuspended bounds the rules and timeouts that a sentence names.
	maxSuspended = 10
	// rolloutLasts is how long a deployment may take.
	rolloutLasts = 24 * time.Hour
)

// rolloutBegan returns when the open rollout of a specification began. A correction does not count, unless the rollout ends by itself:
// one deployment may follow the next all day.
func (s Spec) rolloutBegan() (began time.Time) {
	for _, v := range s.Versions {
		r := v.Definition.GetRollout()
		if r == nil || r.FromVersion != s.newest().Definition.Rollout.FromVersion {
			break
		}
		if began = v.Applied; r.FinishAfter != nil {
			break
		}
	}
	return began
}

// openRollout returns the blind spot for the open rollout of a specification, without a state, and whether it has been open for too long.
// It returns nil if there is none.
func (f ListInput) openRollout(name string, now time.Time) (b *spexv1.BlindSpot, overdue bool) {
	v := f.Specs[name].newest()
	r := v.Definition.GetRollout()
	if r == nil {
		return nil, false
	}
	began := f.Specs[name].rolloutBegan()
	b = &spexv1.BlindSpot{Kind: Rollout, Spec: name, SpecVersion: v.Number, FirstTime: Timestamp(began.UnixNano()), Since: Timestamp(began.UnixNano())}
	b.Text = fmt.Sprintf("A rollout is open since %s: steps may follow version %d or the new file.", began.UTC().Format("2006-01-02 15:04:05Z"), r.FromVersion)
	if len(r.Suspended) > 0 {
		b.Text += " Not checked meanwhile: " + NameSuspended(r.Suspended) + "."
	}
	if r.FinishAfter != nil {
		b.Text += fmt.Sprintf(" It ends by itself once no removed step was taken for %s.", spec.FormatDuration(r.FinishAfter.AsDuration()))
	}
	return b, now.Sub(began) >= rolloutLasts
}

// overdueRollouts returns a blind spot for each rollout that has been open for too long.
func (f ListInput) overdueRollouts(checked []*spexv1.Checked, now time.Time) (list []*spexv1.BlindSpot) {
	for _, c := range checked {
		if b, overdue := f.openRollout(c.Spec, now); overdue {
			b.Text += fmt.Sprintf(" That is more than a day: run 'spex spec rollout finish %s'.", c.Spec)
			list = append(list, b)
		}
	}
	return list
}

// addRollouts adds a known blind spot for each other open or just ended rollout to resp, and the number of these open ones to its headline.
// resp.Summary must be set.
func (f ListInput) addRollouts(resp *spexv1.ListDeviationsResponse, now time.Time) {
	open := 0
	for _, c := range resp.Checked {
		if b, overdue := f.openRollout(c.Spec, now); b == nil {
			resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, f.endedRollout(c.Spec)...)
		} else if !overdue {
			open++
			resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, asKnown(b))
		}
	}
	if open > 0 {
		resp.Summary.Headline += "; " + wording.Count(open, "rollout") + " open"
	}
}

// endedRollout returns a blind spot of the kind Suspended if the version before the newest one is a rollout version that has suspended
// rules or timeouts, and otherwise nil.
func (f ListInput) endedRollout(spec string) []*spexv1.BlindSpot {
	versions := f.Specs[spec].Versions
	if len(versions) < 2 || len(versions[1].Definition.GetRollout().GetSuspended()) == 0 {
		return nil
	}
	v := versions[1]
	text := fmt.Sprintf("The last rollout has ended. Not checked during it, and for the instances that keep its version %d: %s.",
		v.Number, NameSuspended(v.Definition.Rollout.Suspended))
	return []*spexv1.BlindSpot{asKnown(&spexv1.BlindSpot{
		Kind: Suspended, Spec: spec, SpecVersion: v.Number, Text: text, FirstTime: Timestamp(v.Applied.UnixNano()),
		Where: fmt.Sprintf("spec_version == %d", v.Number),
	})}
}

// asKnown completes a blind spot of the kind Rollout or Suspended that needs no mark.
func asKnown(b *spexv1.BlindSpot) *spexv1.BlindSpot {
	b.Id, b.State = ledger.IDOf(b.Spec, b.Kind), Known
	guideOf(b).describe(b)
	b.Marks = nil
	return b
}

// NameSuspended joins the names of the rules and timeouts that a rollout suspends into one text. Beyond maxSuspended names, it says "and N
// more".
func NameSuspended(all []string) string {
	if len(all) <= maxSuspended {
		return strings.Join(all, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(all[:maxSuspended], ", "), len(all)-maxSuspended)
}

// cameWithRollout reports whether a rollout is open and the rule r is new or changed in it. Such a rule may not run until the new code is
// deployed.
func (s Spec) cameWithRollout(r *typesv1.Rule) bool {
	from := s.newest().Definition.GetRollout().GetFromVersion()
	return from != 0 && !slices.ContainsFunc(s.Versions, func(v *Version) bool { return v.Number == from && HasRule(v.Definition, r) })
}

// adviseRollout sets the Advice of a deviation that is open or back although the newest version allows it: how many instances of older
// versions are still at risk.
func (f ListInput) adviseRollout(d *spexv1.DeviationInfo) {
	allowed := d.Triage.GetByVersion() != 0 || f.Specs[d.Spec].newest().enables(d)
	if !allowed || !isOpenOrBack(d) {
		return
	}
	var exposed uint64
	for _, b := range f.BlindSpots {
		if b.Kind == Exposed && b.Spec == d.Spec {
			exposed += b.Count
		}
	}
	if exposed == 0 {
		d.Advice = "The newest version allows this."
		return
	}
	d.Advice = fmt.Sprintf("The newest version allows this, and the change could still accuse %s of older versions.", wording.Count(exposed, "running instance"))
	if !slices.ContainsFunc(f.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.Spec == d.Spec && b.Reason == cannotMove }) {
		d.Advice += " 'spex spec migrate' moves them."
	}
}

// enables reports whether this version allows the action of the forbidden step d in the state where another version has forbidden it. It
// disregards the target state, which is a guess if the step named none.
func (v *Version) enables(d *spexv1.DeviationInfo) bool {
	forItsAction := d.Reason == model.ReasonActionNotInSpec || d.Reason == model.ReasonActionNotEnabled
	if !forItsAction || v.Number == 0 || v.Number == d.SpecVersion {
		return false
	}
	if v.table == nil {
		v.table = lookup.New(v.Definition)
	}
	return v.table.Enables(d.Transition.GetFrom(), d.Transition.GetAction())
}
