package browser

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// startWithDoubts runs a server with one proved deviation and four doubts: a specification without steps, a refused step, a possible
// deviation, and a rule that lacks its field.
func startWithDoubts(t *testing.T) *node {
	t.Helper()
	n := startCluster(t, 1)[0]
	shop(t, n, "invoice", "draft", "send", "sent")
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "plan", "model": "specification", "data": {"amount": "number"},
		"transitions": [{"from": "active", "action": "close", "to": "closed"}, {"from": "active", "action": "bill", "to": "active"}],
		"rules": [{"name": "positive", "action": "bill", "require": "data.amount > 0"}]}`))
	now, amount := time.Now().Add(-time.Second), map[string]string{"amount": "5"}
	for _, id := range []string{"p-1", "p-2", "p-3"} {
		n.send(t, "namespaces/default/instances", map[string]any{"spec": "plan", "id": id, "event_time": now.Add(-time.Minute)})
	}
	for _, step := range []map[string]any{
		{"id": "p-1", "action": "steal", "to_state": "active", "event_time": now},
		{"id": "p-2", "action": "bill", "event_time": now},
		{"id": "p-3", "action": "bill", "event_time": now, "data": amount},
		{"id": "p-3", "action": "close", "event_time": now.Add(-10 * time.Millisecond)},
		{"id": "<b>lost</b>", "action": "bill"},
	} {
		n.send(t, "transitions:batch", map[string]any{"transitions": []any{step}})
	}
	return n
}

// counters waits until the links to the states have these numbers.
func counters(openOrBack, known, fixed int) chromedp.Action[chromedp.Void] {
	const links = `//div[@class="filters"][a[.="Open or back%d"]][a[.="Known%d"]][a[.="Fixed%d"]][a[.="All%d"]]`
	return chromedp.WaitVisible(fmt.Sprintf(links, openOrBack, known, fixed, openOrBack+known+fixed))
}

// tick clicks the box of the row with a text.
func tick(text string) chromedp.Action[chromedp.Void] {
	return chromedp.Click(fmt.Sprintf(`//tr[contains(., '%s')]//input`, text))
}

func TestDoubtsAreRowsThatFiltersAndCountersInclude(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startWithDoubts(t), actor(t, ctx)
	do("all are listed", chromedp.Navigate(n.console), lines(5), counters(5, 0, 0),
		saying(`tbody[1][@class="proved"][count(tr) = 1]`, "steal"))
	for heading, row := range map[string]string{
		"Wait, or mend the cluster or source": "invoice", "Send the missing steps": "<b>lost</b>", "Change what you report": `has no "amount"`,
	} {
		do(heading, saying(fmt.Sprintf(`tbody[.//h3[.=%q]]/tr[.//small[@class="advice"]]`, heading), row))
	}
	holds(t, ctx, "all rows have the same columns", `new Set([...document.querySelectorAll('tr[data-key]')].map(tr =>
		[...tr.cells].map(td => td.offsetLeft).join())).size === 1`)
	holds(t, ctx, "only the proved deviation looks proved", `document.querySelectorAll('.state.violates').length === 1`)
	holds(t, ctx, "the side bar has no doubt", `!document.querySelector('aside .state')`)

	for _, view := range []struct {
		query, text string
		rows        int
	}{
		{"q=POSITIVE", "positive", 1},
		{"q=possible+bill", "possible deviation", 1},
		{"kind=step", "possible deviation", 2},
		{"spec=invoice", "invoice", 2}, // the refused step may be of any specification
		{"unassigned=1&since=1h", "positive", 5},
		{"to=1", "These are the first 1 of 4", 2},
	} {
		do(view.query, chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+"#/?"+view.query),
			lines(view.rows), saying("main", view.text))
	}
	for _, query := range []string{"q=nowhere", "owner=nobody", "kind=timeout"} {
		do(query, chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+"#/?"+query),
			saying("p", "none that match"), counters(0, 0, 0))
	}
	do("a time before them", chromedp.Navigate(n.console+"#/?q=possible&until=2020-01-01T00:00:00Z"), saying("a", "Until"), counters(0, 0, 0))

	do("the specifications", chromedp.Navigate(n.console+"#/specifications"),
		saying(`tr[td/a[.="3"]]`, "1 deviation, ? 1 possible deviation, 1 not checked"), saying(`tr[td/a[.="1"]]`, "invoice"))
	do("one specification", chromedp.Click(`//td/a[.="plan"]`), lines(3), saying("td", `has no "amount"`))
	phone := chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile)
	do("a phone", phone, chromedp.Navigate(n.console+"#/"), lines(5))
	holds(t, ctx, "nothing is wider than the screen", `document.documentElement.scrollWidth <= 390`)
	complaints.check(t)
}

func TestDoubtsAreMarkedWithinWhatTheyAllow(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startWithDoubts(t), actor(t, ctx)
	const markFixed = `//button[.="Mark as fixed"]`
	do("the keys assign a doubt", chromedp.Navigate(n.console), lines(5), press("jjodepot\r"), saying("p", "1 entry: Assigned to depot"),
		saying(`tr[contains(., "invoice")]`, "depot"), chromedp.WaitReady(`[name=by-owner] [value="@depot"]`))
	do("a condition cannot be fixed", tick("steal"), tick("invoice"), saying("small", "cannot be marked as fixed"),
		chromedp.WaitNotVisible(markFixed), chromedp.WaitNotVisible("[name=release]"))
	do("a deviation alone can", tick("invoice"), chromedp.SendKeys("[name=release]", "2.0"))
	do("with a doubt, the release is left out", tick("<b>lost</b>"), chromedp.Click(markFixed), lines(3), counters(3, 0, 2))
	do("known", tick("invoice"), press("odepot\t\tnot live yet"), press(kb.Escape+"!\r"), lines(2), counters(2, 1, 2))
	do("by owner", chromedp.Navigate(n.console+"#/?owner=depot"), chromedp.Click(`//a[.="Show 1 in other states"]`),
		saying("td", "not live yet"))

	do("what is fixed", chromedp.Navigate(n.console+"#/?state=fixed"), lines(2), chromedp.Click(".doubts a.main"),
		saying("h1", "refused"), saying("h2", "Send the missing steps"), saying("code", "refused"), saying("td", "<b>lost</b>"))
	do("its page marks it too", chromedp.Click(`//button[.="Mark as open"]`), chromedp.WaitVisible("[data-state=open]"))

	noMarks := altered(t, n, "/deviations", func(_ *http.Response, answer map[string]any) {
		for _, b := range answer["blind_spots"].([]any) {
			b.(map[string]any)["marks"], b.(map[string]any)["task"] = []any{}, "of a later release"
		}
	})
	do("doubts without marks, and with an unknown task", chromedp.Navigate(noMarks), lines(3))
	holds(t, ctx, "they cannot be selected", `!document.querySelector('table input')`)
	complaints.check(t)
}

// The unknown past of an instance may excuse a broken rule. The pages show its values, and do not also call the step unchecked.
func TestAPossibleDeviationShowsItsValues(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "wallet", "model": "specification", "data": {"amount": "number"},
		"transitions": [{"from": "open", "action": "deposit", "to": "open"}, {"from": "open", "action": "withdraw", "to": "open"}],
		"rules": [{"name": "covered", "action": "withdraw", "require": "sum.withdraw.amount + data.amount <= sum.deposit.amount"}]}`))
	for id, amount := range map[string]string{"w-1": "80", "w-2": "20", "w-3": "30"} {
		n.send(t, "transitions:batch", map[string]any{"transitions": []map[string]any{
			{"id": id, "spec": "wallet", "snapshot": true, "to_state": "open"},
			{"id": id, "action": "deposit", "data": map[string]string{"amount": "50"}},
			{"id": id, "action": "withdraw", "data": map[string]string{"amount": amount}},
		}})
	}
	const values = "0 + 80 <= 50 is false"
	do("the list", chromedp.Navigate(n.console), lines(2), counters(2, 0, 0),
		saying(`tbody[.//h3[.="Accept the unknown past, once"]]`, values))
	do("its page", press("j\r"), saying(`p[@class="explanation"]`, values), saying(`li[.//span[.="step in doubt"]]`, values))
	holds(t, ctx, "the step has one box", `document.querySelectorAll('ol.run .why').length === 1`)
	do("its instance", chromedp.Click(".newest a.main"), saying("h2", "Its path"), saying("ol", values))
	do("the adoption", press("u"), lines(2), chromedp.Click(`//a[@class="main"][contains(., "adopted")]`),
		saying("h1", "without their earlier steps"), saying(`section[@class="newest"]`, "w-3"))
	saysOnce(t, ctx, "was not checked")
	complaints.check(t)
}
