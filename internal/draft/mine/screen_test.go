package mine

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

const screenedTransitions = `name: x
transitions:
  - {from: open, action: a, to: open}
  - {from: open, action: b, to: shut}
  - {from: shut, action: a, to: open}
  - {from: shut, action: b, to: shut}
data: {n: number, m: number, k: text, ok: bool, due: time, wait: duration}
`

// hearingOf returns a hearing for screenedTransitions and some more YAML.
func hearingOf(t *testing.T, more string) *hearing {
	t.Helper()
	s, err := compile.Parse("x.yaml", []byte(screenedTransitions+more))
	if err != nil {
		t.Fatal(err)
	}
	def, err := compile.Specification(s.Proto())
	if err != nil {
		t.Fatal(err)
	}
	judge, err := logcheck.NewPlanJudge(def)
	if err != nil {
		t.Fatal(err)
	}
	return &hearing{judge: judge, passed: make([]uint64, len(def.Rules)), screen: newScreen(def, nil)}
}

func (in *Instance) addStep(action, state string, at time.Time, data map[string]string) {
	in.Steps = append(in.Steps, logcheck.Step{Action: action, To: state, Event: len(in.Events)})
	in.Events = append(in.Events, eventlog.Event{Time: at, Data: rules.DataOf(data)})
}

// randomInstance has so few values that they often meet. Unless it is plain, it may have all that a screen leaves to the judge.
func randomInstance(r *rand.Rand, plain bool) *Instance {
	odd := func() bool { return !plain && r.IntN(12) == 0 }
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	values := func() map[string]string {
		all := map[string]string{
			"n": pick("0", "1", "1.0", "0.5", "-0.5", "-1", "0.999999999999999999"), "m": pick("0", "1", "1.50", "2", "-0.5"),
			"k": pick("p", "q", "open"), "ok": pick("true", "TRUE", "false"), "wait": pick("90m", "1h", "1d"),
			"due": pick("2025-01-01T02:00:00Z", "2025-01-01T03:00:00+01:00", "2025-01-01T00:59:59.5Z"),
		}
		if odd() {
			delete(all, pick("n", "m", "k", "ok", "wait", "due"))
		}
		if odd() {
			all[pick("n", "m", "k", "ok", "wait", "due")] = pick("", "1e0", ".5", "-", "1.5.", "tRue", "99999999999999999999", "infinity", "2025-01-01T1:00:00Z")
		}
		return all
	}
	in := &Instance{Plan: logcheck.Plan{Case: eventlog.Case{ID: "c", Meta: values()}, Start: logcheck.Start{Time: began}, After: 1}}
	if odd() {
		in.Start.State, in.Start.Adopted = "open", true
	}
	at := began
	for range r.IntN(5) {
		at = at.Add(time.Duration(r.IntN(3)) * time.Hour)
		shown := at
		if odd() {
			shown = []time.Time{{}, at.Add(-3 * time.Hour), time.Unix(0, 0), at.AddDate(300, 0, 0)}[r.IntN(4)]
		}
		action := pick("a", "b")
		state := map[string]string{"a": "open", "b": "shut"}[action]
		if odd() {
			state = pick("open", "shut")
		}
		in.addStep(action, state, shown, values())
	}
	in.Until = at.Add(time.Duration(r.IntN(4)-1) * time.Hour)
	return in
}

// The screen passes no instance with a finding, and every plain instance without one.
func TestScreenAgreesWithTheJudge(t *testing.T) {
	long.InGate(t)
	rule := func(text string) string { return "rules:\n  - {name: r, " + text + "}" }
	for _, more := range []string{
		rule(`action: a, require: "data.n <= data.m - meta.n"`),
		rule(`action: [a, b], require: "-data.n < data.m + 0.5 && data.n != -1"`),
		rule(`action: a, require: "has(data.n) && data.n >= 0 || data.m > 1"`),
		rule(`action: a, require: "!has(data.k) || !(data.k in ['p', 'z'])"`),
		rule(`action: a, require: "data.k == meta.k || data.ok != meta.ok"`),
		rule(`action: b, require: "data.due == meta.due && data.wait > duration('1h')"`),
		rule(`action: [a, b], when: "state in ['shut']", require: "data.n == 0"`),
		rule(`action: a, when: "data.k == state", require: "count.a == 0"`),
		rule(`action: a, per: [k], require: "sum.a.n + data.n <= sum.b.m"`),
		rule(`action: a, per: [k], require: "data.m == (count.a > 0 ? last.a.m : 0) + data.n"`),
		rule(`action: a, when: "data.k == 'p'", require: "sum(a, data.k == 'p' ? data.n : 0) + data.n <= sum(a, data.ok ? data.m : 0)"`),
		rule(`action: b, per: [n, ok], require: "count.a > 0"`),
		rule(`action: b, require: "count.a == 0 || data.k == last.a.k"`),
		rule(`action: b, per: [k], require: "data.n <= last.a.n"`),
		rule(`action: b, require: "time - last.a.time <= duration('1h')"`),
		rule(`action: ` + spec.Initialisation + `, require: "meta.n > 0"`),
		rule(`action: ` + spec.Initialisation + `, expect: [b], within: 2h`),
		rule(`action: a, expect: [b], within: 2h`),
		rule(`action: a, per: [k], when: "meta.ok == true", expect: [b], within: 2h`),
		rule(`action: a, expect: [b], within: "meta.due - time + duration('1h')"`),
		rule(`action: a, expect: [b], within: "data.wait"`),
		"timeouts: {open: 2h, shut: 3h}",
	} {
		h := hearingOf(t, more)
		r := rand.New(rand.NewPCG(1, 2))
		outcomes := map[bool]int{}
		for n := range 600 {
			plain := n%3 == 0
			in := randomInstance(r, plain)
			passed, ok := h.screen.passes(in)
			want := h.play(&in.Plan, in.Until)
			isClean := len(want.findings) == 0
			if ok && (!isClean || passed != want.passed) || plain && ok != isClean {
				t.Fatalf("%s\n%+v\nthe screen says %b, %t, and the judge %+v", more, in, passed, ok, want)
			}
			if plain {
				outcomes[ok]++
			}
		}
		if len(outcomes) < 2 {
			t.Errorf("%s: all plain instances have one outcome: %v", more, outcomes)
		}
	}
}

func TestScreenLeavesTooManyKeysToTheJudge(t *testing.T) {
	h := hearingOf(t, `rules:
  - {name: once, action: a, per: [k], require: count.a == 0}
  - {name: numbered, action: a, per: [n], require: count.a == 0}`)
	in := &Instance{Plan: logcheck.Plan{Case: eventlog.Case{ID: "c"}, After: 1}}
	for n := range spec.MaxKeys/2 + 1 {
		in.addStep("a", "open", time.Time{}, map[string]string{"k": fmt.Sprint("k", n), "n": fmt.Sprint(n)})
	}
	if live, _, _ := h.verdicts(in); len(live.findings) == 0 {
		t.Error("no rule is unchecked")
	}
}

const invoiceColumns = "customer_id auto_bill due_date amount balance paid deposit applied payment_id method refunded fee reminder"

// tellInvoice writes an export that repeats the row of an invoice in each line. With invoiceColumns, the log has 17 columns.
func tellInvoice(s *story) {
	const day = 24 * time.Hour
	s.at = began.Add(time.Duration(s.n%10_000) * time.Hour)
	customer, autoBill := fmt.Sprint("u", s.IntN(5000)), s.IntN(4) == 0
	due := s.at.Add(30 * day).Format("2006-01-02T15:04:05.000Z")
	amount, balance, paid, deposit := 1000+s.IntN(200_000), 0, 0, 0
	money := func(cents int) string { return fmt.Sprintf("%d.%02d", cents/100, cents%100) }
	step := func(action, state string, wait time.Duration, values ...any) {
		s.step(action, state, wait, append(values, "customer_id", customer, "auto_bill", autoBill, "due_date", due,
			"amount", money(amount), "balance", money(balance), "paid", money(paid), "deposit", money(deposit))...)
	}
	payment := ""
	pay := func(cents int, state string) {
		payment = fmt.Sprintf("p%x", s.Uint32())
		balance, paid, deposit = balance-cents, paid+cents, 0
		step("pay", state, 5*day, "applied", money(cents), "payment_id", payment, "method", []string{"card", "bank", "cash"}[s.IntN(3)])
	}
	if s.IntN(8) == 0 {
		deposit = amount / 4
	}
	step("create", "draft", 0)
	for s.IntN(3) == 0 {
		amount += s.IntN(5000)
		step("update", "", time.Hour)
	}
	if s.IntN(30) == 0 {
		step("delete", "deleted", day)
		return
	}
	balance = amount
	step("send", "sent", time.Hour)
	for _, action := range []string{"email", "view"} {
		if s.IntN(4) > 0 {
			step(action, "", time.Hour)
		}
	}
	if autoBill && s.IntN(10) == 0 {
		step("fail", "", day)
	}
	for n := 1; n <= 3 && s.IntN(3) == 0; n++ {
		if n > 1 {
			fee := 100 + s.IntN(900)
			amount, balance = amount+fee, balance+fee
			step("charge", "", day, "fee", money(fee))
		}
		step("remind", "", 7*day, "reminder", n)
	}
	if s.IntN(15) == 0 {
		balance = 0
		step("cancel", "cancelled", day)
		return
	}
	if deposit > 0 {
		pay(deposit, "partial")
	}
	last := balance
	pay(last, "paid")
	if s.IntN(15) == 0 {
		back := last / (2 + s.IntN(3))
		balance, paid = back, paid-back
		step("refund", "partial", day, "refunded", money(back), "payment_id", payment)
	} else if s.IntN(4) == 0 {
		step("archive", "", 9*day)
	}
}

// The speed of mining rests on this.
func TestScreenPassesTheInstancesOfAWideLog(t *testing.T) {
	long.InGate(t)
	text := logOf(300, invoiceColumns, tellInvoice)
	d := mined(t, text)
	def, err := compile.Specification(d.Spec.Proto())
	if err != nil || len(def.Rules) < 15 {
		t.Fatalf("%d rules, %v", len(d.Rules), err)
	}
	log := open(t, text)
	reading, err := logcheck.NewReading(def, log, logcheck.Options{Complete: true})
	if err != nil {
		t.Fatal(err)
	}
	s := newScreen(def, nil)
	left := 0
	for c, err := range reading.Cases() {
		if err != nil {
			t.Fatal(err)
		}
		if _, ok := s.passes(&Instance{reading.Plan(c), log.Latest()}); !ok {
			left++
		}
	}
	if left > 3 {
		t.Errorf("the judge must hear %d of 300 instances", left)
	}
}
