package spec

import (
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const withoutTolerance = "name: door\ntransitions: [[shut, open, ajar]]\n"

func TestClockToleranceSurvivesYAMLAndMessages(t *testing.T) {
	for _, tc := range []struct {
		value, text string
		want        time.Duration
		arrival     bool
	}{
		{value: "50ms", text: "50ms", want: 50 * time.Millisecond},
		{value: "any", text: "any", arrival: true},
		{value: "1000ms"}, // the default leaves no trace, so that it makes no new version, and earlier releases take it
	} {
		s, err := Parse("s.yaml", []byte(withoutTolerance+"clock_tolerance: "+tc.value))
		if err != nil {
			t.Fatal(err)
		}
		m := s.Proto()
		if m.GetClockTolerance().AsDuration() != tc.want || m.GetArrivalOrder() != tc.arrival || s.ClockToleranceText() != tc.text {
			t.Errorf("%s gives %v and the text %q", tc.value, m, s.ClockToleranceText())
		}
		if back, err := FromRequest(s.Request()); err != nil || !reflect.DeepEqual(back, s) {
			t.Errorf("%s comes back from its message as %+v, %v", tc.value, back, err)
		}
		text, err := s.YAML()
		if err != nil {
			t.Fatal(err)
		}
		if back, err := Parse("s.yaml", text); err != nil || !reflect.DeepEqual(back, s) {
			t.Errorf("%s comes back from YAML as %+v, %v", tc.value, back, err)
		}
	}
}

func TestWrongClockTolerances(t *testing.T) {
	for value, want := range map[string]string{
		"5":        `s.yaml:3:18: clock_tolerance "5" has no unit (give how far`,
		"0s":       `s.yaml:3:18: clock_tolerance "0s" is not a positive duration (give how far`,
		"infinity": "s.yaml:3:18: clock_tolerance is infinity (give how far",
		"25h":      "s.yaml:3:18: clock_tolerance is 1d1h, the limit is 1d (give how far",
	} {
		_, err := Parse("s.yaml", []byte(withoutTolerance+"clock_tolerance: "+value))
		if err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("got  %v\nwant %s...", err, want)
		}
	}
	_, err := FromProto(&typesv1.Specification{Name: "door", ClockTolerance: durationpb.New(time.Minute), ArrivalOrder: true})
	if err == nil || !strings.Contains(err.Error(), "together with arrival_order") {
		t.Errorf("a tolerance with arrival_order: %v", err)
	}
}
