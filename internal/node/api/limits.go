package api

import (
	"slices"
	"strings"

	"github.com/spexio/spex/internal/wire/callctx"
	peerv1 "github.com/spexio/spex/proto/spex/peer/v1"
)

// LimitsProto returns the limits of a caller for a request to another node. Only a cluster whose nodes all
// know them has callers with limits.
func LimitsProto(limits callctx.Limits) (list []*peerv1.SpecLimit) {
	for namespace, specs := range limits {
		list = append(list, &peerv1.SpecLimit{Namespace: namespace, Specs: specs})
	}
	slices.SortFunc(list, func(a, b *peerv1.SpecLimit) int { return strings.Compare(a.GetNamespace(), b.GetNamespace()) })
	return list
}

// LimitsOf is the inverse of LimitsProto.
func LimitsOf(list []*peerv1.SpecLimit) callctx.Limits {
	if len(list) == 0 {
		return nil
	}
	limits := callctx.Limits{}
	for _, l := range list {
		limits[l.GetNamespace()] = l.GetSpecs()
	}
	return limits
}
