package rollout

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/verdict/lookup"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	ships = "transitions: [[new, pay, paid], [paid, ship, sent]]\n"
	packs = "transitions: [[new, pay, paid], [paid, pack, packed], [packed, ship, sent]]\n"
	signs = "transitions: [[new, pay, paid], [paid, ship, sent], [sent, sign, done]]\n"
	parts = "parts: [{name: bill, transitions: [[open, pay, %s]]}, {name: box, transitions: [[here, %s, gone]]}]\n"
)

func compiled(t *testing.T, rest string) *typesv1.Specification {
	t.Helper()
	if !strings.Contains(rest, "model:") {
		rest = "model: specification\n" + rest
	}
	s, err := spec.Parse("sale", []byte("name: sale\n"+rest))
	if err != nil {
		t.Fatal(err)
	}
	m, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestBridge(t *testing.T) {
	rule := func(fields string) string { return "data: {n: number}\nrules: [{name: r, " + fields + "}]" }
	const suspended, checked = `suspended: [rule "r"]`, "suspended: []"
	once := rule("action: pay, require: count.pay == 0")
	previous, every := rule("action: ship, require: data.n > last.n"), rule("action: ship, for_every: [n], require: count.pay == 1")
	for name, tt := range map[string]struct{ old, next, want string }{
		"the same rule":         {ships + once, packs + once, "require: count.pay == 0"},
		"a renamed rule":        {ships + once, packs + strings.Replace(once, "name: r", "name: q", 1), checked},
		"a removed rule":        {ships + once, packs, suspended},
		"another key":           {ships + once, ships + rule("action: pay, per: [n], require: count.pay == 0"), suspended},
		"a further action":      {ships + once, packs + rule("action: [pay, pack, ship], require: count.pay == 0"), `[rule "r" at "ship"]`},
		"another condition":     {ships + once, ships + rule("action: pay, require: data.n > 1"), "(count.pay == 0) || (data.n > 1)"},
		"a narrower rule":       {ships + once, ships + rule("action: pay, when: data.n > 1, require: count.pay == 0"), "when: data.n > 1"},
		"too long":              {ships + once, ships + rule("action: pay, require: data.n"+strings.Repeat(" + 1", 30)+" > 0"), suspended},
		"a further total":       {ships + once, packs + rule("action: pay, require: count.pay + count.pack == 0"), checked},
		"a total of one way":    {ships + once, packs + rule("action: pay, require: count.pack == 0"), suspended},
		"another deadline":      {ships + rule("action: pay, expect: ship, within: 2d"), packs + rule("action: pay, expect: pack, within: 1h"), "expect: [ship, pack] within: 2d"},
		"a new step's deadline": {ships, packs + rule("action: pack, expect: ship, within: 1h"), checked},
		"a rule on a joined state": {ships + rule(`action: pay, require: state != "new"`),
			"transitions: [[new, pay, settled]]\n" + rule(`action: pay, require: state != "new"`), suspended},
		"no longer terminal": {ships + "transition_timeout: 1h", signs + "transition_timeout: 1h", `[the timeout in "sent"]`},
		"timeouts":           {ships + "timeouts: {paid: 2h}", packs + "timeouts: {paid: 1h, packed: 5m}", "packed: 5m paid: 2h"},
		"retention": {ships + "prune_timeout: 9d\nprunable_states: terminal", packs + "prune_timeout: 1d\nprunable_states: all",
			"prune_timeout: 9d prunable_states: - packed - sent model"},
		"any state": {"transitions: [[new, pay, paid], {action: note, in: any}]", ships, "{action: note, in: [new, paid, sent]}"},
		"internal":  {"transitions: [[new, __internal__, due], [due, pay, settled]]", ships, "paid | settled"},
		"parts":     {fmt.Sprintf(parts, "paid", "ship"), fmt.Sprintf(parts, "settled", "send"), "paid | settled"},

		"a previous value in both":  {ships + previous, packs + previous, checked},
		"another use of it":         {ships + previous, ships + rule("action: ship, require: data.n == last.n"), "(data.n > last.n) || (data.n == last.n)"},
		"a new previous value":      {ships + rule("action: ship, require: data.n > 0"), ships + previous, suspended},
		"a dropped previous value":  {ships + previous, ships + rule("action: ship, require: data.n > 0"), suspended},
		"a new rule that reads one": {ships, packs + rule("action: pack, require: data.n > last.n"), suspended},
		"for_every in both":         {ships + every, packs + every, `for_every: ["n"]`},
		"a new for_every":           {ships + rule("action: ship, require: count.pay == 1"), ships + every, suspended},
		"for_every in place of per": {ships + strings.Replace(every, "for_every", "per", 1), ships + every, suspended},

		"learned":         {ships + "model: learned", packs, "a learned model"},
		"initial state":   {ships, packs + "initial_state: paid", "the initial state changes"},
		"type":            {ships + "data: {n: text}", ships + once, "changes its type"},
		"arrival order":   {ships, ships + "clock_tolerance: any", "only one version has"},
		"new parts":       {ships, fmt.Sprintf(parts, "paid", "ship"), "the parts or their order"},
		"a shared action": {fmt.Sprintf(parts, "paid", "ship"), fmt.Sprintf(parts, "paid", "pay"), "in only one version"},
		"a joined name":   {ships, `transitions: [[new, pay, "a | b"]]`, "rename it first"},
	} {
		bridge, err := Bridge(compiled(t, tt.old), compiled(t, tt.next), 1)
		got := fmt.Sprint(err)
		if err == nil {
			s, _ := spec.FromProto(bridge)
			text, _ := s.YAML()
			got = fmt.Sprintf("%s suspended: %v", strings.Join(strings.Fields(string(text)), " "), bridge.Rollout.Suspended)
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s\nwant %s", name, got, tt.want)
		}
	}
}

// The code of either version may report a step, so one version alone cannot vouch for its time.
func TestABridgeHasExactTimesOnlyIfBothVersionsHave(t *testing.T) {
	const exact = "event_times: exact"
	for _, tt := range []struct {
		old, next string
		want      bool
	}{{exact, exact, true}, {exact, "", false}, {"", exact, false}} {
		bridge, err := Bridge(compiled(t, ships+tt.old), compiled(t, packs+tt.next), 1)
		if err != nil || bridge.GetExactTimes() != tt.want {
			t.Errorf("from %q to %q: exact is %v, %v", tt.old, tt.next, bridge.GetExactTimes(), err)
		}
	}
}

var someStates, someActions = []string{"a", "b", "c", "d"}, []string{"x", "y", "z"}

// drawVersion draws a version in which no step needs to name its state.
func drawVersion(t *rapid.T) *indexedVersion {
	hours := func() time.Duration { return time.Duration(rapid.IntRange(0, 2).Draw(t, "hours")) * time.Hour }
	s := &spec.Specification{
		Name: "s", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, TransitionTimeout: hours(), PruneTimeout: hours(),
		Prunable: spec.Prunable{Kind: spec.PrunableKind(rapid.IntRange(0, 2).Draw(t, "prunable"))}, Timeouts: map[string]time.Duration{},
	}
	for _, from := range someStates {
		for _, action := range someActions {
			if len(s.Transitions) == 0 || rapid.Bool().Draw(t, "has") {
				s.Transitions = append(s.Transitions, spec.Transition{From: from, Action: action, To: rapid.SampledFrom(someStates).Draw(t, "to")})
			}
		}
	}
	s.Timeouts[rapid.SampledFrom(s.States()).Draw(t, "timed")] = hours()
	if rapid.Bool().Draw(t, "stays") {
		s.Stays = []spec.Stay{{Actions: []string{"note"}, States: []string{rapid.SampledFrom(s.States()).Draw(t, "in")}}}
	}
	s.Normalize()
	return newIndexedVersion(s.Proto())
}

// A bridge allows a run exactly if old and new code together can take it, and has no shorter time than either on the way.
func TestBridgeAllowsExactlyBothWays(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		ends := []*indexedVersion{drawVersion(t), drawVersion(t)}
		def, err := Bridge(ends[0].def, ends[1].def, 1)
		if err != nil {
			t.Fatal(err)
		}
		bridge, state, possible := newIndexedVersion(def), "a", []string{"a"}
		for range 12 {
			action := rapid.SampledFrom(append([]string{"note"}, someActions...)).Draw(t, "action")
			var next []string
			for _, end := range ends {
				for _, tr := range end.def.Transitions {
					if tr.Action == action && slices.Contains(possible, tr.From) {
						next = union(next, []string{tr.To})
					}
				}
				for _, at := range possible {
					sooner := bridge.timeoutIn(state).stricter(end.timeoutIn(at)) || bridge.retentionIn(state) < end.retentionIn(at)
					if sooner && end.table.HasState(at) {
						t.Fatalf("%q has less time than %q in %v", state, at, end.def)
					}
				}
			}
			got := strings.Join(bridge.table.Joined(bridge.table.Targets(state, action)), " and ")
			if got != strings.Join(next, lookup.Or) {
				t.Fatalf("%s leads from %q to %q, want %q", action, state, got, next)
			}
			if got != "" {
				state, possible = got, next
			}
		}
	})
}

func TestExposed(t *testing.T) {
	for _, tt := range []struct{ old, next, want string }{
		{ships, packs, "new paid"},
		{ships, signs, "new paid sent"},
		{ships, ships + "timeouts: {paid: 1h}", ""},
		{ships + "timeouts: {new: 1h}", ships, "new"},
		{ships + "rules: [{name: r, action: pay, require: count.pay == 0}]", ships, "new"},
	} {
		exposed := Exposed(compiled(t, tt.old), compiled(t, tt.next))
		got := slices.DeleteFunc([]string{"new", "paid", "sent"}, func(state string) bool { return !exposed(state) })
		if strings.Join(got, " ") != tt.want {
			t.Errorf("from %s to %s: got %v, want %s", tt.old, tt.next, got, tt.want)
		}
	}
}

func TestNeeded(t *testing.T) {
	const notes = "transitions: [[new, pay, paid], [paid, ship, sent], {action: note, in: [paid]}]\n"
	for next, want := range map[string]bool{
		packs:                            true,
		signs:                            false,
		notes:                            false,
		signs + "transition_timeout: 1h": true,
		ships + "transition_timeout: 1h": false,
		"transitions: [[new, pay, paid], [new, pay, review], [paid, ship, sent]]":   true,
		ships + "rules: [{name: r, action: ship, require: count.pay == 1}]":         false,
		notes + "rules: [{name: r, action: note, require: count.note == 0}]":        false,
		notes + "rules: [{name: r, action: ship, require: count.note == 1}]":        true,
		notes + "rules: [{name: r, action: pay, expect: [note], within: 1h}]":       true,
		notes + "rules: [{name: r, action: pay, expect: [note, ship], within: 1h}]": false,
	} {
		if got := Needed(compiled(t, ships), compiled(t, next)); got != want {
			t.Errorf("got %v for\n%s", got, next)
		}
	}
}

func TestANewRuleIsCheckedIfTheOldCodeReportsItsInputs(t *testing.T) {
	for require, suspended := range map[string]int{"data.n > 0": 0, "count.pay == 1": 0, "data.m > 0": 1, "meta.m > 0": 1, "count.pack == 1": 1} {
		next := packs + "data: {n: number, m: number}\nrules: [{name: r, action: ship, require: " + require + "}]"
		bridge, err := Plan{From: compiled(t, ships+"data: {n: number}"), To: compiled(t, next), Number: 1, ChecksNewRules: true}.Bridge()
		if got := bridge.GetRollout().GetSuspended(); err != nil || len(got) != suspended {
			t.Errorf("%s: %v is suspended: %v", require, got, err)
		}
	}
}

func TestAJoinedStateIsNoSignOfOldCode(t *testing.T) {
	next := compiled(t, "transitions: [[new, pay, review], [review, approve, paid], [paid, ship, sent]]")
	bridge, err := Bridge(compiled(t, ships), next, 1)
	if want := []spec.Transition{{From: "new", Action: "pay", To: "paid"}}; err != nil || !slices.Equal(OldWay(bridge, next), want) {
		t.Error(OldWay(bridge, next), err)
	}
}
