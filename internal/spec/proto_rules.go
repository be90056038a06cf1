package spec

import (
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// rulesFromProto reads the data, the timeouts and the rules. It leaves out the programs of the rules.
func (s *Specification) rulesFromProto(m *typesv1.Specification) (err error) {
	s.Data, s.Timeouts = map[string]typesv1.DataType{}, map[string]time.Duration{}
	for _, f := range m.GetData() {
		if _, twice := s.Data[f.GetName()]; twice {
			return malformed("data", "repeats "+quote(f.GetName()), "remove one of them")
		}
		s.Data[f.GetName()] = f.GetType()
	}
	for _, t := range m.GetTimeouts() {
		if _, twice := s.Timeouts[t.GetState()]; twice {
			return malformed("timeouts", "repeats "+quote(t.GetState()), "remove one of them")
		}
		if s.Timeouts[t.GetState()], err = fromDuration("timeout of "+quote(t.GetState()), t.GetTimeout(), "never"); err != nil {
			return err
		}
	}
	for _, r := range m.GetRules() {
		s.Rules = append(s.Rules, Rule{
			Name: r.GetName(), Description: r.GetDescription(), Actions: slices.Clone(r.GetActions()), Per: slices.Clone(r.GetPer()),
			Require: r.GetRequire(), Expect: slices.Clone(r.GetExpect()), Within: r.GetWithin(), When: r.GetWhen(), ForEvery: slices.Clone(r.GetForEvery()),
		})
	}
	return nil
}

// rulesToProto is the inverse of rulesFromProto.
func (s *Specification) rulesToProto(m *typesv1.Specification) {
	for _, name := range sortedKeys(s.Data) {
		m.Data = append(m.Data, &typesv1.DataField{Name: name, Type: s.Data[name]})
	}
	for _, state := range sortedKeys(s.Timeouts) {
		t := &typesv1.StateTimeout{State: state}
		if d := s.Timeouts[state]; d != 0 {
			t.Timeout = durationpb.New(d)
		}
		m.Timeouts = append(m.Timeouts, t)
	}
	for _, r := range s.Rules {
		m.Rules = append(m.Rules, &typesv1.Rule{
			Name: r.Name, Description: r.Description, Actions: slices.Clone(r.Actions), Per: slices.Clone(r.Per),
			Require: r.Require, Expect: slices.Clone(r.Expect), Within: r.Within, When: r.When, ForEvery: slices.Clone(r.ForEvery),
		})
	}
}
