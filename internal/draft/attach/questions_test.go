package attach

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/draft/mine"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
)

// answerTo returns the rule that answers a question, or else why there is none.
func answerTo(t *testing.T, r *Result, question invariant.Question) (mine.Rule, string) {
	t.Helper()
	i := slices.IndexFunc(r.Answers, func(a guess.Answer) bool { return a.Question == string(question) })
	if i < 0 {
		t.Fatalf("%q is not asked", question)
	}
	for _, rule := range slices.Concat(r.Specs[0].Rules, r.Specs[0].Others) {
		if slices.Contains(r.Answers[i].Hints, rule.Name) {
			return rule, ""
		}
	}
	return mine.Rule{}, r.Answers[i].Why
}

func TestEachQuestionIsAnswered(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := readApplication(t, "testdata/market.txt")
	r := app.attach(t, app.traffic(t, 100))
	for question, want := range map[invariant.Question]string{
		invariant.PaidFirst:         "In shipped, total equals the sum of payment_events.amount (paid)",
		invariant.PaidOnce:          "(paid) is at most total",
		invariant.LinesAddUp:        "total equals the sum of order_lines.price plus postage, but for rounding",
		invariant.RefundsWithin:     "(refunded) is at most the sum of payment_events.amount (paid)",
		invariant.CancelledRefunded: "In cancelled, the sum of payment_events.amount (paid) is at most the sum of payment_events.amount (refunded)",
	} {
		rule, why := answerTo(t, r, question)
		if rule.Name != question.RuleName() || !strings.Contains(rule.Says, want) {
			t.Errorf("%s %q %q %s", question, rule.Name, rule.Says, why)
		}
	}
}

func TestAnAnswerNamesItsExceptionsOrSaysWhyThereIsNone(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for unpaid, wantsRule := range map[int]bool{1: true, 60: false} {
		app := readApplication(t, "testdata/market.txt")
		watched := app.traffic(t, 200)
		for range unpaid {
			watched += app.life(t, "place authorise ship")
		}
		rule, why := answerTo(t, app.attach(t, watched), invariant.PaidFirst)
		switch {
		case wantsRule && (len(rule.Exceptions) != 1 || rule.Exceptions[0].ID != "order-1201"):
			t.Errorf("one unpaid order gives the exceptions %v: %s", rule.Exceptions, why)
		case !wantsRule && why == "":
			t.Errorf("%d unpaid orders give the rule %q", unpaid, rule.Says)
		}
	}
}

func TestAQuestionAboutMoneyIsNotAskedOfJobs(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := readApplication(t, "testdata/pipelines.txt")
	for _, a := range app.attach(t, app.traffic(t, 100)).Answers {
		if invariant.Question(a.Question).RuleName() != "" {
			t.Errorf("%q is asked", a.Question)
		}
	}
}

func TestTheRulesThatEarnNoPlaceComeOnRequest(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	draft := func(all bool) (r *Result, rules int) {
		app := readApplication(t, "testdata/invoices.txt")
		app.allRules = all
		r = app.attach(t, app.traffic(t, 100))
		for _, s := range r.Specs {
			rules += len(s.Spec.Rules)
			for _, rule := range s.Spec.Rules {
				if rule.Description == "" {
					t.Errorf("%s has no description", rule.Name)
				}
			}
		}
		return r, rules
	}
	short, few := draft(false)
	long, all := draft(true)
	if 3*few > 2*all || short.Spared != all-few {
		t.Errorf("%d of %d rules are kept, and %d are said to be spared:\n%s", few, all, short.Spared, rulesOf(short))
	}
	if long.Spared != 0 {
		t.Errorf("%d rules are spared although all are wanted", long.Spared)
	}
}

func TestOnlyColumnsWithFewPlainValuesAreSent(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := readApplication(t, "testdata/market.txt")
	text := string(app.attach(t, app.traffic(t, 100)).Mapping())
	for word, wanted := range map[string]bool{"channel": true, "buyer_name": false, "remark": false, "stamps": false} {
		if strings.Contains(text, word) != wanted {
			t.Errorf("%s is wanted: %t\n%s", word, wanted, text)
		}
	}
}

// Each stay has a room, so the kinds of its lines go together. A kind that comes later must count too.
func TestLinesAddUpOverAllKinds(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := &application{
		db: tables.New("stays: *id status:text total:decimal\nstay_lines: *id stay_id>stays kind:text price:decimal"),
		transactions: map[string]string{
			"plain": "+stays # booked {a}; +stay_lines #1 # room {a}",
			"meal":  "+stays # booked {a+b}; +stay_lines #1 # room {a}; +stay_lines #2 # meal {b}",
			"leave": "stays # status=left",
		},
		lists:  map[string][]string{"healthy": {"plain leave", "meal leave"}},
		random: rand.New(rand.NewPCG(1, 1)),
	}
	r := app.attach(t, app.traffic(t, 100))
	if rule, why := answerTo(t, r, invariant.LinesAddUp); !strings.HasSuffix(rule.Says, "total equals the sum of stay_lines.price.") {
		t.Errorf("%q %s", rule.Says, why)
	}
}

func TestNoAnswerRestsOnLinesThatAreNotTheTotal(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	app := readApplication(t, "testdata/special/quotes.txt")
	r := app.attach(t, app.traffic(t, 100)+app.life(t, "taxed rebate pay close"))
	paid := r.Answers[slices.IndexFunc(r.Answers, func(a guess.Answer) bool { return a.Question == string(invariant.PaidFirst) })]
	if !strings.HasPrefix(paid.Why, "nothing shows that for total") {
		t.Errorf("payments cover only the lines, and the answer has the reservation %q", paid.Why)
	}
	if rule, why := answerTo(t, r, invariant.LinesAddUp); why == "" {
		t.Errorf("the lines do not add up, and the answer is %q", rule.Says)
	}
}
