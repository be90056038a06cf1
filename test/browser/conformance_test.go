package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// The pages show what the server says: consequences under their origin, lost steps, past timeouts, event times,
// warnings, and the overflow of deviations.
func TestConformance(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	shows := func(page string, texts ...string) {
		t.Helper()
		do(page, chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+page))
		for _, text := range texts {
			do(text, chromedp.WaitVisible("//main[contains(., '"+text+"')]"))
		}
		complaints.check(t)
	}
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification", "transition_timeout": "1s", "cause_timeout": "1s",
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "cart", "action": "pay", "to": "declined"}, {"from": "paid", "action": "ship", "to": "sent"}]}`))
	n.begin(t, "order", "o-1")
	n.begin(t, "order", "o-2")
	const steps = "namespaces/default/instances/o-1/transitions"
	shows("#/instances/o-1", "Timed out")
	n.begin(t, "order", "o-3")
	shows("#/instances/o-3", "Timed out")
	n.send(t, "namespaces/default/instances/o-3/transitions", map[string]any{"action": "pay", "after": []string{"never"}})
	shows("#/instances/o-3", "Lost step", "possible deviation: timeout") // the cause that never came may have been in time
	n.send(t, steps, map[string]any{"action": "pay", "to_state": "payd", "event_time": "2021-06-15T12:00:00Z"})
	n.step(t, "o-1", "ship", "sent")
	shows("#/instances/o-1", "forbidden at step 2", "Review step 2", "is withdrawn")
	shows("#/instances/o-2", "Timed out")
	shows("#/instances?overdue=1", "overdue: it has timed out")
	n.step(t, "o-2", "pay", "declined")
	shows("#/instances/o-2", "pay → declined", "Timed out")
	do("a timeout is not ok", chromedp.WaitVisible(".headline.violates"))
	shows("#/instances", "forbidden", "1 step lost")
	shows("#/", "were refused", `timeout in state "cart"`, "then 1 forbidden step", "Jun 2021")
	shows("#/specifications/order/deviation?version=1&from=cart&action=pay&to=payd", "payd → ship → sent")
	shows("#/specifications/order", "never taken")
	holds(t, ctx, "the legend has nothing of learned models", `!document.querySelector('.legend').textContent.includes('unclear')`)

	n.send(t, "namespaces/default/specifications", []byte(`{"name": "loan", "model": "learned", "transitions": [{"from": "open", "action": "grant", "to": "granted"}, {"from": "open", "action": "deny", "to": "denied"}]}`))
	n.begin(t, "loan", "l-1")
	n.step(t, "l-1", "deny", "granted")
	shows("#/specifications/loan", "1 warning about its model", "unclear or new")

	shop(t, n, "flood", "cart", "pay", "paid")
	n.begin(t, "flood", "f-1")
	for batch := range 21 {
		var list []any
		for i := range 500 {
			list = append(list, map[string]any{"id": "f-1", "action": fmt.Sprint("pay-", batch, "-", i), "to_state": "cart", "expected_seq": 2 + 500*batch + i})
		}
		n.send(t, "transitions:batch", map[string]any{"transitions": list})
	}
	if calls, err := chromedp.Run(ctx, chromedp.Evaluate[int](`performance.getEntriesByType('resource').filter(r => r.name.includes('DEVIATION_ORDER_NEWEST')).length`)); err != nil || calls == 0 || calls > 120 {
		t.Errorf("the open page made %d requests about the flood, %v", calls, err)
	}
	shows("#/", "These are the first 50")
	shows("#/?kind=unlisted", "further forbidden or unclear steps")
	do("its page says why", chromedp.Click("a.main"), saying("p", "too many distinct deviations"))
}
