package api

import (
	"cmp"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/callctx"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CheckSpecifications checks a ListSpecifications request in the same way as CheckInit.
func CheckSpecifications(r *spexv1.ListSpecificationsRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.count("page_size", &r.PageSize, 0, spec.MaxPage)
	if len(r.PageToken) > MaxPageTokenBytes || len(r.Contains) > spec.MaxSpecNameBytes {
		c.add(OverLimit("contains or page_token", "is longer than any name", "shorten it"))
	}
	if _, known := spexv1.SpecificationOrder_name[int32(r.Order)]; !known {
		c.add(Malformed("order", "has an unknown value", "use DEVIATIONS (1) or APPLIED (2), or leave it out"))
	}
	if r.Order != spexv1.SpecificationOrder_SPECIFICATION_ORDER_UNSPECIFIED && r.PageToken != "" {
		c.add(Malformed("page_token", "is set together with order", "leave out page_token: only a list by name has several pages"))
	}
	if r.WithoutDeviations && r.Order == spexv1.SpecificationOrder_SPECIFICATION_ORDER_DEVIATIONS {
		c.add(Malformed("without_deviations", "is set together with the order by deviations", "leave out one of them"))
	}
	return c.err
}

// ListSpecificationsOf answers ListSpecifications with specs, the specifications of the namespace, and changes that list. The page token
// is the last name of a page.
func ListSpecificationsOf(cat *catalog.Catalog, specs []catalog.SpecView, req *spexv1.ListSpecificationsRequest, limits callctx.Limits) *spexv1.ListSpecificationsResponse {
	resp := &spexv1.ListSpecificationsResponse{}
	contains := strings.ToLower(req.GetContains())
	found := slices.DeleteFunc(specs, func(v catalog.SpecView) bool {
		return !limits.Allow(req.GetNamespace(), v.Key.Name) || !strings.Contains(strings.ToLower(v.Key.Name), contains)
	})
	for i, v := range found {
		resp.Total++
		if req.GetWithoutDeviations() {
			found[i].Model.Deviations = 0
		} else if v.Model.Deviations > 0 {
			resp.Deviating++
			resp.Deviations += uint32(v.Model.Deviations)
		}
	}
	switch req.GetOrder() {
	case spexv1.SpecificationOrder_SPECIFICATION_ORDER_DEVIATIONS:
		slices.SortStableFunc(found, func(a, b catalog.SpecView) int { return -cmp.Compare(a.Model.Deviations, b.Model.Deviations) })
	case spexv1.SpecificationOrder_SPECIFICATION_ORDER_APPLIED:
		slices.SortStableFunc(found, func(a, b catalog.SpecView) int { return b.AppliedAt.Compare(a.AppliedAt) })
	default:
		begin, exact := slices.BinarySearchFunc(found, req.GetPageToken(), func(v catalog.SpecView, name string) int { return strings.Compare(v.Key.Name, name) })
		if exact {
			begin++
		}
		found = found[begin:]
	}
	if size := int(req.GetPageSize()); size > 0 && len(found) > size {
		found = found[:size]
		if req.GetOrder() == spexv1.SpecificationOrder_SPECIFICATION_ORDER_UNSPECIFIED {
			resp.NextPageToken = found[size-1].Key.Name
		}
	}
	appliers, shards := appliersOf(cat, req.GetNamespace(), found), cat.Cluster().Shards
	for _, v := range found {
		info := &spexv1.SpecificationInfo{
			Name: v.Key.Name, Version: v.Key.Version, Transitions: uint32(len(v.Definition.GetTransitions())),
			AppliedAt: timestamppb.New(v.AppliedAt), AppliedBy: appliers[v.Key.Name], Model: ModelInfo(v.Model, shards),
			FirstModel: max(v.Definition.GetFirstModel(), typesv1.FirstModel_FIRST_MODEL_LEARNED),
		}
		states := map[string]struct{}{v.Definition.GetInitialState(): {}}
		for _, t := range v.Definition.GetTransitions() {
			states[t.GetFrom()], states[t.GetTo()] = struct{}{}, struct{}{}
		}
		delete(states, "")
		info.States = uint32(len(states))
		resp.Specifications = append(resp.Specifications, info)
	}
	return resp
}

// appliersOf returns who applied each of the specifications last, as far as the catalog has a record of it.
func appliersOf(cat *catalog.Catalog, namespace string, list []catalog.SpecView) map[string]string {
	open := make(map[string]struct{}, len(list))
	for _, v := range list {
		open[v.Key.Name] = struct{}{}
	}
	out := map[string]string{}
	changes, _ := cat.Changes(len(list), func(c *catalog.Change) bool {
		if _, wanted := open[c.Subject]; !wanted || c.Namespace != namespace || c.Action != "specification applied" {
			return false
		}
		delete(open, c.Subject)
		return true
	})
	for _, c := range changes {
		out[c.Subject] = c.Principal
	}
	return out
}
