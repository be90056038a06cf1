package browser

import (
	"fmt"
	"testing"

	"github.com/chromedp/chromedp"
)

// The graph and the list say how many instances are in each state, and a number leads to its instances.
func TestCounts(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification",
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "paid", "action": "ship", "to": "sent"}]}`))
	for i := range 5 {
		id := fmt.Sprint("o-", i)
		if n.begin(t, "order", id); i < 3 {
			n.step(t, id, "pay", "paid")
		}
	}
	filter := func(text string, n int) string {
		return fmt.Sprintf(`//div[contains(@class, "filters")]/a[contains(., %q)][small = "%d"]`, text, n)
	}
	rows := func(n int) chromedp.Action[chromedp.Void] {
		return chromedp.WaitVisible(fmt.Sprintf(`//tbody[count(tr) = %d]`, n))
	}
	do("the graph", chromedp.Navigate(n.console+"#/specifications/order"), chromedp.WaitVisible(`.tally[aria-label="2 instances in cart"]`),
		chromedp.WaitVisible(`.canvas svg[style*="width"]`), // the graph moves when it gets its size, just before it is first painted
		chromedp.Click(`.tally[aria-label="3 instances in paid"]`))
	do("its instances", chromedp.WaitVisible(filter("paid", 3)+"[@aria-current]"), rows(3), chromedp.WaitVisible(`//code[contains(., "--spec order --state paid")]`))
	do("another state", chromedp.Click(filter("cart", 2)), rows(2))
	n.step(t, "o-3", "ship", "sent")
	do("a forbidden step", chromedp.WaitVisible(filter("cart", 1)), chromedp.Click(filter("sent", 1)), chromedp.WaitVisible(filter("Took a deviating step", 1)))
	do("pages", chromedp.Navigate(n.console+"#/instances?to=3"), rows(3), chromedp.Click(".further a"), rows(2), chromedp.WaitVisible(`//td[contains(., "o-0")]`))
	complaints.check(t)
}
