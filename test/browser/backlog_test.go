package browser

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// deviate applies a specification in the namespace "shop", and lets one instance take each of some forbidden actions, a second apart.
func (n *node) deviate(t testing.TB, spec string, actions ...string) {
	t.Helper()
	const definition = `{"name": %q, "model": "specification", "transitions": [{"from": "cart", "action": "pay", "to": "paid"}]}`
	n.send(t, "namespaces/shop/specifications", fmt.Appendf(nil, definition, spec))
	var steps []any
	for i, action := range actions {
		at := time.Now().Add(time.Duration(i-len(actions)) * time.Second)
		id := fmt.Sprint(spec, "-", i)
		steps = append(steps,
			map[string]any{"namespace": "shop", "id": id, "spec": spec, "begins": true, "event_time": at.Add(-time.Minute)},
			map[string]any{"namespace": "shop", "id": id, "action": action, "to_state": "paid", "event_time": at})
	}
	for batch := range slices.Chunk(steps, 500) {
		n.send(t, "transitions:batch", map[string]any{"transitions": batch})
	}
}

// startBacklog runs a server with 1,000 deviations, and returns a token for them. "try000" is the oldest, and "lose" the most frequent.
func startBacklog(t testing.TB) (*node, string) {
	t.Helper()
	n := startSecured(t)
	actions := make([]string, 997)
	for i := range actions {
		actions[i] = fmt.Sprintf("try%03d", i)
	}
	n.deviate(t, "order", actions...)
	n.deviate(t, "parcel", "lose", "lose", "drop", "soak")
	return n, n.grant(t, "shop-team", "ROLE_OWNER", "shop")
}

// lines waits until the list has so many lines.
func lines(n int) chromedp.Action[chromedp.Void] {
	return chromedp.WaitVisible(fmt.Sprintf(`//div[@class="deviations"][count(.//tr[@data-key]) = %d]`, n))
}

// press types keys as a keyboard does. chromedp.KeyEvent sends each character by itself, also if a shortcut has taken its key.
func press(keys string) chromedp.Action[chromedp.Void] {
	return chromedp.Func(func(ctx context.Context, _ *chromedp.Target) error {
		for _, key := range keys {
			events := kb.Encode(key)
			down, up := *events[0], *events[len(events)-1]
			down.Text = events[1].Text
			for _, event := range []input.DispatchKeyEventParams{down, up} {
				if _, err := chromedp.Call(ctx, input.DispatchKeyEvent, event); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func TestWorkThroughTheList(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	complaints.ignore = "status of 401" // the browser logs each refused request
	n, token := startBacklog(t)
	do := actor(t, ctx)
	do("sign in", chromedp.Navigate(n.console), signIn(token), saying("p", "the first 50 of 1000"), saying("tbody/tr[1]", "lose"))

	do("the search reaches beyond the page", press("fTRY99"), lines(7), saying("h1", "1,000 deviations"))
	do("typing goes on", press("6"), lines(1), press(kb.Backspace+"\r"), lines(7))
	do("two lines get an owner", press("jxjjx"), saying("b", "2 selected"), press("o<b>web</b> & co\r"),
		saying("p", "2 deviations: Assigned to <b>web</b> & co"), saying(`tr[contains(., "try992")]`, "<b>web</b>"))
	do("work goes on at the last line", press("jj\r"), saying("h1", "try993"), press("u"), lines(7))
	do("known needs a note", press("j!"), saying("b", "1 selected"), press("\t\r"), chromedp.WaitVisible("[name=note]:invalid"))
	do("known", press("depot\t\tticket 88"), press(kb.Escape+"!\t\r"), lines(6))
	holds(t, ctx, "it was the line that had been open", `!document.querySelector('tbody').textContent.includes('try993')`)

	holds(t, ctx, "choose nobody", choose("[name=by-owner]", "nobody"))
	do("those without an owner", lines(4))
	holds(t, ctx, "choose an owner", choose("[name=by-owner]", "@<b>web</b> & co"))
	holds(t, ctx, "choose an order", choose("[name=sort]", "last"))
	do("the owner's, the latest first", lines(2), saying("tbody/tr[1]", "try992"))
	do("the address keeps the view", chromedp.Reload(), lines(2), saying("tbody/tr[1]", "try992"), saying("code", "--search TRY99 --owner"))
	do("skip the header", chromedp.Focus(".skip"), press("\r\t"), chromedp.WaitVisible("#search:focus"), press(kb.Escape))
	holds(t, ctx, "the controls show it", `[...document.querySelectorAll('#search, [name=by-owner], [name=sort]')].map(el => el.value).join() === 'TRY99,@<b>web</b> & co,last'`)

	do("a note in another state", chromedp.Navigate(n.console+"#/?ns=shop&q=ticket"), chromedp.Click(`//a[.="Show 1 in other states"]`), lines(1))
	do("a mark keeps the owner", press("*!\r"), chromedp.WaitNotPresent("tbody"),
		chromedp.Navigate(n.console+"#/?ns=shop&state=fixed"), saying(`td[@class="owned"]`, "depot"))

	do("all lines of a page", chromedp.Navigate(n.console+"#/?ns=shop"), lines(50), press("*"), saying("b", "50 selected"))
	holds(t, ctx, "choose a specification", choose("[name=spec]", "parcel"))
	do("lines that leave the list leave the selection", lines(3), saying("b", "1 selected"), press(kb.Escape), chromedp.WaitNotVisible(".decision"))
	holds(t, ctx, "the other specification is still offered", `Boolean(document.querySelector('[name=spec] [value=order]'))`)
	do("more lines than one request takes", chromedp.Navigate(n.console+"#/?ns=shop&to=200"), lines(200), press("*"), saying("b", "100 selected, which is the most"))
	do("two specifications at once", chromedp.Click(`//button[.="Mark as fixed"]`), saying("h1", "899 deviations (101 more fixed)"))
	complaints.check(t)
}

// Others work on the same deviations meanwhile.
func TestADecisionChangesOnlyWhatWasChosen(t *testing.T) {
	t.Parallel()
	ctx, _ := openBrowser(t)
	n, do := startSecured(t), actor(t, ctx)
	n.deviate(t, "order", "lose", "steal")
	list := n.request(t, http.MethodGet, "namespaces/shop/deviations?search=lose", []byte{})["list"].([]any)
	id := list[0].(map[string]any)["id"].(string)
	colleague := func(fields string) {
		n.send(t, "namespaces/shop/deviations:mark", fmt.Appendf(nil, `{"ids": [%q], %s}`, id, fields))
	}
	do("sign in", chromedp.Navigate(n.console+"#/?ns=shop"), signIn(n.token), lines(2))
	do("a name outside its field", press("tom! *\r"), chromedp.WaitNotPresent(chromedp.CSS("input:checked")), press("opay"), saying("b", "1 selected"))
	colleague(`"state": "known", "owner": "web", "note": "old tills", "until": "2099-03-04T12:00:00Z"`)
	do("the selected line stays", saying("h1", "1 deviation (1 more known)"), saying("tr[.//input]", "has left this view"), press("ments\r"), saying("p", "1 deviation: Assigned to payments"), lines(1))

	do("another note", chromedp.Navigate(n.console+"#/deviations/"+id+"?ns=shop"), saying("h1", "lose"), chromedp.SendKeys("[name=note]", "ticket 9 "))
	do("keeps the end", chromedp.Click(`//button[.="Mark as known"]`), saying(`p[@class="decided"][contains(., "Mar 2099")]`, "ticket 9"))
	colleague(`"assign": true, "owner": "depot"`)
	do("a mark keeps the newer owner", chromedp.Click(`//button[.="Mark as fixed"]`), saying(`p[@class="decided"][contains(., "as fixed")]`, "depot"))
	do("another deviation", press("u"), lines(1), press("j\r"), saying("h1", "steal"))
	holds(t, ctx, "it gets no owner by itself", `document.querySelector('[name=owner]').value === ''`)

	holds(t, ctx, "reads fail from now on", `(real => Boolean(window.fetch = (url, o) => o.method === 'POST' ? real(url, o) : Promise.reject(new Error())))(fetch)`)
	do("no mark without the newest owner", press("!\r"), saying("b", "Not marked"))
}

// BenchmarkOpenTheList measures the time from the start of a navigation until the lines are drawn, by the clock of the browser.
func BenchmarkOpenTheList(b *testing.B) {
	const drawn = `new Promise(done => {
		const look = () => document.querySelector('tbody') ? setTimeout(() => done(performance.now())) : requestAnimationFrame(look);
		requestAnimationFrame(look);
	})`
	ctx, _ := openBrowser(b)
	n, token := startBacklog(b)
	actor(b, ctx)("sign in", chromedp.Navigate(n.console), signIn(token), lines(50))
	for _, view := range []string{"to=50", "q=try9&sort=last", "to=1000"} {
		b.Run(view, func(b *testing.B) {
			var times []float64
			for b.Loop() {
				actor(b, ctx)("open", chromedp.Navigate("about:blank"), chromedp.Navigate(n.console+"#/?ns=shop&"+view))
				took, err := chromedp.Run(ctx, chromedp.Evaluate[float64](drawn, chromedp.EvalAwaitPromise))
				if err != nil {
					b.Fatal(err)
				}
				times = append(times, took)
			}
			slices.Sort(times)
			b.ReportMetric(times[len(times)/2], "median-ms")
		})
	}
}
