package triage

import (
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/possible"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxOwners bounds the owners that a response names.
	maxOwners = 200
	// minIDPrefix is the length of the shortest search word that is compared with the beginnings of ids. A shorter one, such as a ticket's
	// number, would match some ids by chance.
	minIDPrefix = 6
)

// Searches reports whether a request filters by search words or by owner. If the response to such a request has no Facets, the server has
// ignored these filters.
func Searches(req *spexv1.ListDeviationsRequest) bool {
	return req.GetSearch() != "" || req.GetOwner() != "" || req.GetUnassigned()
}

// filter returns the deviations that match the search words, the owner and the states in req, and the facets: the owners, and the matches
// in each state. These filters change neither the summary nor its gates.
func (f ListInput) filter(req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) ([]*spexv1.DeviationInfo, *spexv1.DeviationFacets) {
	facets := &spexv1.DeviationFacets{States: map[string]uint32{}, Owners: ownersOf(list)}
	words := strings.Fields(strings.ToLower(req.GetSearch()))
	var kept []*spexv1.DeviationInfo
	for _, d := range list {
		if !fitsOwner(req, d) || !f.mentions(d, words) {
			continue
		}
		facets.States[d.State]++
		if fitsState(req, d) {
			kept = append(kept, d)
		}
	}
	return kept, facets
}

func ownersOf(list []*spexv1.DeviationInfo) []string {
	seen := map[string]bool{}
	for _, d := range list {
		seen[d.GetTriage().GetOwner()] = true
	}
	delete(seen, "")
	owners := slices.Sorted(maps.Keys(seen))
	return owners[:min(len(owners), maxOwners)]
}

func fitsOwner(req *spexv1.ListDeviationsRequest, d *spexv1.DeviationInfo) bool {
	anybody := req.GetOwner() == "" && !req.GetUnassigned()
	return anybody || d.GetTriage().GetOwner() == req.GetOwner()
}

func fitsState(req *spexv1.ListDeviationsRequest, d *spexv1.DeviationInfo) bool {
	if req.GetUnreviewed() && !isOpenOrBack(d) {
		return false
	}
	return len(req.GetStates()) == 0 || slices.Contains(req.GetStates(), d.State)
}

// mentions reports whether each of the search words, which are in lower case, occurs in the texts of a deviation or begins its id. It reads
// only the fields that shards also send in an outline, the short form of a deviation. It sets d.RuleTitle.
func (f ListInput) mentions(d *spexv1.DeviationInfo, words []string) bool {
	if len(words) == 0 {
		return true
	}
	description := f.Specs[d.Spec].descriptionOf(d.Rule, d.SpecVersion)
	d.RuleTitle = wording.Title(description)
	texts := []string{d.Spec, d.Kind, d.Rule, Caption(d), description, d.GetTriage().GetOwner(), d.GetTriage().GetNote()}
	return hasWords(d.Id, texts, words)
}

// hasWords reports whether each of the search words, which are in lower case, occurs in the texts of an entry or begins its id.
func hasWords(id string, texts, words []string) bool {
	text := strings.ToLower(strings.Join(texts, " "))
	for _, word := range words {
		word = strings.Trim(word, `:"→…`) // people paste titles as they see them
		namesID := len(word) >= minIDPrefix && strings.HasPrefix(id, word)
		if !namesID && !strings.Contains(text, word) {
			return false
		}
	}
	return true
}

// MatchesFilters reports whether a blind spot matches the kinds, the owner, the search words and the states in req. A response has all
// blind spots, since the gates depend on them, so whoever shows it applies these filters. Only a possible deviation has a kind of
// deviation.
func MatchesFilters(req *spexv1.ListDeviationsRequest, b *spexv1.BlindSpot) bool {
	if len(req.GetKinds()) > 0 && !slices.Contains(req.GetKinds(), faultKindOf(b)) {
		return false
	}
	d := AsDeviation(b)
	texts := []string{b.Spec, b.Kind, Name(b), b.Title, b.Text, b.GetTriage().GetOwner(), b.GetTriage().GetNote()}
	return fitsOwner(req, d) && fitsState(req, d) && hasWords(b.Id, texts, strings.Fields(strings.ToLower(req.GetSearch())))
}

// faultKindOf returns the kind of deviation that a possible deviation would have if it were proved, and "" for other blind spots.
func faultKindOf(b *spexv1.BlindSpot) string {
	if b.Possible == nil {
		return ""
	}
	fault, _ := possible.KeyOf("", b.Spec, b.Possible).Fault()
	return fault.KindName()
}
