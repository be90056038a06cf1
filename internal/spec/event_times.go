package spec

// exactTimes is the value of event_times that stands for Specification.ExactTimes.
const exactTimes = "exact"

var eventTimesChoices = []choice[bool]{{"approximate", false}, {exactTimes, true}}

func (s *Specification) validateEventTimes() error {
	if s.ExactTimes && s.ArrivalOrder {
		return &FieldError{Field: "event_times", Problem: "is exact, but with 'clock_tolerance: any' event times do not order the steps",
			Hint: "leave one of the two lines out", Kind: Malformed}
	}
	return nil
}

// EventTimesText returns the value of the key event_times as YAML has it: "exact". It is empty for the default.
func (s *Specification) EventTimesText() string {
	if s.ExactTimes {
		return exactTimes
	}
	return ""
}
