package model

import (
	"context"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// diagnose returns the diagnosis of a deviation, or nil. The deviation is worth showing without it.
func diagnose(ctx context.Context, a *cli.App, c *client.Client, id string) *spexv1.DiagnoseResponse {
	resp, err := c.Diagnose(ctx, &spexv1.DiagnoseRequest{Id: id})
	if err == nil {
		return resp
	}
	a.Warnf("could not find out what its instances have in common: %v", err)
	return nil
}

// diagnosisJSON says what the instances of a deviation have in common.
type diagnosisJSON struct {
	Lines        []string           `json:"lines"`         // the differences, the races and the first release in sentences
	Affected     affectedCountsJSON `json:"affected"`      // how many instances it has
	FirstRelease string             `json:"first_release"` // the release in which it was first seen; empty if that is not known
	Differences  []differenceJSON   `json:"differences"`   // up to three that chance does not explain, the clearest first
	Compared     uint32             `json:"compared"`      // how many affected instances were compared
	ComparedWith uint32             `json:"compared_with"` // with how many others
	Races        uint32             `json:"races"`         // how many of the compared instances have a likely race
}

// affectedCountsJSON counts the instances of a deviation.
type affectedCountsJSON struct {
	Instances        uint64 `json:"instances"`         // the affected instances that exist
	AtLeast          bool   `json:"at_least"`          // not all of them could be counted
	Pruned           uint64 `json:"pruned"`            // the affected instances that were pruned since
	Deleted          uint64 `json:"deleted"`           // the same for deletions
	Erased           uint64 `json:"erased"`            // the same for erasures
	UnlistedFindings uint64 `json:"unlisted_findings"` // the findings that these numbers do not cover
}

// differenceJSON is something that the affected instances have more often than others.
type differenceJSON struct {
	Kind          string  `json:"kind"`            // `service`, `release`, `replica`, `meta`, `data`, `step_before` or `release_before`
	Field         string  `json:"field"`           // for `meta` and `data`: the name of the field
	Relation      string  `json:"relation"`        // `=`, `>=`, `<` or `absent`
	Value         string  `json:"value"`           // what they have
	Share         float64 `json:"share"`           // the part of the affected instances that have it, from 0 to 1
	ShareOfAll    float64 `json:"share_of_all"`    // the same for all comparable instances
	ShareOfOthers float64 `json:"share_of_others"` // the same for the unaffected ones
	Text          string  `json:"text"`            // all this in words
}

func diagnosisToJSON(d *spexv1.DiagnoseResponse) *diagnosisJSON {
	if d == nil {
		return nil
	}
	differences := cli.MapSlice(d.GetDifferences(), func(x *spexv1.Difference) differenceJSON {
		return differenceJSON{x.GetKind(), x.GetField(), x.GetRelation(), x.GetValue(), x.GetShare(), x.GetShareOfAll(), x.GetShareOfOthers(), x.GetText()}
	})
	return &diagnosisJSON{
		Lines: d.GetLines(), Affected: affectedCountsToJSON(d.GetAffected()), FirstRelease: d.GetFirstRelease().GetRelease(),
		Differences: differences, Compared: d.GetCompared(), ComparedWith: d.GetComparedWith(), Races: d.GetRaces(),
	}
}

func affectedCountsToJSON(c *spexv1.AffectedCounts) affectedCountsJSON {
	return affectedCountsJSON{c.GetInstances(), c.GetAtLeast(), c.GetPruned(), c.GetDeleted(), c.GetErased(), c.GetUnlistedFindings()}
}
