package lookup

import (
	"reflect"
	"slices"
	"testing"

	"github.com/spexio/spex/internal/spec"
)

// remembering is a Version whose rules remember one action.
type remembering struct {
	*Table
	action string
}

func (v remembering) Remembers(actions []string) bool { return slices.Contains(actions, v.action) }

func TestWhereAnInstanceBegins(t *testing.T) {
	s, err := spec.Parse("seat.yaml", []byte("name: seat\ntransitions: [[free, book, held], [[free, held], block, out], {action: view, in: any}]"))
	if err != nil {
		t.Fatal(err)
	}
	table := New(s.Proto())
	for _, c := range []struct {
		record     FirstRecord
		remembered string
		want       Beginning
	}{
		{FirstRecord{Action: "book"}, "", Beginning{Age: MustBeNew, State: "free", Before: true, UnseenUpTo: "free"}},
		{FirstRecord{Action: "book"}, "view", Beginning{Age: MayBeOlder, State: "free", Before: true, UnseenUpTo: "free"}},
		{FirstRecord{From: "free", Action: "view"}, "book", Beginning{Age: MustBeNew, State: "free", Before: true, UnseenUpTo: "free"}},
		{FirstRecord{From: "held", To: "out"}, "", Beginning{Age: IsOlder, State: "held", Before: true, UnseenUpTo: "held"}},
		{FirstRecord{Action: "install", To: "free"}, "view", Beginning{Age: MustBeNew, State: "free"}},
		{FirstRecord{Action: "block"}, "", Beginning{Age: MayBeOlder, State: "held", Before: true, UnseenUpTo: "out"}},
		{FirstRecord{To: "out"}, "", Beginning{Age: MayBeOlder, State: "out", UnseenUpTo: "out", Maybe: []string{"block"}}},
		{FirstRecord{To: "held", Existed: true}, "", Beginning{Age: IsOlder, State: "held", UnseenUpTo: "held", Maybe: []string{"book"}}},
		{FirstRecord{Action: "view"}, "", Beginning{Age: MayBeOlder, Maybe: []string{"view"}}},
		{FirstRecord{Action: "view", To: "out"}, "", Beginning{Age: IsOlder, State: "out", Before: true, UnseenUpTo: "out"}},
	} {
		got := Beginnings{Table: table, Judges: true, Version: remembering{table, c.remembered}}.Of(c.record)
		got.Transitions = nil
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%+v, remembering %q: %+v, want %+v", c.record, c.remembered, got, c.want)
		}
	}
}
