package browser

import (
	"context"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// actor performs actions of a user, each group of them within a minute.
func actor(t testing.TB, ctx context.Context) func(what string, actions ...chromedp.Action[chromedp.Void]) {
	return func(what string, actions ...chromedp.Action[chromedp.Void]) {
		t.Helper()
		limited, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		if err := chromedp.Do(limited, actions...); err != nil {
			text, _ := chromedp.Run(ctx, chromedp.Text("body"))
			t.Fatalf("%s: %v; the page shows:\n%.1500s", what, err, text)
		}
	}
}

// holds checks that an expression is true on the page.
func holds(t *testing.T, ctx context.Context, what, expression string) {
	t.Helper()
	if is, err := chromedp.Run(ctx, chromedp.Evaluate[bool](expression)); err != nil || !is {
		text, _ := chromedp.Run(ctx, chromedp.Text("body"))
		t.Errorf("not true: %s, %v; the page shows:\n%.1500s", what, err, text)
	}
}

const (
	steal = "#/specifications/order/deviation?version=1&from=cart&action=steal&to=paid"
	lose  = "#/specifications/order/deviation?version=1&from=cart&action=lose&to=paid"
)

// Each deviation has a form of its own, and accepting one changes a learned model.
func TestAccept(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	nodes := startCluster(t, 1)
	nodes[0].send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "learned", "transitions": [{"from": "cart", "action": "pay", "to": "paid"}]}`))
	nodes[0].begin(t, "order", "o-0")
	nodes[0].step(t, "o-0", "pay", "paid")
	nodes[0].send(t, "namespaces/default/models/order/seal", map[string]any{})
	for i, action := range []string{"steal", "lose"} {
		id := []string{"o-1", "o-2"}[i]
		nodes[0].begin(t, "order", id)
		nodes[0].step(t, id, action, "paid")
	}
	do := actor(t, ctx)
	do("the first deviation", chromedp.Navigate(nodes[0].console+steal), chromedp.WaitVisible(".decision"), chromedp.SendKeys("[name=note]", "about stealing"))
	do("the second one", chromedp.Navigate(nodes[0].console+lose), chromedp.WaitVisible(`//h1[contains(., "lose")]`), chromedp.WaitVisible(".decision"))
	if text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.querySelector('[name=note]').value")); err != nil || text != "" {
		t.Errorf("the form has the reason of the other deviation: %q, %v", text, err)
	}
	do("what would change", chromedp.Click(`//button[contains(., "What would accepting change")]`), chromedp.WaitVisible(`//div[@class="answer"]//p[contains(., "1 step deviated in this way")]`))
	complaints.check(t)
	complaints.ignore = "status of" // the browser logs the refused request
	do("the specification forbids it", chromedp.SendKeys("[name=note]", "we do lose some"), chromedp.SendKeys("[name=owner]", "shop team"),
		chromedp.Click(`//button[contains(., "accept it into the model")]`), chromedp.Click(`//button[contains(., "Accept all the same")]`), chromedp.WaitVisible(`//*[contains(., "No step is known to deviate in this way")]`))
	do("only the other one is left", chromedp.Navigate(nodes[0].console+"#/"), chromedp.WaitVisible(`//h1[contains(., "1 deviation in")]`), chromedp.WaitVisible(`//td[contains(., "steal")]`))
	complaints.check(t)
}

// A step that the specification allows is new, and not a violation: the page says so as the commands do.
func TestNewSteps(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	nodes := startCluster(t, 1)
	nodes[0].send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "learned", "transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "paid", "action": "ship", "to": "sent"}]}`))
	nodes[0].begin(t, "order", "o-1")
	nodes[0].step(t, "o-1", "pay", "paid")
	nodes[0].send(t, "namespaces/default/models/order/seal", map[string]any{})
	nodes[0].step(t, "o-1", "ship", "sent")
	do := actor(t, ctx)
	do("overview", chromedp.Navigate(nodes[0].console), chromedp.WaitVisible(`//h1[contains(., "1 deviation (1 accepted by on_error)")]`), chromedp.WaitVisible(`//td[contains(., "new: paid")]`),
		chromedp.WaitNotPresent(".headline.violates"))
	do("specification", chromedp.Click(`//td//a[.="order"]`), chromedp.WaitVisible(`//p[contains(., "Its model is sealed")]`), chromedp.WaitVisible(`//p[contains(., "2 of 2 transitions have been taken")]`))
	complaints.check(t)
}
