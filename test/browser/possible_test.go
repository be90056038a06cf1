package browser

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// The command and both clients run the same table.
func TestEachReasonShowsThatAnInstanceIsNotChecked(t *testing.T) {
	t.Parallel()
	var table struct {
		Cases []struct {
			Reason map[string]string
		}
	}
	data, err := os.ReadFile("../../sdk/testdata/not_checked.json")
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(data, &table); err != nil {
		t.Fatal(err)
	}
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	shop(t, n, "order", "cart", "pay", "paid")
	n.begin(t, "order", "o-1")
	var fields atomic.Pointer[map[string]any]
	change := func(_ *http.Response, answer map[string]any) {
		instances, _ := answer["instances"].([]any)
		for _, in := range append(instances, answer["instance"]) {
			if in, is := in.(map[string]any); is {
				maps.Copy(in, *fields.Load())
			}
		}
	}
	list, page := altered(t, n, "/instances", change), altered(t, n, "/history", change)
	// shows draws both pages of the instance with some fields changed.
	shows := func(changed map[string]any, label, text string) {
		t.Helper()
		fields.Store(&changed)
		do(label+" in the list", chromedp.Navigate(list+"#/instances"), chromedp.WaitVisible("td a.main"))
		holds(t, ctx, fmt.Sprintf("the list says %q", label), fmt.Sprintf(`document.querySelector('tbody td').textContent.includes(%q)`, label))
		do(label+" on its page", chromedp.Navigate(page+"#/instances/o-1"), chromedp.WaitVisible("ol.run"))
		holds(t, ctx, fmt.Sprintf("the page says %q and %q", label, text), fmt.Sprintf(`[%q, %q].every(text => document.querySelector('main').textContent.includes(text))`, label, text))
		holds(t, ctx, fmt.Sprintf("with %v, the page is fine only if there is no reason", changed),
			fmt.Sprintf(`document.querySelector('main').textContent.includes('history is ok') === %t && (document.querySelector('.headline').classList.length === 1) === %[1]t`, label == ""))
		holds(t, ctx, "a reason stays text", `!document.querySelector('main img')`)
	}
	reasons := func(list ...map[string]string) map[string]any {
		return map[string]any{"reasons": append([]map[string]string{}, list...)}
	}
	shows(map[string]any{"lacks_step": true, "order_unknown": true, "not_checked": reasons()}, "", "")
	for _, c := range table.Cases {
		shows(map[string]any{"not_checked": reasons(c.Reason)}, c.Reason["label"], c.Reason["text"])
	}
	complaints.check(t)
}

// A possible deviation has its name on each page, looks neither fine nor proved, and is marked by itself.
func TestPossibleDeviations(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "plan", "model": "specification", "transitions": [{"from": "active", "action": "close", "to": "closed"},
		{"from": "active", "action": "bill", "to": "active"}, {"from": "active", "action": "<img>", "to": "active"}]}`))
	now := time.Now().Add(-time.Second)
	race := func(id, action string) {
		n.send(t, "namespaces/default/instances", map[string]any{"spec": "plan", "id": id, "event_time": now.Add(-time.Minute)})
		n.send(t, "namespaces/default/instances/"+id+"/transitions", map[string]any{"action": action, "event_time": now})
		n.send(t, "namespaces/default/instances/"+id+"/transitions", map[string]any{"action": "close", "event_time": now.Add(-10 * time.Millisecond)})
	}
	inDoubt := func(page string) {
		t.Helper()
		holds(t, ctx, page+" looks neither fine nor proved", `!!document.querySelector('.headline.unknown') && !!document.querySelector('.mark.possible') && !document.querySelector('main :is(.headline, .state, .mark, .why, li).violates, main img')`)
		if *images == "" {
			return
		}
		png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(*images, "possible-"+page+".png"), png, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	do("another page", chromedp.Navigate(n.console+"#/cluster"), saying(`*[@id="live"]`, "live"))
	race("p-1", "bill")
	do("a notice", saying(`*[@id="notice"]`, "possible deviation plan: closed"))
	race("p-2", "bill")
	race("p-3", "<img>")
	const bill = `//tbody[contains(@class, "doubts")]//a[@class="main"][contains(., "possible deviation")][contains(., "bill")]`
	do("the overview", chromedp.Navigate(n.console), saying("h1", "2 possible deviations"), lines(2), saying("td", "<img>"),
		saying("td", `Action "bill" from state "closed"`), saying("td", "Send the version"), chromedp.WaitVisible(".doubts .chart rect"))
	inDoubt("overview")
	do("the specification", chromedp.Navigate(n.console+"#/specifications/plan"), saying("h3", "Change what you report"), chromedp.WaitVisible(bill))
	inDoubt("specification")
	do("its page", chromedp.Click(bill), saying("h1", "possible deviation: closed"), saying("td", "p-1"), saying("p", "Send the version"),
		saying(`p[@class="explanation"]`, `Action "bill" from state "closed"`), saying("p", "See close_steps in docs/verdicts.md#not-checked"),
		chromedp.WaitVisible(".times rect"))
	const atFault = `section[@class="example"][contains(., "%s")]//li[contains(@class, "here")][contains(., "bill")]`
	do("an example marks the step", saying(fmt.Sprintf(atFault, "p-2"), "step in doubt"))
	do("an older example", chromedp.Click(`//a[.="Older ›"]`), saying(fmt.Sprintf(atFault, "p-1"), "step in doubt"))
	inDoubt("entry")
	do("its history", chromedp.Click(".newest a.main"), chromedp.WaitVisible(`//ol/li[contains(@class, "possible")][contains(., "bill")][contains(., "Send the version")]`))
	inDoubt("instance")
	do("known", chromedp.Click("ol.run .why.possible a"), chromedp.SendKeys("[name=owner]", "desk"), chromedp.SendKeys("[name=note]", "a handover"),
		chromedp.Click(`//button[.="Mark as known"]`), chromedp.WaitVisible("[data-state=known]"))
	do("the other one stays", chromedp.Click("nav a[data-page=overview]"), saying("h1", "; 1 possible deviation"), lines(1), saying("td", "<img>"))
	do("the known one", chromedp.Click(`//div[@class="filters"]/a[contains(., "Known")]`), saying(`tr[@class="calm"]`, "a handover"))
	complaints.check(t)
}
