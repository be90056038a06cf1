package api

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/provenance"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// MaxDeviationIDs bounds the ids of deviations in one request.
const MaxDeviationIDs = 100

// maxSearchBytes bounds the text of a search among deviations.
const maxSearchBytes = 256

// CheckMark checks a MarkDeviations request in the same way as CheckInit.
func CheckMark(r *spexv1.MarkDeviationsRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	if len(r.Ids) == 0 {
		c.add(Malformed("ids", "is empty", "name one deviation or more"))
	}
	c.deviationIDs(r.Ids)
	if !r.Assign {
		c.oneOf("state", []string{r.State}, []string{triage.Open, triage.Known, triage.Fixed})
	} else if r.State != "" || r.Note != "" {
		c.add(Malformed("assign", "is set together with a state or a note", "send only the owner, or leave out assign"))
	}
	if r.Release != "" {
		c.remark("release", r.Release, provenance.MaxName, "name the release as its steps do")
	}
	if r.Release != "" && r.State != triage.Fixed {
		c.add(Malformed("release", "is set", "leave it out: only a fixed deviation has a release"))
	}
	if r.State == triage.Known || r.Owner != "" {
		c.remark("owner", r.Owner, MaxOwnerBytes, "name a person or a team that answers for a known deviation")
	}
	if r.State == triage.Known || r.Note != "" {
		c.remark("note", r.Note, MaxReasonBytes, "say why it may stay")
	}
	if r.Until != nil && r.State != triage.Known {
		c.add(Malformed("until", "is set", "leave it out: only a known deviation has an end"))
	}
	c.moment("until", r.Until)
	return c.err
}

// listSelection checks what a request selects from the list of deviations.
func (c *checks) listSelection(r *spexv1.ListDeviationsRequest) {
	c.deviationIDs(r.Ids)
	c.oneOf("states", r.States, triage.States())
	c.oneOf("kinds", r.Kinds, triage.Kinds())
	if len(r.Search) > maxSearchBytes {
		c.add(OverLimit("search", fmt.Sprintf("has %d bytes, the limit is %d", len(r.Search), maxSearchBytes), "use fewer words"))
	}
	if r.Owner != "" {
		c.remark("owner", r.Owner, MaxOwnerBytes, "name the owner as the list shows it")
	}
	if r.Owner != "" && r.Unassigned {
		c.add(Malformed("unassigned", "is set together with an owner", "leave out one of them"))
	}
	c.moment("since", r.Since)
	c.moment("until", r.Until)
	if r.Since != nil && r.Until != nil && r.Until.AsTime().Before(r.Since.AsTime()) {
		c.add(Malformed("until", "is before since", "swap them"))
	}
	if t := r.GetSettling().GetAwaitThrough(); t != nil && !t.IsValid() {
		c.add(Malformed("settling.await_through", "is not a time", "take it from the blind spot of the last response"))
	}
	r.Periods = nil
}

func (c *checks) deviationIDs(ids []string) {
	if len(ids) > MaxDeviationIDs {
		c.add(OverLimit("ids", fmt.Sprintf("are %d, the limit is %d", len(ids), MaxDeviationIDs), "send several requests"))
	}
	for _, id := range ids {
		c.deviationID("ids", id)
	}
}

func (c *checks) deviationID(field, id string) {
	if !triage.IsID(id) {
		c.add(Malformed(field, fmt.Sprintf("has %.40q", id), "use the ten hexadecimal digits that 'spex deviations' shows"))
	}
}

func (c *checks) oneOf(field string, values, known []string) {
	for _, v := range values {
		if !slices.Contains(known, v) {
			c.add(Malformed(field, fmt.Sprintf("has the unknown value %.40q", v), wording.Instead(v, known)))
		}
	}
}

func (c *checks) moment(field string, t *timestamppb.Timestamp) {
	if year := t.AsTime().Year(); t != nil && (!t.IsValid() || t.GetSeconds() <= 0 || year > 2200) {
		c.add(Malformed(field, "is not a time between 1970 and 2200", "leave it out for no limit"))
	}
}
