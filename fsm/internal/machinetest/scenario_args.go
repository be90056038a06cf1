package machinetest

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/spec"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Args are the words of a line of a scenario: a name, its object, and key=value pairs. The methods fail the test if a word is malformed.
type Args struct {
	// Scenario is the scenario that has the line.
	Scenario *Scenario
	// At is the location of the line, for messages.
	At string
	// Words are the words of the line, without a leading `+`.
	Words []string
}

// Word returns the word with an index, which must exist.
func (a Args) Word(i int) string {
	if i >= len(a.Words) {
		a.Scenario.Fatalf("%s: a word is missing", a.At)
	}
	return a.Words[i]
}

// Value returns the value of key=value, or "" if the line lacks the key.
func (a Args) Value(key string) string {
	for _, w := range a.Words {
		if v, found := strings.CutPrefix(w, key+"="); found {
			return v
		}
	}
	return ""
}

// Number returns the number of key=number, or 0 if the line lacks the key.
func (a Args) Number(key string) uint64 {
	v := a.Value(key)
	if v == "" {
		return 0
	}
	return a.Parse(v)
}

// Parse reads a decimal number.
func (a Args) Parse(v string) uint64 {
	n, err := strconv.ParseUint(v, 10, 64)
	if err != nil {
		a.Scenario.Fatalf("%s: %v", a.At, err)
	}
	return n
}

// Duration reads a duration, such as 5m.
func (a Args) Duration(v string) time.Duration {
	d, err := time.ParseDuration(v)
	if err != nil {
		a.Scenario.Fatalf("%s: %v", a.At, err)
	}
	return d
}

// ID returns the request id of id=, in the notation of IDOf.
func (a Args) ID() string { return a.IDOf(a.Value("id")) }

// After returns the request ids of after=, which are separated by commas.
func (a Args) After() (ids []string) {
	if v := a.Value("after"); v != "" {
		for _, id := range strings.Split(v, ",") {
			ids = append(ids, a.IDOf(id))
		}
	}
	return ids
}

// IDOf returns a request id: the text unchanged, or for `v7:1h#2` the UUIDv7 with the number 2 and a time one hour after Base.
func (a Args) IDOf(text string) string {
	v, found := strings.CutPrefix(text, "v7:")
	if !found {
		return v
	}
	at, number, _ := strings.Cut(v, "#")
	n := uint64(0)
	if number != "" {
		n = a.Parse(number)
	}
	return RequestID(Base.Add(a.Duration(at)), int(n))
}

// Spec reads the word with an index as name:version, in the namespace default. Without a version, it means version 1.
func (a Args) Spec(i int) machine.SpecKey {
	name, version, found := strings.Cut(a.Word(i), ":")
	k := machine.SpecKey{Namespace: "default", Name: name, Version: 1}
	if found {
		k.Version = a.Parse(version)
	}
	return k
}

// Key reads the word with an index as namespace:id, or as an id in the namespace default.
func (a Args) Key(i int) machine.Key {
	namespace, id, found := strings.Cut(a.Word(i), ":")
	if !found {
		return machine.Key{Namespace: "default", ID: namespace}
	}
	return machine.Key{Namespace: namespace, ID: id}
}

// Mode reads the mode of a model, such as sealed.
func (a Args) Mode(v string) typesv1.ModelMode {
	return typesv1.ModelMode(typesv1.ModelMode_value["MODEL_MODE_"+strings.ToUpper(v)])
}

// Transitions reads key=from/action/to,from/action/to.
func (a Args) Transitions(key string) []*typesv1.Transition {
	var list []*typesv1.Transition
	for _, part := range strings.Split(a.Value(key), ",") {
		if f := strings.Split(part, "/"); len(f) == 3 {
			list = append(list, &typesv1.Transition{From: f[0], Action: f[1], To: f[2]})
		} else if part != "" {
			a.Scenario.Fatalf("%s: %q is no transition", a.At, part)
		}
	}
	return list
}

// Initialisation replaces the action init of a transition, which scenarios write for an initialisation, by spec.Initialisation. It returns
// the same transition.
func Initialisation(t *typesv1.Transition) *typesv1.Transition {
	if t.Action == "init" {
		t.Action = spec.Initialisation
	}
	return t
}

// Definition returns a specification with the options of the line.
func (a Args) Definition(name string) *typesv1.Specification {
	d := &typesv1.Specification{Name: name, InitialState: a.Value("initial"), Transitions: a.Transitions("def"), HistoryLimit: uint32(a.Number("history"))}
	if a.Value("missing") == "reject" {
		d.OnMissingModel = typesv1.OnMissingModel_ON_MISSING_MODEL_REJECT
	}
	switch a.Value("policy") {
	case "accept":
		d.ErrorPolicy = &typesv1.ErrorPolicy{DeviationNotEquivalent: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	case "reject":
		d.ErrorPolicy = &typesv1.ErrorPolicy{DeviationStillEquivalent: typesv1.ErrorAction_ERROR_ACTION_REJECT}
	}
	a.deadlines(d)
	return d
}

// deadlines reads timeout=1h timeout-in-terminal prune=6h prunable=all|terminal|x,y timeouts=accept.
func (a Args) deadlines(d *typesv1.Specification) {
	if v := a.Value("timeout"); v != "" {
		d.TransitionTimeout = durationpb.New(a.Duration(v))
	}
	d.TimeoutInTerminalStates = slices.Contains(a.Words, "timeout-in-terminal")
	if v := a.Value("prune"); v != "" {
		d.PruneTimeout = durationpb.New(a.Duration(v))
	}
	switch v := a.Value("prunable"); v {
	case "":
	case "all":
		d.PrunableStates = Prunable(typesv1.PrunableStates_KIND_ALL)
	case "terminal":
		d.PrunableStates = Prunable(typesv1.PrunableStates_KIND_TERMINAL)
	default:
		d.PrunableStates = Prunable(typesv1.PrunableStates_KIND_LIST, strings.Split(v, ",")...)
	}
	if a.Value("timeouts") == "accept" {
		d.ErrorPolicy = &typesv1.ErrorPolicy{TransitionTimeout: typesv1.ErrorAction_ERROR_ACTION_ACCEPT}
	}
}

// Prunable returns the states in which a specification lets instances be pruned. Only KIND_LIST takes names of states.
func Prunable(kind typesv1.PrunableStates_Kind, states ...string) *typesv1.PrunableStates {
	return &typesv1.PrunableStates{Kind: kind, States: states}
}

// ReviewCommand reads `accept SPEC t=... owner=... reason=... expires=... if=...`, the same with reject, and `withdraw SPEC`.
func (a Args) ReviewCommand() *statev1.Command {
	key := a.Spec(1).Proto()
	var list []*typesv1.Transition
	for _, t := range a.Transitions("t") {
		list = append(list, Initialisation(t))
	}
	owner, reason := a.Value("owner"), a.Value("reason")
	cmd := &statev1.Command{Principal: "alice"}
	switch a.Word(0) {
	case "accept":
		c := &statev1.AcceptDeviations{Spec: key, Transitions: list, Owner: owner, Reason: reason, IfVersion: a.Number("if")}
		if v := a.Value("expires"); v != "" {
			c.ExpiresAt = Base.Add(a.Duration(v)).UnixNano()
		}
		cmd.Kind = &statev1.Command_AcceptDeviations{AcceptDeviations: c}
	case "reject":
		cmd.Kind = &statev1.Command_RejectDeviations{RejectDeviations: &statev1.RejectDeviations{Spec: key, Transitions: list, Owner: owner, Reason: reason}}
	default:
		cmd.Kind = &statev1.Command_WithdrawAcceptances{WithdrawAcceptances: &statev1.WithdrawAcceptances{Spec: key}}
	}
	return cmd
}
