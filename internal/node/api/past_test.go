package api

import (
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/spec"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestFieldsAboutRows(t *testing.T) {
	type request = spexv1.TransitionRequest
	past := func(steps ...*typesv1.PastStep) *typesv1.Past {
		return &typesv1.Past{Actions: []string{"pay"}, Steps: steps}
	}
	pay, once := &typesv1.PastStep{Action: "pay"}, &typesv1.Once{Key: 1}
	for i, c := range []struct {
		r    *request
		says string
	}{
		{&request{SkipUnknown: true, Past: past(slices.Repeat([]*typesv1.PastStep{pay}, spec.MaxPastSteps)...)}, ""},
		{&request{SkipUnknown: true, Past: &typesv1.Past{Continues: true, Steps: []*typesv1.PastStep{pay}}}, ""},
		{&request{SkipUnknown: true, Links: slices.Repeat([]string{"a"}, spec.MaxLinks)}, ""},
		{&request{Resync: true, ToState: "paid", Past: past(pay)}, ""},
		{&request{Action: "pay", Once: once, Past: &typesv1.Past{Actions: []string{"pay"}, More: true}}, ""},

		{&request{SkipUnknown: true, Past: past(slices.Repeat([]*typesv1.PastStep{pay}, spec.MaxPastSteps+1)...)}, "in parts"},
		{&request{SkipUnknown: true, Past: &typesv1.Past{Actions: slices.Repeat([]string{"pay"}, spec.MaxPastSteps+1)}}, "names 257 actions"},
		{&request{SkipUnknown: true, Links: slices.Repeat([]string{"a"}, spec.MaxLinks+1)}, "the limit is 100"},
		{&request{SkipUnknown: true, Links: []string{"a", ""}}, "links[1]"},
		{&request{SkipUnknown: true, Past: past(&typesv1.PastStep{Action: "ship"})}, "does not name"},
		{&request{SkipUnknown: true, Past: past(nil)}, "past.steps.action"},
		{&request{SkipUnknown: true, Past: past(&typesv1.PastStep{Action: "pay", Data: map[string]string{"n": "\xff"}})}, "UTF-8"},
		{&request{SkipUnknown: true, Past: past(&typesv1.PastStep{Action: "pay", EventTime: &timestamppb.Timestamp{Nanos: -1}})}, "past.steps.event_time"},
		{&request{SkipUnknown: true, Past: &typesv1.Past{Actions: []string{"pay"}, OpeningActions: []string{"pay"}}}, "either its whole past"},
		{&request{Adopt: true, Past: past()}, "begin no instance"},
		{&request{SkipUnknown: true, Past: past(), Once: once}, "name the step"},
		{&request{Action: "pay", Once: &typesv1.Once{}}, "once.key"},
		{&request{Action: "pay", Past: past()}, "must have more"},
		{&request{Snapshot: true, ToState: "paid", Past: &typesv1.Past{Continues: true}}, "later parts"},
	} {
		c.r.Id, c.r.Spec, c.r.Position = "x", "order", &typesv1.Position{Source: "db"}
		if err := CheckTransition(c.r, uuids); (err == nil) != (c.says == "") || err != nil && !strings.Contains(err.Error(), c.says) {
			t.Errorf("case %d: got %v, want %q", i, err, c.says)
		}
	}
}
