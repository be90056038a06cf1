package fsm

import (
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// fieldsOfText reads fields such as "n=1 -k", where k was left out.
func fieldsOfText(text string) map[string]string {
	fields := map[string]string{}
	for word := range strings.FieldsSeq(strings.ReplaceAll(text, "-", "__dropped__=")) {
		name, value, _ := strings.Cut(word, "=")
		fields[name] = value
	}
	return fields
}

// trimmed returns a step of the instance a, such as "put n=1 -k", that happened some seconds ago.
func (w *tills) trimmed(text string, ago time.Duration) *statev1.Command {
	action, fields, _ := strings.Cut(text, " ")
	cmd := w.command("a", action)
	cmd.GetStep().Data = string(rules.DataOf(fieldsOfText(fields)))
	cmd.GetStep().EventTime = w.Now.Add(-ago * time.Second).UnixNano()
	return cmd
}

// tillWith returns a till with the rule r, whose instance a began a minute ago.
func tillWith(t *testing.T, level uint32, rule, meta string) *tills {
	w := newTillsAt(t, level, byName+withRules("{name: r, "+rule+"}"))
	w.Do(initCommand(Key{Namespace: "default", ID: "a"}, &statev1.InitInstance{Spec: "till", SpecVersion: 1, Meta: fieldsOfText(meta), EventTime: w.Now.UnixNano()}))
	w.wait(time.Minute)
	return w
}

// standing returns what the only rule has found in the instance a.
func (w *tills) standing() string {
	broken, overdue, unchecked := w.view("a").Rules()
	return strings.Repeat("broken", len(broken)) + strings.Repeat("overdue", len(overdue)) + strings.Repeat("unchecked", len(unchecked))
}

func TestALeftOutFieldIsUnknown(t *testing.T) {
	for _, c := range []struct{ rule, meta, steps, want, atLevel10 string }{
		{"action: put, require: has(data.k)", "", "put -n,k", "unchecked", "broken"},
		{"action: put, require: has(data.k)", "", "put -*", "unchecked", "broken"},
		{"action: put, require: has(data.k)", "-k", "put -kk,n", "broken", "broken"},
		{"action: put, require: '!has(data.k)'", "", "put -k", "unchecked", ""},
		{"action: put, require: has(meta.k)", "-k", "put", "unchecked", "broken"},
		{"action: put, require: data.n > 1", "", "put n=1 -*", "broken", "broken"},
		{"action: put, require: data.n > 1", "", "put n=2 -k", "", ""},
		{"action: put, when: has(data.k), require: data.n > 1", "", "put n=1 -k", "unchecked", ""},
		{"action: take, require: has(last.put.k)", "", "put -k; take", "unchecked", "broken"},
		{"action: take, require: has(last.put.k)", "", "put -k; put k=x; take", "", ""},
		{"action: take, require: sum.put.n > 5", "", "put -n; put n=1; take", "unchecked", "unchecked"},
		{"action: put, per: k, require: count.put == 0", "k=x", "put; put -k", "unchecked", "broken"},
		{"action: put, per: k, expect: take, within: 5m", "k=x", "put k=y; take -k", "unchecked", "overdue"},
		{"action: put, when: '!has(data.k)', expect: take, within: 5m", "", "put -k", "unchecked", "overdue"},
	} {
		for level, want := range map[uint32]string{feature.LeftOut: c.want, feature.LeftOut - 1: c.atLevel10} {
			w := tillWith(t, level, c.rule, c.meta)
			for step := range strings.SplitSeq(c.steps, "; ") {
				w.Do(w.trimmed(step, 0))
				w.wait(10 * time.Second)
				w.reload()
			}
			w.wait(time.Hour)
			if got := w.standing(); got != want {
				t.Errorf("%s after %s at level %d: got %q, want %q", c.rule, c.steps, level, got, want)
			}
		}
	}
}

func TestALeftOutFieldStaysUnknown(t *testing.T) {
	const rule = "action: take, require: has(last.put.k)"
	w := tillWith(t, FeatureLevel, rule, "")
	w.Do(w.trimmed("take", 10))
	w.want("before a late step", w.standing(), "broken")
	w.Do(w.trimmed("put -k", 20))
	w.want("after it", w.standing(), "unchecked")

	w = tillWith(t, FeatureLevel, "action: take, require: data.n > 0", "")
	w.Do(w.trimmed("put -k", 0))
	w.migrate(byName + withRules("{name: r, "+rule+"}"))
	w.want("after a migration", w.step("a", "take").Findings.List()[0].Explanation, `Rule "r" was not checked for "a": step 2 has no "k", `+
		`and its sender has left out fields that were malformed or over a limit. Send fewer or shorter fields, in UTF-8.`)

	w = newTills(t, byName+withRules("{name: r, "+rule+"}"))
	w.tell("a", []*statev1.PastRow{{Action: "put", Data: w.trimmed("put -k", 0).GetStep().Data}}, 9)
	w.step("a", "take")
	w.want("after a past", w.standing(), "unchecked")

	w = newTills(t, byName+withRules("{name: r, action: lock, when: '!has(meta.k)', expect: unlock, within: 5m}"))
	meta := string(rules.DataOf(fieldsOfText("-k")))
	w.Do(seen("a", "locked", &statev1.Observation{Mode: statev1.Observation_MODE_SNAPSHOT, Spec: "till", SpecVersion: 1, Meta: meta}))
	w.wait(time.Hour)
	w.want("after an adoption", w.standing(), "unchecked")
}

func TestALeftOutFieldUpholdsNoFinding(t *testing.T) {
	w := tillWith(t, FeatureLevel, "action: take, require: has(data.k) && count.put > 0", "")
	found := w.Do(w.trimmed("take -k", 0)).(*StepResult).Findings.List()[0]
	if !strings.HasSuffix(found.Explanation, "has((left out)) && 0 > 0 is false.") {
		t.Errorf("explanation: %s", found.Explanation)
	}
	lacksPut := &rules.LegacyMissingSteps{Action: func(string) *statev1.MissingStep { return &statev1.MissingStep{} }}
	w.want("a missing put explains it", w.s.judge.Spec(w.newest).RuleSet.ExplainedLegacy(found, lacksPut), "true")
}

func TestTwinsWithLeftOutFields(t *testing.T) {
	for ofSource, want := range map[string]string{"k=x": "", "n=1": "unchecked", "-n": "unchecked"} {
		w := tillWith(t, FeatureLevel, "action: lock, require: has(data.k)", "")
		w.Do(w.trimmed("lock -k", 5))
		record := w.trimmed(">locked "+ofSource, 5)
		record.GetStep().Observation = &statev1.Observation{Mode: statev1.Observation_MODE_SKIP_UNKNOWN, Position: &typesv1.Position{Source: "db", Major: 1}}
		w.Do(record)
		w.want(ofSource, w.standing(), want)
		w.want("steps", w.view("a").Seq, "2")
	}
}
