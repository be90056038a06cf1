package spec

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

func TestExactTimesSurviveYAMLAndMessages(t *testing.T) {
	s, err := Parse("s.yaml", []byte(withoutTolerance+"event_times: exact\nclock_tolerance: 50ms"))
	if err != nil {
		t.Fatal(err)
	}
	if !s.ExactTimes || !s.Proto().GetExactTimes() {
		t.Errorf("the times are not exact in %+v, or in %v", s, s.Proto())
	}
	if back, err := FromRequest(s.Request()); err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("it comes back from its message as %+v, %v", back, err)
	}
	text, err := s.YAML()
	if err != nil {
		t.Fatal(err)
	}
	if back, err := Parse("s.yaml", text); err != nil || !reflect.DeepEqual(back, s) {
		t.Errorf("it comes back from YAML as %+v, %v", back, err)
	}
}

// The default leaves no trace, so that it makes no new version, and earlier releases take it.
func TestApproximateTimesAreTheDefault(t *testing.T) {
	without, err := Parse("s.yaml", []byte(withoutTolerance))
	if err != nil {
		t.Fatal(err)
	}
	with, err := Parse("s.yaml", []byte(withoutTolerance+"event_times: approximate"))
	if err != nil {
		t.Fatal(err)
	}
	if without.ExactTimes || !proto.Equal(with.Proto(), without.Proto()) {
		t.Errorf("with the line: %v\nwithout it: %v", with.Proto(), without.Proto())
	}
}

func TestWrongEventTimes(t *testing.T) {
	const contradiction = "event_times is exact, but with 'clock_tolerance: any' event times do not order the steps"
	for lines, want := range map[string]string{
		"event_times: true":                        `s.yaml:3:14: event_times cannot be "true" (use approximate or exact)`,
		"event_times: exakt":                       `s.yaml:3:14: event_times cannot be "exakt" (did you mean exact?)`,
		"clock_tolerance: any\nevent_times: exact": "s.yaml:4:14: " + contradiction + " (leave one of the two lines out)",
	} {
		_, err := Parse("s.yaml", []byte(withoutTolerance+lines))
		if err == nil || err.Error() != want {
			t.Errorf("got  %v\nwant %s", err, want)
		}
	}
	_, err := FromProto(&typesv1.Specification{Name: "door", ExactTimes: true, ArrivalOrder: true})
	if err == nil || !strings.HasPrefix(err.Error(), contradiction) {
		t.Errorf("a message with both: %v", err)
	}
}
