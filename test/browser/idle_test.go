package browser

import (
	"context"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// TestHiddenPageAsksNothing: nobody looks at a hidden page, so it sends no request and follows no stream. It goes on where
// it was when it is seen again.
func TestHiddenPageAsksNothing(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	nodes := startCluster(t, 1)
	shop(t, nodes[0], "order", "cart", "pay", "paid")
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := chromedp.Do(ctx, chromedp.Navigate(nodes[0].console), chromedp.WaitVisible(`//h1[contains(., "Nothing was checked")]`), chromedp.WaitVisible(`//button[contains(., "live")]`)); err != nil {
		t.Fatal(err)
	}
	hide := func(hidden string) {
		t.Helper()
		if _, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Object.defineProperty(document, 'hidden', {value: "+hidden+", configurable: true}); document.dispatchEvent(new Event('visibilitychange'))")); err != nil {
			t.Fatal(err)
		}
	}
	requests := func() int {
		t.Helper()
		n, err := chromedp.Run(ctx, chromedp.Evaluate[int]("performance.getEntriesByType('resource').length"))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	hide("true")
	time.Sleep(2 * time.Second) // what was under way has ended
	before := requests()
	nodes[0].begin(t, "order", "o-1")
	nodes[0].step(t, "o-1", "steal", "paid")
	time.Sleep(8 * time.Second)
	if n := requests() - before; n != 0 {
		t.Errorf("a hidden page sent %d requests", n)
	}
	hide("false")
	if err := chromedp.Do(ctx, chromedp.WaitVisible(`//h1[contains(., "1 deviation in")]`)); err != nil {
		t.Errorf("the page does not go on: %v", err)
	}
	complaints.check(t)
}
