package ingest

import (
	"maps"
	"slices"
)

// After returns the counts of a run together with those of an earlier one. What describes the present, such as Source, stays.
func (c Counts) After(earlier Counts) Counts {
	c.Records += earlier.Records
	c.Unmatched += earlier.Unmatched
	c.Bad += earlier.Bad
	c.Steps += earlier.Steps
	c.Waiting += earlier.Waiting
	c.Refused += earlier.Refused
	c.OtherMapping += earlier.OtherMapping
	c.Unplaced += earlier.Unplaced
	c.Incomplete += earlier.Incomplete
	c.Edited += earlier.Edited
	c.UnknownValues += earlier.UnknownValues
	c.Orphans += earlier.Orphans
	c.Unaccounted += earlier.Unaccounted
	c.Misread += earlier.Misread
	c.DroppedFields += earlier.DroppedFields
	c.Replaced += earlier.Replaced
	c.Kept += earlier.Kept
	for i, count := range earlier.Effects {
		c.Effects[i] += count
	}
	conformance := map[string]int64{}
	maps.Copy(conformance, c.Conformance)
	for name, count := range earlier.Conformance {
		conformance[name] += count
	}
	c.Conformance = conformance
	faults := Faults{}
	maps.Copy(faults, c.Faults)
	maps.Copy(faults, earlier.Faults)
	c.Faults = faults
	c.Specs = slices.Clone(c.Specs)
	for _, name := range earlier.Specs {
		if !slices.Contains(c.Specs, name) {
			c.Specs = append(c.Specs, name)
		}
	}
	return c
}
