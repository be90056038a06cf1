package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// orangeArrows counts the arrows of a graph that have the colour of its badge.
const orangeArrows = `[...document.querySelectorAll('.canvas path[marker-end]')]
	.filter(el => getComputedStyle(el).stroke === getComputedStyle(document.querySelector('.badge rect')).fill).length`

// Each kind of finding is on its pages, data stays text, and a withdrawal reaches a page that is open.
func TestRules(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	do("a phone", chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	shows := func(page string, texts ...string) {
		t.Helper()
		do(page, chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+page))
		for _, text := range texts {
			do(text, chromedp.WaitVisible(fmt.Sprintf(`//main[contains(., %q)]`, text)))
		}
		for _, wrong := range []string{`!!document.querySelector('main img')`, `/\u202e|Review|undefined|NaN/.test(document.body.textContent)`, `document.documentElement.scrollWidth > 390`} {
			if is, err := chromedp.Run(ctx, chromedp.Evaluate[bool](wrong)); is || err != nil {
				t.Errorf("%s: %s, %v", page, wrong, err)
			}
		}
		complaints.check(t)
	}
	const markup = "<img src=x onerror=alert(1)>"
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification", "data": {"amount": "number", "note": "text"},
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "paid", "action": "ship", "to": "sent"}],
		"rules": [{"name": "positive", "action": "pay", "require": "data.amount > 0"}, {"name": "plain", "action": "pay", "require": "data.note == 'x'"},
			{"name": "soon", "description": "`+markup+`", "action": "pay", "per": ["note"], "expect": ["ship"], "within": "1s"}]}`))
	n.begin(t, "order", "o-1")
	const steps, rule = "namespaces/default/instances/o-1/transitions", "#/specifications/order/rule?name="
	data, now := map[string]string{"amount": markup, "note": markup + "\u202e", "long": fmt.Sprintf("%0250d", 1)}, time.Now()
	n.send(t, steps, map[string]any{"action": "pay", "data": data, "event_time": now})
	shows("#/", "2 deviations in", "1 rule not fully checked", "Not checked", markup)
	shows("#/instances/o-1", "amount "+markup, "broken: plain", "unchecked: positive", "overdue: "+markup, "was due at", "✕ 1")
	shows("#/instances?overdue=1&rules=1", "broken: plain", "overdue: soon", "unchecked: positive")
	shows(rule+"plain", "is broken", markup, "is false")
	shows(rule+"positive", "Not checked", markup, "Write a number")
	shows(rule+"soon", markup, "separately for each note", "1 overdue")
	shows(rule+"other", "No instance has used")
	shows("#/specifications", "order")
	do("only rules mark the row", chromedp.WaitVisible("tr.odd"))
	shows("#/specifications/order", "2 deviations in", "overdue: "+markup)
	do("the badge", chromedp.WaitVisible(`.badge[data-key=paid]`))
	holds(t, ctx, "no rule colours an arrow", orangeArrows+" === 0")
	n.send(t, steps, map[string]any{"action": "ship", "data": data, "event_time": now})
	do("the withdrawal", chromedp.WaitVisible(`//main[contains(., "1 deviation in") and not(contains(., "overdue"))]`))
	shows("#/instances/o-1", "withdrawn: "+markup)

	shows(rule + "plain")
	do("fixed", chromedp.Click(`//button[.="Mark as fixed"]`), chromedp.WaitVisible("[data-state=fixed]"))
	shows("#/specifications/order", "No open deviations")

	// A late step takes its place, also on the page that is open.
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "parcel", "model": "specification",
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "paid", "action": "ship", "to": "sent"}]}`))
	report := func(id, action string, ago time.Duration) {
		n.send(t, "namespaces/default/instances/"+id+"/transitions", map[string]any{"action": action, "event_time": now.Add(-ago)})
	}
	for _, id := range []string{"p-1", "p-2"} {
		n.send(t, "namespaces/default/instances", map[string]any{"spec": "parcel", "id": id, "event_time": now.Add(-time.Minute)})
	}
	report("p-1", "ship", 10*time.Second)
	do("too early", chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+"#/instances/p-1"), chromedp.WaitVisible("ol.run li.violates"),
		chromedp.WaitVisible(`//*[@id="live"][contains(., "live")]`))
	report("p-1", "pay", 20*time.Second)
	do("the true order", chromedp.WaitVisible(`//*[@id="notice"][contains(., "is withdrawn")]`), chromedp.WaitNotPresent("ol.run li.violates"),
		chromedp.WaitVisible(`//ol/li[2][contains(., "pay") and contains(., "arrived late")]`),
		chromedp.WaitVisible(`//ol/li[3][contains(., "ship") and contains(., "At first it was forbidden")]`))
	shows("#/instances/p-1", "Each step of its history is ok")
	report("p-2", "pay", 10*time.Second)
	report("p-2", "ship", 10*time.Second+100*time.Millisecond)
	shows("#/instances/p-2", "possible deviation: cart → ship", "could explain")
	do("it does not look fine", chromedp.WaitVisible(".headline.unknown"))
	shows("#/instances?where=order_unknown", "p-2", "possible deviation: cart → ship")
}
