package triage

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/verdict/lookup"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// Rollout is the kind of the blind spot that shows an open rollout. Somebody has asked for the rollout, so its state is always known,
	// and it fails no gate.
	Rollout = "rollout"
	// Suspended is the kind of the blind spot that names the rules and timeouts which an ended rollout did not check. Its state is always
	// known too.
	Suspended = "suspended"
	// Exposed is the kind of an internal part in which a shard counts the instances of older versions that could be accused of what the
	// newest version allows.
	Exposed = "exposed"

	// maxSuspended bounds the rules and timeouts that a sentence names.
	maxSuspended = 10
)

// addRollouts adds a blind spot for each open or just ended rollout to resp, and the number of open ones to its headline. resp.Summary must
// be set.
func (f ListInput) addRollouts(resp *spexv1.ListDeviationsResponse) {
	open := 0
	for _, c := range resp.Checked {
		v := f.Specs[c.Spec].newest()
		r := v.Definition.GetRollout()
		if r == nil {
			resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, f.endedRollout(c.Spec)...)
			continue
		}
		open++
		text := fmt.Sprintf("A rollout is open since %s: steps may follow version %d or the new file.", v.Applied.UTC().Format("2006-01-02 15:04:05Z"), r.FromVersion)
		if len(r.Suspended) > 0 {
			text += " Not checked meanwhile: " + NameSuspended(r.Suspended) + "."
		}
		b := rolloutSpot(Rollout, c.Spec, v, text)
		b.Since = b.FirstTime
		resp.MarkedBlindSpots = append(resp.MarkedBlindSpots, b)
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
	b := rolloutSpot(Suspended, spec, v, text)
	b.Where = fmt.Sprintf("spec_version == %d", v.Number)
	return []*spexv1.BlindSpot{b}
}

// rolloutSpot returns a blind spot of the kind Rollout or Suspended for the rollout version v.
func rolloutSpot(kind, spec string, v *Version, text string) *spexv1.BlindSpot {
	b := &spexv1.BlindSpot{
		Id: ledger.IDOf(spec, kind), Kind: kind, Spec: spec, SpecVersion: v.Number, State: Known, Text: text,
		FirstTime: Timestamp(v.Applied.UnixNano()),
	}
	guideOf(b).describe(b)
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
// versions are still at risk, and that a rollout avoids this.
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
	d.Advice = fmt.Sprintf("The newest version allows this, and the change could still accuse %s of older versions. "+
		"'spex spec apply --rollout' allows both ways during a deployment.",
		wording.Count(exposed, "running instance"))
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
