package triage

import (
	"maps"
	"slices"
	"strings"

	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// maxOwners bounds the owners that a response names.
	maxOwners = 200
	// minIDPrefix is the shortest word that is compared with ids. A ticket's number would match some of them by chance.
	minIDPrefix = 6
)

// Searches reports whether a request selects by words or by owner. A server whose response has no facets has ignored that.
func Searches(req *spexv1.ListDeviationsRequest) bool {
	return req.GetSearch() != "" || req.GetOwner() != "" || req.GetUnassigned()
}

// filter applies the fields of a request that select lines, and that change neither the summary nor its gates.
func (f Findings) filter(req *spexv1.ListDeviationsRequest, list []*spexv1.DeviationInfo) ([]*spexv1.DeviationInfo, *spexv1.DeviationFacets) {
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
	if req.GetUnreviewed() && !unsettled(d) {
		return false
	}
	return len(req.GetStates()) == 0 || slices.Contains(req.GetStates(), d.State)
}

// mentions reports whether a deviation has all words, which are in lower case. It reads only what the outline of a deviation has.
func (f Findings) mentions(d *spexv1.DeviationInfo, words []string) bool {
	if len(words) == 0 {
		return true
	}
	description := f.Specs[d.Spec].descriptionOf(d.Rule, d.SpecVersion)
	d.RuleTitle = wording.Title(description)
	texts := []string{d.Spec, d.Kind, d.Rule, Caption(d), description, d.GetTriage().GetOwner(), d.GetTriage().GetNote()}
	text := strings.ToLower(strings.Join(texts, " "))
	for _, word := range words {
		word = strings.Trim(word, `:"→…`) // people paste titles as they see them
		namesID := len(word) >= minIDPrefix && strings.HasPrefix(d.Id, word)
		if !namesID && !strings.Contains(text, word) {
			return false
		}
	}
	return true
}
