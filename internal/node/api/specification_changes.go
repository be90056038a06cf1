package api

import (
	"fmt"
	"maps"

	"github.com/spexio/spex/internal/node/migration"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxRemarks bounds the warnings in the response to ApplySpecification, and again the changes.
const maxRemarks = 100

// addRemarks adds the warnings about a specification to a response, and its changes against before, which may be nil.
func addRemarks(resp *spexv1.ApplySpecificationResponse, before, now *typesv1.Specification) {
	s, err := spec.FromProto(now)
	if err != nil {
		return
	}
	resp.Warnings = firstRemarks(compile.Warnings(s))
	if old, err := spec.FromProto(before); err == nil {
		resp.Changes = firstRemarks(spec.Differences(settingsInWords(old), settingsInWords(s)))
	}
}

func firstRemarks(list []string) []string {
	if more := len(list) - maxRemarks; more > 0 {
		return append(list[:maxRemarks], fmt.Sprintf("and %d more", more))
	}
	return list
}

// settingsInWords is spec.DescribeChecks with the actions that keep the state, and with the retention.
func settingsInWords(s *spec.Specification) map[string]string {
	out := spec.DescribeChecks(s)
	maps.Copy(out, spec.DescribeStays(s))
	out["prune_timeout"] = migration.Retention(s.Proto())
	return out
}
