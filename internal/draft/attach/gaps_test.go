package attach

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/draft/invariant"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/tables"
)

// draftOfLife watches 36 instances that all have the same transactions, with bars between them.
func draftOfLife(t *testing.T, schema, life string, o guess.Options) (*application, *Result) {
	t.Helper()
	app := &application{db: tables.New(schema), random: rand.New(rand.NewPCG(1, 1)), lastID: 1000}
	app.transactions = map[string]string{"life": strings.ReplaceAll(life, "|", "\n")}
	app.lists = map[string][]string{"healthy": {"life"}}
	app.db.Watch(app.traffic(t, 5))
	plan, err := guess.New(app.db.Tables[0], app.db.Tables, o, app.db.Sample)
	if err != nil {
		t.Fatal(err)
	}
	recording := recordingOf(app.db.Tables, app.db.Watch(app.traffic(t, 36)))
	r, err := Watch{Plan: plan, Recording: recording, End: start.Add(time.Minute), Log: slog.New(slog.DiscardHandler)}.Draft(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return app, r
}

func gapsOf(r *Result) (text string) {
	written := map[*guess.Guard]*spec.Specification{}
	for _, s := range r.Specs {
		written[s.Guard] = s.Spec
	}
	for _, g := range r.Gaps(written) {
		text += fmt.Sprintf("\n%s unread%v presence%v uncompared%v unfrozen%v untimed%v %q",
			g.Of.Table.Name, g.Unread, g.OnlyPresence, g.Uncompared, g.Unfrozen, g.Untimed, g.Unrelated)
	}
	return text
}

func TestGapsFollowTheWrittenRules(t *testing.T) {
	t.Parallel()
	_, r := draftOfLife(t, "orders: *id status:text total channel:text label:text?\nlines: *id order_id>orders quantity price sku:text",
		"+orders # new {n*a} web; +lines # # {n} {a} s# | orders # status=shipped label=x#", guess.Options{})
	expect := func(want string) {
		t.Helper()
		if got := gapsOf(r); got != want {
			t.Errorf("got%s\nwant%s\n%s", got, want, rulesOf(r))
		}
	}
	s := r.Specs[0].Spec
	s.Rules = slices.DeleteFunc(s.Rules, func(rule spec.Rule) bool {
		return strings.HasSuffix(rule.Name, "-changed") || strings.HasSuffix(rule.Name, "-added")
	})
	expect(`
orders unread[channel] presence[label] uncompared[] unfrozen[total] untimed[new] ""
lines unread[sku] presence[] uncompared[] unfrozen[quantity price] untimed[] ""`)

	s.Timeouts = map[string]time.Duration{"new": time.Hour}
	s.Rules = []spec.Rule{{Actions: []string{"row"}, Require: "count.row == 0 || data.total == last.row.total"}}
	expect(`
orders unread[channel label] presence[] uncompared[total] unfrozen[] untimed[] ""
lines unread[order_id quantity price sku] presence[] uncompared[] unfrozen[] untimed[] "the draft has none"`)
}

func TestSharedAndEmptyTablesAreMappedAndCountInNoRule(t *testing.T) {
	t.Parallel()
	app, r := draftOfLife(t, `
orders: *id status:text total
lines: *id order_id>orders product_id>products price
products: *id price
returns: *id order_id>orders status:text amount`,
		"+products # {a}; +orders # new {a}; +lines # # # {a} | orders # status=shipped",
		guess.Options{Children: map[string]string{"products": "", "returns": ""}})
	if got := gapsOf(r); !strings.Contains(got, "its rows are shared") || !strings.Contains(got, "no row was seen") {
		t.Error(got)
	}
	app.transactions["later"] = "products # price=1\n+returns # # asked 5\nreturns # amount=4"
	app.transactions["wrong"] = "lines # price=1"
	if app.flagged(t, r, app.life(t, "life later")) > 0 || app.flagged(t, r, app.life(t, "life wrong")) == 0 {
		t.Error(rulesOf(r))
	}
}

func TestOnlyPaymentsAnswerAQuestionAboutPayments(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	for _, c := range []struct{ column, value, child, state, want string }{
		{"amount_paid", "0", "shop_itemmodel", "open", "no payment was seen in amount_paid"},
		{"amount_paid", "{a}", "allocations", "open", "total equals amount_paid"},
		{"sale_price", "{a}", "shop_itemmodel", "open", "no name or state shows that sale_price is"},
		{"rank", "0", "commissions", "paid", "no name or state shows that the sum of commissions.amount"},
		{"rank", "0", "transactions", "captured", "total equals the sum of transactions.amount (captured)"},
	} {
		schema := fmt.Sprintf("orders: *id status:text total %s\n%s: *id order_id>orders status:text amount", c.column, c.child)
		life := fmt.Sprintf("+orders # new {a} 0 | +%s # # %s {a}; orders # status=shipped %s=%s", c.child, c.state, c.column, c.value)
		_, r := draftOfLife(t, schema, life, guess.Options{})
		if rule, why := answerTo(t, r, invariant.PaidFirst); !strings.Contains(rule.Says+why, c.want) {
			t.Errorf("%v: %s%s", c, rule.Says, why)
		}
	}
}

func TestAnAnswerClaimsNoMoreThanItsRule(t *testing.T) {
	long.InGate(t)
	t.Parallel()
	const orders = "orders: *id status:text total amount_paid amount_earned"
	for life, want := range map[string]string{
		"+orders # new {a} 0 0 | orders # status=shipped amount_paid={b} amount_earned={b}":           "in nine of ten instances, for amount_paid",
		"+orders # new {a} 0 0 | orders # status=shipped | orders # status=delivered amount_paid={a}": "nothing shows that for shipped",
	} {
		_, r := draftOfLife(t, orders, life, guess.Options{})
		if a := r.Answers[0]; a.Question != string(invariant.PaidFirst) || !strings.Contains(a.Why, want) {
			t.Errorf("%s: %v", life, a)
		}
	}
	_, r := draftOfLife(t, "orders: *id status:text total\nrefunds: *id order_id>orders amount", "+orders # new {a} | +refunds # # {b}", guess.Options{})
	if rule, why := answerTo(t, r, invariant.RefundsWithinTotal); !strings.Contains(rule.Says, "is at most total") {
		t.Error(rule.Says, why)
	}
}
