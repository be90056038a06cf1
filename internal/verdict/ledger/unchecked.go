package ledger

import statev1 "github.com/spexio/spex/proto/spex/state/v1"

// An entry of the kind Unchecked with a rule counts the instances for which that rule was unchecked. Its Key.Reason is the
// typesv1.UncheckedReason of their first finding, or one of the numbers in this file.

// The values of typesv1.Finding.ListedAs: the entry of the list of deviations that stands for an unchecked finding, if it is not the entry
// of its rule. They are stored, and users see them.
const (
	AsAdoption = "adoption"
	AsUnseen   = "unseen"
	AsRestored = "restored"
	AsPossible = "possible"
	// AsEarlier is for a finding whose cause the entry of its rule has counted already, at an earlier step of the instance.
	AsEarlier = "earlier"
)

// These values of Key.Reason are stored, and lie above those of typesv1.UncheckedReason.
const (
	// repeatsReason counts the further findings of instances whose first finding is counted already.
	repeatsReason = 100 + iota
	// adoptionReason and unseenReason count the findings with AsAdoption and AsUnseen. Their keys have no version, since an instance takes
	// its unknown past along to the next one.
	adoptionReason
	unseenReason
)

// listedAs returns the key that counts an unchecked finding with the key k and a value of ListedAs. It returns false if a restore, a
// possible deviation or an earlier finding stands for the finding: these have their own counts.
func (k Key) listedAs(entry string) (Key, bool) {
	switch entry {
	case AsAdoption:
		k.Version, k.Reason = 0, adoptionReason
	case AsUnseen:
		k.Version, k.Reason = 0, unseenReason
	case AsRestored, AsPossible, AsEarlier:
		return k, false
	}
	return k, true
}

// UnknownPast returns AsAdoption or AsUnseen if the key counts the findings of a rule that are listed so, and otherwise "".
func (k Key) UnknownPast() string {
	switch {
	case k.Kind != Unchecked || k.Rule == "":
	case k.Reason == adoptionReason:
		return AsAdoption
	case k.Reason == unseenReason:
		return AsUnseen
	}
	return ""
}

// CountsRepeats reports whether TakeRepeat counts under the key.
func (k Key) CountsRepeats() bool {
	return k.Kind == Unchecked && k.Rule != "" && k.Reason == repeatsReason
}

// TakeRepeat counts the report of a rule that is unchecked once more for an instance, or its withdrawal. Such a report is not in the feed.
// Its entry tells when the rule was last unchecked, apart from the findings that are withdrawn.
func (l Ledger) TakeRepeat(r *statev1.ReportRecord) {
	k, _ := KeyOf(r)
	k.Reason = repeatsReason
	l.Add(entryOf(k, r))
}
