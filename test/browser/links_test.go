package browser

import (
	"fmt"
	"net/http"
	"net/url"
	"testing"

	"github.com/chromedp/chromedp"
)

// The pages of a shop whose orders, payments and refunds are rows of several tables.
func TestSeveralTables(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	complaints.ignore = "status of 404" // the browser logs each failed request
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification",
		"transitions": [["cart", "pay", "paid"], ["paid", "ship", "sent"], {"action": ["note", "tag"], "in": "any"}]}`))
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "payment", "model": "specification", "data": {"amount": "number"},
		"transitions": [["created", "settle", "settled"], {"action": "refund", "in": ["settled"]}],
		"rules": [{"name": "covered", "action": "refund", "require": "sum.refund.amount + data.amount <= sum.settle.amount"}]}`))
	type object = map[string]any
	read := 0
	send := func(id string, step object) {
		t.Helper()
		read++
		step["position"] = object{"source": "shop/pg:7723474682152834029:16384:16723", "major": read}
		n.send(t, "namespaces/default/instances/"+url.PathEscape(id)+"/transitions", step)
	}
	amount := func(action, n string) object { return object{"action": action, "data": object{"amount": n}} }
	open := func(address string, texts ...string) {
		t.Helper()
		do(address, chromedp.Navigate("about:blank"), chromedp.Navigate(address))
		for _, text := range texts {
			do(text, saying("main", text))
		}
		holds(t, ctx, "texts stay text", `!document.querySelector('main img') && !/undefined|NaN/.test(document.body.textContent)`)
		complaints.check(t)
	}
	const markup = "pay/<img src=x onerror=alert(1)>"
	send("order-248", object{"spec": "order", "begins": true, "links": []string{"payment-gone", markup, "payment-7"}})
	send("order-248", object{"action": "pay"})
	send("order-248", object{"action": "note"})
	for _, id := range []string{markup, "payment-7"} {
		send(id, object{"spec": "payment", "begins": true, "links": []string{"order-248"}})
		send(id, amount("settle", "60"))
		send(id, amount("refund", "60"))
	}
	order := n.console + "#/instances/order-248"
	open(order, "Each step of its history is ok", markup, "payment-gone", "gone: it was pruned or deleted")
	holds(t, ctx, "the position is folded away", `!document.querySelector('main').innerText.includes('7723474682152834029') && document.querySelector('main').textContent.includes('7723474682152834029')`)

	send("payment-7", amount("refund", "60"))
	do("the open page learns of the violation", saying(`section[@class="headline violates"]`, "The linked instance payment-7 has a deviation."))
	holds(t, ctx, "not all is said to be well", `document.querySelector('.headline p').textContent.startsWith('Its own steps are ok.')`)
	holds(t, ctx, "its row is the first", `/payment-7.*payment.*settled.*broken: covered/.test(document.querySelector('.links tbody tr').textContent)`)
	do("to the payment", chromedp.Click(".links a.main"), chromedp.WaitVisible(`//h1[.="payment-7"]`), saying("main", "60 + 60 <= 60 is false"))
	do("and back", chromedp.Click(".links a.main"), chromedp.WaitVisible(`//h1[.="order-248"]`))
	do("a part of an identifier finds it", chromedp.SendKeys("#query", "248\r"), chromedp.WaitVisible(`//h1[.="Instances"]`), chromedp.WaitVisible(`//a[@class="main"][.="order-248"]`))

	// What cannot be read does not pass as ok.
	complaints.ignore = "status of"
	open(altered(t, n, "/payment-7", func(r *http.Response, answer object) {
		r.StatusCode, answer["message"] = http.StatusServiceUnavailable, "the shard has no leader"
	})+"#/instances/order-248", "The linked instance payment-7 is not known to be ok", "not read: the shard has no leader")

	many := []string{"payment-7"}
	for i := range 20 {
		many = append(many, fmt.Sprint("parcel-", i))
	}
	send("order-9", object{"spec": "order", "begins": true, "links": many})
	open(n.console+"#/instances/order-9", "payment-7 is not known to be ok")
	holds(t, ctx, "the oldest link is not requested", `!performance.getEntriesByType('resource').some(r => r.name.endsWith('payment-7'))`)
	do("until somebody asks", chromedp.Click(`//a[.="Read 1 older link"]`), saying("main", "payment-7 has a deviation"))

	send("payment-1", object{"spec": "payment", "snapshot": true, "to_state": "settled", "past": object{
		"actions": []string{"settle", "refund"}, "steps": []object{amount("settle", "60"), amount("refund", "60"), amount("refund", "60")},
	}})
	open(n.console+"#/instances/payment-1", "Existing rows break a rule", `Existing rows of "payment-1" for "refund" break rule "covered"`)
	do("its way", saying(`*[contains(@class, "canvas")]`, "settled"))
	holds(t, ctx, "no step is blamed for existing rows", `!document.querySelector('ol.run .why, ol.run .violates, .canvas .count.violates') && !/forbidden|at step|is ok/.test(document.querySelector('.headline').textContent)`)
	open(n.console+"#/", `existing rows break rule "covered"`, `rule "covered" is broken`)
	do("its own page", chromedp.Click(`//a[@class="main"][contains(., "existing rows")]`), saying(`section[@class="newest"]`, "payment-1"))
	holds(t, ctx, "which names no step", `!/payment-7|step 1/.test(document.querySelector('.newest').textContent)`)

	open(n.console+"#/specifications/order", "note, tag in any state")
	do("the graph", saying(`*[contains(@class, "canvas")]`, "note"))
	holds(t, ctx, "it has a loop only where it happened", `[...document.querySelectorAll('.canvas text')].filter(el => /^(note|tag)$/.test(el.textContent)).length === 1`)

	do("a phone", chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile))
	open(order, "Linked instances")
	holds(t, ctx, "nothing is wider than the screen", `document.documentElement.scrollWidth <= 390`)
}
