package browser

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// If all instances take their steps at once on different replicas, no page calls that a race.
func TestCloseStepsOfAFastSystemAreNoRace(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n := startCluster(t, 1)[0]
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification",
		"transitions": [["cart", "buy", "open"], ["open", "pay", "paid"], ["paid", "ship", "shipped"]]}`))
	now := time.Now()
	var steps []map[string]any
	for i := range 20 {
		id := fmt.Sprint("o-", i)
		add := func(action, to string) {
			sender := map[string]string{"replica": action}
			steps = append(steps, map[string]any{"id": id, "action": action, "to_state": to, "event_time": now, "sender": sender})
		}
		steps = append(steps, map[string]any{"id": id, "spec": "order", "begins": true, "event_time": now})
		add("buy", "open")
		if i >= 5 {
			add("pay", "paid")
		}
		add("ship", "shipped")
	}
	n.send(t, "transitions:batch", map[string]any{"transitions": steps})
	const noRace = `!/likely (a )?race/i.test(document.querySelector('main').innerText)`
	do := actor(t, ctx)
	do("the deviation", chromedp.Navigate(n.console), chromedp.Click("tbody tr a.main"),
		chromedp.WaitVisible(`//p[contains(., "no sign of a race")]`), chromedp.WaitVisible(".example .pager"))
	holds(t, ctx, "the example has no race", noRace)
	do("its instances", chromedp.Click(`//a[.="All"]`), chromedp.WaitVisible(`//button[.="Export all as CSV"]`))
	holds(t, ctx, "the list has no race", noRace)
	complaints.check(t)
}
