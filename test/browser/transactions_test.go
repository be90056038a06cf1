package browser

import (
	"testing"

	"github.com/chromedp/chromedp"
)

// Steps that encode rows have one line for each transaction, on the pages of their instance and of their deviation.
func TestTransactions(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "bill", "model": "specification", "data": {"amount": "number", "total": "number"},
		"transitions": [{"from": "open", "action": "paid", "to": "paid"}, {"action": "row", "in": "any"}, {"action": "commit", "in": "any"},
			{"action": "add_payment", "in": "any"}, {"action": "remove_payment", "in": "any"}],
		"rules": [{"name": "within", "action": "commit", "require": "sum.add_payment.amount - sum.remove_payment.amount <= last.row.total"}]}`))
	n.begin(t, "bill", "b-1")
	for _, s := range []struct{ transaction, action, field, value string }{
		{"1", "row", "total", "50"}, {"1", "add_payment", "amount", "40"}, {"1", "commit", "", ""},
		{"2", "remove_payment", "amount", "40"}, {"2", "add_payment", "amount", "60"}, {"2", "paid", "", ""}, {"2", "commit", "", ""},
	} {
		step := map[string]any{"action": s.action, "process": "billing#1", "transaction": map[string]string{"id": s.transaction}}
		if s.field != "" {
			step["data"] = map[string]string{s.field: s.value}
		}
		n.send(t, "namespaces/default/instances/b-1/transitions", step)
	}
	const third = `//ol[count(li) = 3]/li[3][contains(., "payment changed (amount 40 → 60), sum 60") and contains(., "and total is 50")]`
	do("the deviation", chromedp.Navigate(n.console+"#/specifications/bill/rule?name=within"), chromedp.WaitVisible(third+`[contains(., "offending transaction")]`))
	do("the instance", chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+"#/instances/b-1?step=8"),
		chromedp.WaitVisible(third+`[contains(@class, "here") and contains(@class, "violates")]`), chromedp.WaitVisible(".canvas path.taken[marker-end]"),
		chromedp.WaitVisible(`//main[not(contains(., "_payment") or contains(., "commit"))]`))
	do("the single steps", chromedp.Click(`//a[.="Show the single steps"]`), chromedp.WaitVisible(`//ol[count(li) = 8]/li[5][contains(., "remove_payment")]`))
	complaints.check(t)
}
