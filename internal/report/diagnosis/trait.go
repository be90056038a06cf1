package diagnosis

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/spexio/spex/internal/spec"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// The kinds of attributes, and the relations that a trait can state between an attribute and a value. Users see them as the Kind and the
// Relation of a spexv1.Difference.
const (
	kindService    = "service"
	kindRelease    = "release"
	kindReplica    = "replica"
	kindMeta       = "meta"
	kindData       = "data"
	kindStepBefore = "step_before"
	// kindReleaseBefore is the release of the step before the offending step. It finds a release that skips a step, even if another service
	// then takes the offending step.
	kindReleaseBefore = "release_before"

	equal   = "="
	atLeast = ">="
	below   = "<"
	absent  = "absent"
)

// maxFields is the largest number of metadata fields, and of data fields, that a comparison looks at.
const maxFields = 100

// attribute is a property by which instances are compared, such as the sender's release or the metadata field "country". field is set only
// for the kinds kindMeta and kindData.
type attribute struct {
	kind, field string
}

// of returns the value of the attribute in a profile. If known is false, the profile counts neither for nor against a trait.
func (a attribute) of(p *peerv1.Profile) (value string, known bool) {
	switch a.kind {
	case kindMeta:
		return a.among(p.Meta)
	case kindData:
		value, known = a.among(p.Data)
		return value, known && p.Action != ""
	case kindService:
		value = p.Sender.GetService()
	case kindRelease:
		// The first release that names itself, or a reporter that does not, may be the cause.
		return p.Sender.GetRelease(), p.Happened != 0
	case kindReplica:
		value = p.Sender.GetReplica()
	case kindStepBefore:
		value = p.StepBefore
	case kindReleaseBefore:
		value = p.ReleaseBefore
	}
	return value, value != ""
}

// among returns the value of the attribute in fields, which are data or metadata. known is false if the field is absent only because its
// sender has left it out, or because its child row may still come.
func (a attribute) among(fields map[string]string) (value string, known bool) {
	value, present := fields[a.field]
	mayComeLater := strings.Contains(a.field, ".") && spec.LeftOutCovers(fields[spec.LeftOutKey], anyChildColumn)
	return value, present || !mayComeLater && !spec.LeftOutCovers(fields[spec.LeftOutKey], a.field)
}

// anyChildColumn is a wildcard in the list of left-out fields (spec.LeftOutKey) of a profile. It covers the columns of the child rows that the
// instance does not have yet, so that they count as unknown and not as absent.
const anyChildColumn = "*.*"

// attributesOf returns the attributes by which some profiles can be compared. The order is one of preference: of two attributes that
// explain a deviation equally well, the earlier one tells the user more.
func attributesOf(profiles []*peerv1.Profile) []attribute {
	list := []attribute{{kind: kindService}, {kind: kindRelease}, {kind: kindReplica}}
	add := func(kind string, fields func(*peerv1.Profile) map[string]string) {
		counts := map[string]int{}
		for _, p := range profiles {
			for name := range fields(p) {
				counts[name]++
			}
		}
		delete(counts, spec.LeftOutKey)
		names := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(counts[b]-counts[a], cmp.Compare(a, b)) })
		for _, name := range names[:min(len(names), maxFields)] {
			list = append(list, attribute{kind: kind, field: name})
		}
	}
	add(kindMeta, (*peerv1.Profile).GetMeta)
	add(kindData, (*peerv1.Profile).GetData)
	return append(list, attribute{kind: kindStepBefore}, attribute{kind: kindReleaseBefore})
}

// trait is a statement about an attribute that is true of some instances, such as "release = v7", "amount >= 500" or "country is absent".
type trait struct {
	attribute
	relation, value string
	// bound is the value as a number, for atLeast and below.
	bound float64
}

func (t trait) isRange() bool { return t.relation == atLeast || t.relation == below }

// changesWithTime reports whether old instances differ from new instances in a trait as a matter of course. Ranges of metadata do,
// since serial numbers and times grow.
func (t trait) changesWithTime() bool {
	switch t.kind {
	case kindRelease, kindReplica, kindReleaseBefore:
		return true
	case kindMeta:
		return t.isRange()
	}
	return false
}

func (t trait) holds(p *peerv1.Profile) (holds, known bool) {
	// The correct instances of that time may be pruned, so that whatever was usual at that time would get the blame.
	if p.Outlived && t.changesWithTime() {
		return false, false
	}
	value, known := t.of(p)
	if t.relation == equal || t.relation == absent {
		return value == t.value, known
	}
	n, isNumber := number(value)
	return isNumber && (n >= t.bound) == (t.relation == atLeast), known
}

func number(text string) (float64, bool) {
	n, err := strconv.ParseFloat(text, 64)
	return n, err == nil && !math.IsNaN(n)
}

// traits returns the traits of an attribute that are worth a statistical test. It does not look at which profiles are affected, so the
// number of traits is the right number of tests for Bonferroni's correction.
func (a attribute) traits(profiles []*peerv1.Profile) (list []trait) {
	counts := map[string]int{}
	for _, p := range profiles {
		if value, known := a.of(p); known {
			counts[value]++
		}
	}
	if len(counts) < 2 {
		return nil
	}
	values := slices.Sorted(maps.Keys(counts))
	for _, value := range values {
		switch {
		case counts[value] < MinCompared:
		case value == "":
			list = append(list, trait{attribute: a, relation: absent})
		default:
			list = append(list, trait{attribute: a, relation: equal, value: value})
		}
	}
	return append(list, a.ranges(values)...)
}

// ranges returns the traits "at least x" and "below x" for each decile x of the distinct values of a field. It returns nil unless the
// values are numbers, and at least ten.
func (a attribute) ranges(values []string) (list []trait) {
	const parts = 10
	var numbers []trait
	for _, value := range values {
		n, isNumber := number(value)
		if isNumber {
			numbers = append(numbers, trait{a, atLeast, value, n})
		} else if value != "" {
			return nil
		}
	}
	if a.field == "" || len(numbers) < parts {
		return nil
	}
	slices.SortStableFunc(numbers, func(x, y trait) int { return cmp.Compare(x.bound, y.bound) })
	for i := 1; i < parts; i++ {
		t := numbers[i*len(numbers)/parts]
		list = append(list, t, trait{a, below, t.value, t.bound})
	}
	return list
}

// fraction says that have out of of cases meet a condition. Mostly, these are the profiles with a trait, among the profiles for which it is
// known whether they have it.
type fraction struct{ have, of int }

func (t trait) in(profiles []*peerv1.Profile) (f fraction) {
	for _, p := range profiles {
		holds, known := t.holds(p)
		if known {
			f.of++
		}
		if known && holds {
			f.have++
		}
	}
	return f
}

// having counts the profiles that pass a test.
func having(profiles []*peerv1.Profile, test func(*peerv1.Profile) bool) fraction {
	return fraction{len(filter(profiles, test)), len(profiles)}
}

func (f fraction) most() bool { return 2*f.have > f.of }

func (f fraction) share() float64 { return float64(f.have) / float64(max(f.of, 1)) }
