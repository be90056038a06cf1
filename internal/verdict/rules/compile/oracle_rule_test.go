package compile

// The part of the naive evaluator that judges a whole rule: its keys, its previous values and its when. It follows the comments
// "Previous values" in ../recall.go, "For every key" in ../every.go and "Unknown values" in ../value.go.

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/verdict/rules"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// The results of a rule at a step.
const (
	silent    = ""
	exempt    = "exempt"
	passed    = "passed"
	broken    = "broken"
	unchecked = "unchecked"
)

// naiveRule is the rule "r" for the action pay, in one instance.
type naiveRule struct {
	author
	require, when term
	per, every    []dataType
	// refundNeeds has the fields that another rule reads at each refund.
	refundNeeds []dataType
	meta        map[string]string
	// cautious chooses between two readings where the manual does not say whether a value is known. Spex may follow either.
	cautious bool
	// strict is a second such choice: an unknown when or key makes a step unchecked, even if the rule holds there either way.
	// Both choices together only ever turn a result into unchecked.
	strict bool
}

func (g author) rule() naiveRule {
	r := naiveRule{author: g, meta: g.fields()}
	if depth := pick(g, 4, 2, 0, 1, 4); depth == 0 {
		r.require = g.equation()
	} else {
		r.require = g.expression(boolean, depth)
	}
	r.when = term{value: func(scene) any { return true }}
	if pick(g, false, true) {
		r.when = g.expression(boolean, pick(g, 0, 1, 2))
	}
	fields := rapid.Permutation(allTypes).Draw(g.T, "keys")
	r.per = fields[:pick(g, 0, 1, 2)]
	r.every = fields[2:][:pick(g, 0, 1, 0, 2)]
	r.refundNeeds = rapid.SliceOfN(rapid.SampledFrom(allTypes), 0, 1).Draw(g.T, "needs")
	if len(r.every) > 0 && len(r.per) > 0 {
		g.forms["for_every with per"] = true
	} else if len(r.every) > 0 {
		g.forms["for_every"] = true
	}
	return r
}

func (r naiveRule) document() []byte {
	doc := document(r.require.source)
	list := func(heading string, types []dataType) {
		for _, t := range types {
			doc, heading = fmt.Appendf(doc, "%s\n  - %s", heading, fieldOf[t]), ""
		}
	}
	list("\n  per:", r.per)
	list("\n  for_every:", r.every)
	if r.when.source != "" {
		doc = fmt.Appendf(doc, "\n  when: %q", r.when.source)
	}
	for _, t := range r.refundNeeds {
		doc = fmt.Appendf(doc, "\n- {name: other, action: refund, require: data.%s == meta.%[1]s}", fieldOf[t])
	}
	return doc
}

// key is the values of some fields as a text, or "" if a value is unknown.
type key string

// keys are the keys of a step: that of per, that of for_every, and both together.
type keys struct{ per, every, whole key }

func (r naiveRule) keyOf(e event, fields []dataType) key {
	var values []any
	for _, t := range fields {
		values = append(values, lookUp(t, e.data, r.meta))
	}
	if slices.Contains(values, nil) {
		return ""
	}
	return key(fmt.Sprint(values))
}

// keyed returns a trace in which each step has its keys.
func (r naiveRule) keyed(trace []event) []event {
	trace = slices.Clone(trace)
	for i, e := range trace {
		k := keys{per: r.keyOf(e, r.per), every: r.keyOf(e, r.every)}
		if k.per != "" && k.every != "" {
			k.whole = k.per + k.every
		}
		trace[i].keys = k
	}
	return trace
}

func (e event) String() string {
	return fmt.Sprint("\n", e.time.Format("15:04"), " ", e.action, " ", e.data, " -> ", e.state)
}

func (e event) has(t dataType) bool {
	_, ok := e.data[fieldOf[t]]
	return ok
}

// lacks reports whether a step lacks a field that a rule for its action needs. A rule that the step breaks needs each field that it
// mentions, as in has(data.F) && .... A cautious reader takes each mention for a need, also behind a false when.
func (r naiveRule) lacks(e event, t dataType) bool {
	switch {
	case e.has(t):
		return false
	case e.action == "refund":
		return slices.Contains(r.refundNeeds, t)
	}
	applies, holds := r.when.value(r.keyless(e)) != false, r.require.value(r.keyless(e))
	if r.cautious || applies && holds == false {
		return r.read[t] || r.tested[t]
	}
	return r.read[t] && !r.tested[t] && applies && holds == nil
}

// changes reports whether a step changes a previous value that the rule reads.
func (r naiveRule) changes(e event) bool {
	return slices.ContainsFunc(allTypes, func(t dataType) bool { return r.recalled[t] && (e.has(t) || r.lacks(e, t)) })
}

// remembers reports whether a later step may read something of a step.
func (r naiveRule) remembers(e event) bool { return r.counted[e.action] || r.changes(e) }

// namesKey reports whether a step tells of a key of for_every. The metadata gives a key only to a step that the rule reads.
func (r naiveRule) namesKey(e event) bool {
	return r.remembers(e) || slices.ContainsFunc(r.every, e.has)
}

// hidesKey reports whether a step tells of a key that cannot be read. Spex then no longer says that a key has no previous value, which
// is more cautious than the manual.
func (r naiveRule) hidesKey(e event) bool {
	return e.whole == "" && slices.ContainsFunc(r.every, e.has)
}

// scene returns what a step sees of the earlier steps, for a key with all fields of per and for_every.
func (r naiveRule) scene(step event, earlier []event, whole key) scene {
	s := scene{event: step, meta: r.meta}
	for _, e := range earlier {
		if e.whole == "" {
			s.lost = s.lost || r.counted[e.action]
		} else if e.whole == whole {
			s.earlier = append(s.earlier, e)
		}
	}
	s.previous = func(t dataType) (value, has any) {
		for _, e := range slices.Backward(earlier) {
			switch keyed := e.whole != ""; {
			case keyed && e.whole != whole:
			case keyed && e.has(t):
				return lookUp(t, e.data), true
			case e.has(t) || r.lacks(e, t):
				return nil, nil
			case !keyed && r.cautious && r.changes(e): // Spex then forgets the other fields too, which the manual does not ask for
				return nil, nil
			}
		}
		if r.cautious && slices.ContainsFunc(earlier, r.hidesKey) {
			return nil, nil
		}
		return nil, false
	}
	return s
}

// keyless returns what a step sees if its key is unknown.
func (r naiveRule) keyless(step event) scene {
	return scene{step, r.meta, nil, true, func(dataType) (value, has any) { return nil, nil }}
}

func (r naiveRule) resultIn(s scene) string {
	switch r.when.value(s) {
	case false:
		return exempt
	case nil:
		if len(r.every) > 0 && !r.strict && r.require.value(s) == true { // a key that holds either way does not need its when
			return exempt
		}
		return unchecked
	}
	return map[any]string{true: passed, false: broken, nil: unchecked}[r.require.value(s)]
}

// judge returns the result at a step, and the keys of for_every that fail.
func (r naiveRule) judge(step event, earlier []event) (result string, failed []key) {
	switch {
	case step.action != "pay":
		result = silent
	case step.per == "" && r.when.value(r.keyless(step)) == false:
		result = exempt
	case step.per == "":
		result = unchecked
	case len(r.every) == 0:
		result = r.resultIn(r.scene(step, earlier, step.whole))
	default:
		result, failed = r.judgeEvery(step, earlier)
	}
	needsKey := r.counted[step.action] || r.strict && r.remembers(step)
	if needsKey && step.whole == "" && result != broken {
		return unchecked, nil
	}
	return result, failed
}

func (r naiveRule) judgeEvery(step event, earlier []event) (result string, failed []key) {
	var results []string
	judged := map[key]bool{}
	for _, e := range earlier {
		// A cautious reader lets a step with half a key cast doubt on all values of per.
		foreign := e.per != "" && e.per != step.per && (e.whole != "" || !r.cautious)
		if foreign || judged[e.whole] || !r.namesKey(e) {
			continue
		}
		judged[e.whole] = true
		result := r.resultIn(r.scene(step, earlier, e.whole))
		if result == broken && e.whole == "" { // the unknown key may as well be one that holds
			result = unchecked
		}
		if result == passed && e.whole == "" { // no step has named that key
			result = exempt
		}
		if result == broken {
			failed = append(failed, e.every)
		}
		results = append(results, result)
	}
	for _, result := range []string{broken, unchecked, passed} {
		if slices.Contains(results, result) {
			return result, failed
		}
	}
	return exempt, nil
}

// outcome returns what Spex says of the rule, in the form of judge.
func (r naiveRule) outcome(res rules.Result) (result string, failed []key) {
	var results []string
	if res.Passed&1 != 0 {
		results = append(results, passed)
	}
	for _, f := range res.Findings {
		if f.Rule != "r" {
			continue
		}
		results = append(results, map[typesv1.ReportKind]string{rules.Broken: broken, rules.Unchecked: unchecked}[f.Kind])
		for _, k := range f.FailedKeys {
			e := event{data: map[string]string{}}
			for i, value := range k.Values {
				e.data[fieldOf[r.every[i]]] = value
			}
			failed = append(failed, r.keyOf(e, r.every))
		}
	}
	return strings.Join(results, " and "), failed
}

func means(result, got string) bool {
	if result == exempt {
		return got == silent
	}
	return got == result
}

func includes(all, some []key) bool {
	return !slices.ContainsFunc(some, func(k key) bool { return !slices.Contains(all, k) })
}

// compareOn compares both evaluators at each step of a trace, and counts the results.
func (r naiveRule) compareOn(trace []event) {
	doc, trace := r.document(), r.keyed(trace)
	m, err := compiled(doc)
	if err != nil {
		r.Fatalf("%s: %v", doc, err)
	}
	set, res, cautious := rules.New(m), rules.Result{}, r
	cautious.cautious = true
	mixed := cautious
	cautious.strict = true
	for i, step := range trace {
		res = set.Check(res.State, &rules.Step{Seq: uint64(i + 2), Action: step.action, To: step.state, EventTime: step.time.UnixNano(), Data: rules.DataOf(step.data), Meta: rules.DataOf(r.meta)})
		got, gotKeys := r.outcome(res)
		want, wantKeys := r.judge(step, trace[:i])
		least, leastKeys := cautious.judge(step, trace[:i])
		// Only a key that fails in both readings must be reported. The cautious reader may see a key that no step has named.
		leastKeys = slices.DeleteFunc(leastKeys, func(k key) bool { return !slices.Contains(wantKeys, k) })
		keysAgree := includes(wantKeys, gotKeys) && includes(gotKeys, leastKeys) && len(gotKeys) <= len(wantKeys)
		between, _ := mixed.judge(step, trace[:i])
		resultAgrees := means(want, got) || means(least, got) || want == passed && means(between, got)
		if !resultAgrees || !keysAgree {
			r.Fatalf("%s\nis %q %v, want %q %v, or cautiously %q %v\nmeta %v\nsteps %v", doc, got, gotKeys, want, wantKeys, least, leastKeys, r.meta, trace[:i+1])
		}
		if want != least {
			r.seen["two readings"]++
		}
		if want != least || want == silent {
			continue
		}
		r.seen[want]++
		for form := range r.forms {
			r.seen[form+" "+want]++
		}
		if len(wantKeys) > 1 {
			r.seen["several failed keys"]++
		}
	}
}

func TestRulesAgreeWithANaiveEvaluator(t *testing.T) {
	seen := map[string]int{}
	rapid.Check(t, func(t *rapid.T) {
		g, trace := author{T: t}, make([]event, 12)
		for i := range trace {
			trace[i] = event{actions.Draw(t, "action"), pick(g, "a", "b"), time.Date(2026, 3, 14, 9, pick(g, 0, 1, 2), 0, 0, time.UTC), g.fields(), keys{}}
		}
		for range 15 {
			newAuthor(t, seen).rule().compareOn(trace)
		}
	})
	wanted := []string{exempt, "several failed keys", "too many digits before the point", "too many digits after the point", "part of a nanosecond"}
	for _, form := range []string{"last.F", "has(last.F)", "number * number", "duration * number", "?:", "math.abs", "math.round", "sum()", "for_every", "for_every with per"} {
		wanted = append(wanted, form+" "+passed, form+" "+broken, form+" "+unchecked)
	}
	for _, what := range wanted {
		if seen[what] == 0 {
			t.Errorf("this never came up: %s", what)
		}
	}
	t.Log(seen)
}
