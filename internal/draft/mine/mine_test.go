package mine

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

var began = time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC)

// story writes the rows of one case. Case n begins n hours after the first.
type story struct {
	*rand.Rand
	n       int
	at      time.Time
	state   string
	columns []string
	out     *strings.Builder
}

// step writes an event up to wait after the one before. An empty state keeps it. values are columns and values in turn.
func (s *story) step(action, state string, wait time.Duration, values ...any) {
	if s.at = s.at.Add(wait - time.Duration(s.Int64N(int64(wait/2)+1))); state != "" {
		s.state = state
	}
	cells := make([]string, len(s.columns))
	for i := 0; i < len(values); i += 2 {
		cells[slices.Index(s.columns, values[i].(string))] = fmt.Sprint(values[i+1])
	}
	fmt.Fprintf(s.out, "c%d;%s;%s;%s;%s\n", s.n, action, s.state, s.at.Format(time.RFC3339), strings.Join(cells, ";"))
}

func logOf(cases int, columns string, tell func(*story)) string {
	s := &story{Rand: rand.New(rand.NewPCG(7, 7)), columns: strings.Fields(columns), out: &strings.Builder{}}
	fmt.Fprintf(s.out, "id;action;state;time;%s\n", strings.Join(s.columns, ";"))
	for s.n = range cases {
		s.at = began.Add(time.Duration(s.n) * time.Hour)
		tell(s)
	}
	return s.out.String()
}

// tester is a test, or a run of a property.
type tester interface {
	rapid.TB
	Cleanup(func())
	Context() context.Context
}

func open(t tester, text string) *eventlog.Log {
	t.Helper()
	o := eventlog.Options{Columns: eventlog.Columns{Case: "id", Activity: "action", State: "state", Timestamp: "time"}, Quotes: eventlog.QuotesDouble}
	if strings.HasPrefix(text, "<") {
		o = eventlog.Options{}
	}
	log, err := eventlog.New(strings.NewReader(text), "log", o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() })
	return log
}

func mined(t tester, text string) *Draft {
	t.Helper()
	return minedWith(t, text, false)
}

func minedAll(t tester, text string) *Draft {
	t.Helper()
	return minedWith(t, text, true)
}

// minedWith returns the draft of a log. Its text must be its specification and pass lint, and a check of the log must find just its exceptions.
func minedWith(t tester, text string, allRules bool) *Draft {
	t.Helper()
	d, err := FromLog(t.Context(), open(t, text), LogOptions{Name: "x", Rules: true, AllRules: allRules, Now: began.AddDate(9, 0, 0)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(string(d.Text))
		}
	})
	s, err := compile.Parse("x.yaml", d.Text)
	if err != nil {
		t.Fatal(err)
	}
	got, _ := s.YAML()
	if want, _ := d.Spec.YAML(); string(got) != string(want) {
		t.Errorf("the text says\n%s\nand the specification\n%s", got, want)
	}
	if warnings := compile.Warnings(s); len(warnings) > 0 {
		t.Errorf("%d rules, warnings %q", len(s.Rules), warnings)
	}
	def, _ := compile.Specification(s.Proto())
	log := open(t, text)
	reading, err := logcheck.NewReading(def, log, logcheck.Options{Complete: true})
	if err != nil {
		t.Fatal(err)
	}
	var found, named []string
	if _, err := (logcheck.Job{Reading: reading, Cases: reading.Cases(), End: log.Latest, Each: func(r *logcheck.Result) error {
		for _, f := range r.Findings {
			if f.Kind == logcheck.Rivalled && !allRules && strings.Contains(text, "remark") { // it has the old states, and no rule reads it
				continue
			}
			if f.Kind != logcheck.Unchecked {
				found = append(found, f.Case+" "+f.Rule)
			} else if !slices.ContainsFunc(d.Rules, func(r Rule) bool { return r.Name == f.Rule && r.Unchecked+r.Broken > 0 }) {
				t.Errorf("the draft does not say that %s is unchecked", f.Rule)
			}
		}
		return nil
	}}).Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, r := range slices.Concat(d.Rules, d.Timeouts) {
		for _, e := range r.Exceptions {
			if r.State != "" {
				r.Name = ""
			}
			named = append(named, e.ID+" "+r.Name)
		}
	}
	for _, e := range d.Forbidden {
		named = append(named, e.ID+" ")
	}
	slices.Sort(found)
	if slices.Sort(named); !slices.Equal(slices.Compact(found), slices.Compact(named)) {
		t.Errorf("a check of the log finds %q, and the draft names %q", found, named)
	}
	return d
}

// short writes a rule with its exceptions in one line.
func short(r Rule) string {
	text := fmt.Sprintf("%s: %s", strings.Join(r.Actions, ","), r.Require)
	if r.State != "" {
		text = fmt.Sprintf("in %s: %v", r.State, r.Timeout)
	} else if r.Require == "" {
		text += strings.Join(r.Expect, ",") + " within " + r.Within
	}
	if r.Per != nil {
		text += " per " + r.Per[0]
	}
	if r.When != "" {
		text += " when " + r.When
	}
	for _, e := range r.Exceptions {
		text += " !" + e.ID
	}
	return text
}

// has checks that some rules are among a list. One with a leading "-" is a text that none may contain.
func has(t *testing.T, list []Rule, want ...string) {
	t.Helper()
	var all []string
	for _, r := range list {
		all = append(all, short(r))
	}
	for _, w := range want {
		if part, unwanted := strings.CutPrefix(w, "-"); unwanted && strings.Contains(strings.Join(all, "\n"), part) || !unwanted && !slices.Contains(all, w) {
			t.Errorf("want %q in\n%s", w, strings.Join(all, "\n"))
		}
	}
}

func everything(d *Draft) []Rule { return slices.Concat(d.Rules, d.Timeouts, d.Others) }

func TestAmountsWithPlantedFaults(t *testing.T) {
	d := mined(t, logOf(300, "case:currency currency amount total noise", func(s *story) {
		currency, total := []string{"EUR", "USD"}[s.IntN(2)], 0
		for range 1 + s.IntN(3) {
			cents := 100 + s.IntN(9000)
			total += cents
			s.step("add", "open", time.Minute, "amount", fmt.Sprintf("%d,%02d", cents/100, cents%100), "case:currency", currency, "noise", s.IntN(100))
		}
		money := func(cents int) string { return fmt.Sprintf("%d,%02d", cents/100, cents%100) }
		if s.n == 17 {
			currency = "CHF"
		}
		if s.n == 40 {
			s.step("pay", "paid", time.Hour, "total", money(total+1), "currency", currency)
			return
		}
		s.step("pay", "paid", time.Hour, "total", money(total), "currency", currency, "noise", s.IntN(100))
		for left := total; left > 0 && (s.IntN(3) > 0 || s.n == 99); {
			part := min(left, 1+s.IntN(2*left))
			if left -= part; left == 0 && s.n == 99 {
				part++
			}
			s.step("refund", "", time.Hour, "amount", money(part))
		}
	}))
	has(t, d.Rules,
		"pay: data.total == sum.add.amount !c40",
		"refund: sum.refund.amount + data.amount <= sum.add.amount !c99",
		"pay: data.currency == meta.currency !c17",
		"add,refund: has(data.amount) && data.amount > 0")
	has(t, everything(d), "-noise ==", "-noise <=", "-.noise -", "-sum.add.noise", "-in paid")
	if r := d.Rules[0]; r.Description != "The total of pay equals the total amount of add. Held in 299 of 300 instances." || !strings.Contains(string(d.Text), "# not in c40 (line ") {
		t.Errorf("the strongest rule is %+v", r)
	}
}

func TestKeysAndKinds(t *testing.T) {
	d := mined(t, logOf(200, "case:kind seat holder", func(s *story) {
		kind := []string{"flex", "saver"}[s.n%2]
		s.step("open", "open", 0, "case:kind", kind)
		seats := 1 + s.IntN(3)
		for seat := range seats {
			s.step("book", "", time.Minute, "seat", seat+1, "holder", fmt.Sprint("p", s.n, "-", seat))
		}
		for seat := range seats {
			if s.IntN(4) > 0 {
				s.step("board", "", time.Hour, "seat", seat+1, "holder", fmt.Sprint("p", s.n, "-", seat))
			}
		}
		if kind == "flex" && s.IntN(3) > 0 {
			s.step("change", "", time.Hour)
		}
	}))
	has(t, d.Rules, "book: count.book == 0 per seat", `change: meta.kind != "saver"`, "change: count.change == 0",
		"board: count.book > 0 && data.holder == last.book.holder per seat")
	has(t, everything(d), "-board: count.book > 0 per")
}

func TestDeadlines(t *testing.T) {
	long.InGate(t)
	d := mined(t, logOf(2000, "case:plan due", func(s *story) {
		plan := []string{"free", "paid"}[s.n%2]
		s.step("create", "queued", 0, "case:plan", plan)
		switch s.n {
		case 5: // stuck
			return
		case 6:
			s.at = s.at.Add(20 * time.Hour)
		}
		s.step("start", "active", 10*time.Minute)
		s.step("ask", "", time.Minute)
		if plan == "paid" || s.IntN(2) == 0 {
			s.step("answer", "", 20*time.Minute)
		}
		due := s.at.Add(time.Duration(5+s.IntN(40)) * time.Hour)
		s.step("plan", "", time.Second, "due", due.Format("2006-01-02 15:04:05"))
		s.at = due
		s.step("run", "", 2*time.Minute)
		if s.IntN(2) == 0 {
			s.step("close", "closed", time.Hour)
		}
	}))
	has(t, d.Timeouts, "in queued: 30m0s !c5 !c6", "-in active", "-in start")
	has(t, d.Rules, `plan: run within data.due - time + duration("6m")`, `ask: answer within 1h when meta.plan == "paid"`)
	has(t, everything(d), "-create: start") // the timeout says that
}

// A tenth of the cases still wait when the log ends.
func TestYoungInstancesRefuteNothing(t *testing.T) {
	tell := func(wait time.Duration) func(*story) {
		return func(s *story) {
			s.step("order", "ordered", 0)
			if s.at.Add(wait).Before(began.Add(200 * time.Hour)) {
				s.step("ship", "shipped", wait)
			}
		}
	}
	has(t, mined(t, logOf(200, "none", tell(20*time.Hour))).Timeouts, "in ordered: 72h0m0s")
	// Three times this wait is longer than the log.
	has(t, everything(mined(t, logOf(200, "none", tell(70*time.Hour)))), "-in ordered", "-within")
}

func TestImpliedRulesAreLeftOut(t *testing.T) {
	d := mined(t, logOf(60, "none", func(s *story) {
		s.step("open", "open", 0)
		for _, action := range []string{"a", "b", "c"} {
			s.step(action, "", time.Minute)
		}
		s.step("close", "closed", time.Minute)
	}))
	has(t, everything(d), "b: count.a > 0", "c: count.b > 0", "-c: count.a", "-close: count.b", "-count.open", "-count.close", "-a: c within")
}

func TestDeadlineReplacesTheTimeoutThatItImplies(t *testing.T) {
	d := mined(t, logOf(100, "none", func(s *story) {
		if s.step("order", "ordered", 0); s.n%5 == 0 {
			s.step("hold", "held", 50*time.Minute)
		}
		s.step("ship", "shipped", 0)
	}))
	has(t, everything(d), "order: ship within 3h", "-in ordered")
}

func TestTooManyExceptionsMakeAComment(t *testing.T) {
	d := mined(t, logOf(100, "none", func(s *story) {
		s.step("open", "open", 0)
		if s.step("bill", "", time.Minute); s.n < 3 {
			s.step("bill", "", time.Minute)
		}
	}))
	has(t, d.Rules, "-count.bill")
	has(t, d.Others, "bill: count.bill == 0 !c0 !c1 !c2")
	if !strings.Contains(string(d.Text), "  #   require: count.bill == 0\n") {
		t.Error("the comment is missing")
	}
}

// The sample has every case with the rare action, and the exceptions come from all cases. A column that repeats in each row is metadata.
func TestLargeLog(t *testing.T) {
	const cases = 3 * sampleInstances / 2
	d := mined(t, logOf(cases, "limit amount", func(s *story) {
		limit := 10 + s.IntN(500)
		amount := limit
		if s.n%1000 == 501 {
			amount++
		}
		if s.step("pay", "paid", 0, "limit", limit, "amount", amount); s.n%(cases/MinSupport) == 0 {
			s.step("refund", "", time.Hour, "limit", limit, "amount", min(limit, 1+s.IntN(2*limit)))
		}
	}))
	has(t, d.Rules, "pay: data.amount == meta.limit !c501 !c1501 !c2501", "refund: count.refund == 0")
	if r := d.Rules[0]; r.Support != cases-3 || r.Sampled {
		t.Errorf("%+v", r)
	}
}

// Few cases repeat the step, and so one clerk seldom takes it twice.
func TestChanceMakesNoRule(t *testing.T) {
	d := mined(t, logOf(400, "clerk fee", func(s *story) {
		for range 1 + s.IntN(5)/4 {
			s.step("look", "open", time.Hour, "clerk", fmt.Sprint("u", s.IntN(40)), "fee", s.IntN(50))
		}
		s.step("decide", "done", time.Hour, "clerk", fmt.Sprint("u", s.IntN(40)), "fee", s.IntN(50))
	}))
	has(t, everything(d), "- per ", "-sum.", "-last.")
}

// The sample must not be used up by the first few.
func TestLongCases(t *testing.T) {
	s := (&sample{}).pick(Seen{Count: 50, Instance: func(int) Instance {
		return Instance{Plan: logcheck.Plan{Steps: make([]logcheck.Step, sampleSteps/10)}}
	}}, nil)
	if len(s) != 50 {
		t.Errorf("the sample has %d of 50", len(s))
	}
}

func TestAttributesOfXESAndOddNames(t *testing.T) {
	text := "<log>"
	for n := range 40 {
		text += fmt.Sprintf(`<trace><string key="concept:name" value="c%d"/><int key="in" value="%d"/>
<event><string key="concept:name" value="pay: 100%%s #1"/><int key="net &quot;sum&quot;" value="%[2]d"/></event></trace>`, n, 3*n+1)
	}
	d := mined(t, text+"</log>")
	has(t, d.Rules, `pay: 100%s #1: data["net \"sum\""] == meta["in"]`)
	if want := `The 'net "sum"' of 'pay: 100%s #1' equals the in of the instance.`; len(d.Rules) == 0 || d.Rules[0].Says != want {
		t.Errorf("want %s", want)
	}
}

func TestFewInstances(t *testing.T) {
	d := mined(t, logOf(MinSupport-1, "amount", func(s *story) { s.step("pay", "paid", 0, "amount", s.n) }))
	if len(everything(d)) > 0 || !slices.Equal(d.Notes, []string{"a rule needs 30 instances, and there are only 29"}) {
		t.Errorf("%+v", d)
	}
}

func TestSureness(t *testing.T) {
	for want, counts := range map[string][]int64{
		"expect about 0.67% of steps to be new: 2 transitions were seen only once in 300 steps":  {1, 296, 2, 1},
		"expect about 100% of steps to be new: 1 transition was seen only once in 1 step":        {1},
		"expect under 0.05% of steps to be new: no transition was seen only once in 2,000 steps": {2000},
		"no transition was seen, so expect every step to be new":                                 nil,
	} {
		traffic := Traffic{Uses: map[spec.Transition]Use{}}
		for i, n := range counts {
			traffic.Uses[spec.Transition{Action: fmt.Sprint(i)}] = Use{Count: n}
		}
		if s := traffic.sureness(); s.String() != want || s.NewShare() <= 0 || s.NewShare() > 1 {
			t.Errorf("%v: %v, %v", counts, s, s.NewShare())
		}
	}
}
