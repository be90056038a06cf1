package browser

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// saying waits for an element whose text has a part.
func saying(element, part string) chromedp.Action[chromedp.Void] {
	return chromedp.WaitVisible(fmt.Sprintf(`//%s[contains(., '%s')]`, element, part))
}

// choose selects an option of a menu.
func choose(menu, value string) string {
	return fmt.Sprintf(`Object.assign(document.querySelector(%q), {value: %q}).dispatchEvent(new Event('change'))`, menu, value)
}

// altered returns the address of a console whose server's answers to the paths with an ending are changed.
func altered(t *testing.T, n *node, ending string, change func(r *http.Response, answer map[string]any)) string {
	target, err := url.Parse(n.console)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if !strings.HasSuffix(r.Request.URL.Path, ending) {
			return nil
		}
		defer r.Body.Close()
		var answer map[string]any
		if err := json.NewDecoder(r.Body).Decode(&answer); err != nil {
			return err
		}
		change(r, answer)
		data, err := json.Marshal(answer)
		r.Body = io.NopCloser(bytes.NewReader(data))
		r.Header.Del("Content-Length")
		return err
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Accept-Encoding")
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(func() {
		server.CloseClientConnections() // the page follows a stream
		_ = server.Config.Close()
	})
	return server.URL + "/"
}

// A deviation goes through all its states, and the filters of the list find it in each.
func TestTriage(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification", "timeouts": {"cart": "1s"},
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}]}`))
	n.begin(t, "order", "o-1")
	n.step(t, "o-1", "steal", "paid")
	n.begin(t, "order", "o-2")
	only := func(text string) chromedp.Action[chromedp.Void] { return saying("tbody[count(tr) = 1]", text) }
	do("both kinds", chromedp.Navigate(n.console), saying("h1", "2 deviations in"), chromedp.WaitVisible(".chart rect"))
	holds(t, ctx, "choose a kind", choose("[name=kind]", "timeout"))
	do("the timeout", only(`timeout in state "cart"`))
	holds(t, ctx, "choose a time", choose("[name=since]", "1h"))
	do("the time", saying("h1", "of this time"), saying("code", "--kind timeout --since 1h"))
	holds(t, ctx, "the address has the filters", `location.hash === '#/?kind=timeout&since=1h'`)
	do("its instances", chromedp.Click("a.main"), saying("a", "List the instances that are overdue now"), chromedp.Click(`//a[contains(., "that are overdue now")]`),
		saying("h1", "Instances"), only("o-2"), chromedp.WaitVisible("tr.odd .mark.violates"))
	do("a time without any", chromedp.Navigate(n.console+"#/?until=2020-01-01T00:00:00Z"), saying("h1", "Nothing was checked"), chromedp.WaitVisible(".headline.unknown"))

	do("the step", chromedp.Navigate(n.console+steal), chromedp.WaitVisible(".decision"))
	holds(t, ctx, "there is no model to accept it into", `!/model/i.test(document.querySelector('main').textContent)`)
	do("known needs a note", chromedp.Click(`//button[.="Mark as known"]`), chromedp.WaitVisible("[name=note]:invalid"))
	holds(t, ctx, "choose a day", choose("[name=until]", "2099-03-04"))
	do("known", chromedp.SendKeys("[name=note]", "<b>old</b> tills"), chromedp.SendKeys("[name=owner]", "shop team"), chromedp.Click(`//button[.="Mark as known"]`),
		chromedp.WaitVisible("[data-state=known]"), saying(`p[@class="decided"]`, "until 4 Mar 2099 23:59: <b>old</b> tills"))
	do("it has left the list", chromedp.Click("nav a[data-page=overview]"), saying("h1", "1 more known"), only("timeout"),
		saying("li", "Somebody marked an entry of order as known until 4 Mar 2099"))
	do("and can be reached", chromedp.Click(`//div[@class="filters"]/a[contains(., "Known")]`), only("steal"), chromedp.Click("tr.calm a.main"))
	do("open", chromedp.Click(`//button[.="Mark as open"]`), chromedp.WaitVisible("[data-state=open]"))
	do("fixed", chromedp.Click(`//button[.="Mark as fixed"]`), chromedp.WaitVisible("[data-state=fixed]"), saying("div", "Marked as fixed"))
	n.begin(t, "order", "o-3")
	n.step(t, "o-3", "steal", "paid")
	do("back", chromedp.WaitVisible("[data-state=back]"), saying("p", "It has happened again since"), chromedp.WaitNotPresent(".answer .done"))

	do("another page", chromedp.Click("nav a[data-page=cluster]"), chromedp.WaitVisible("span.leads"))
	n.begin(t, "order", "o-4")
	n.step(t, "o-4", "lose", "paid")
	do("a notice leads to a new one", saying(`div[@id="notice"]`, "lose"), chromedp.Click("#notice a"), saying("h1", "lose"))
	do("an unknown id", chromedp.Navigate(n.console+"#/deviations/0123456789"), saying("p", "no deviation with this id"))

	n.send(t, "namespaces/default/specifications", []byte(`{"name": "order", "model": "specification",
		"transitions": [{"from": "cart", "action": "pay", "to": "paid"}, {"from": "cart", "action": "lose", "to": "paid"}]}`))
	n.send(t, "namespaces/default/specifications/order/migrate", map[string]any{})
	do("a version fixes it", chromedp.Navigate(n.console+"#/?state=fixed"), saying(`tr[contains(., "lose")]`, "no longer forbids it"), saying("li", "Somebody began a migration of order"))
	complaints.check(t)
}

// An answer that lacks shards never reads as fine.
func TestIncompleteList(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	shop(t, n, "order", "cart", "pay", "paid")
	n.begin(t, "order", "o-1")
	do("all is well", chromedp.Navigate(n.console), saying(`section[@class="headline"]`, "No deviations in 1 step of 1 instance"))
	failed := altered(t, n, "/deviations", func(_ *http.Response, answer map[string]any) { answer["failures"] = []any{map[string]any{"shard": 1}} })
	for _, page := range []string{"#/", "#/specifications", "#/specifications/order", "#/deviations/0123456789", steal} {
		do(page+" without a shard", chromedp.Navigate(failed+page), chromedp.WaitVisible(".headline.violates"), saying("p", "1 shard did not answer"))
	}
	complaints.check(t)
}

// The header names the namespace, and leads to the others. Links stay in it.
func TestNamespaces(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	for _, namespace := range []string{"shop", "bank"} {
		n.send(t, "namespaces/"+namespace+"/specifications", []byte(`{"name": "order", "model": "specification", "transitions": [{"from": "cart", "action": "pay", "to": "paid"}]}`))
		n.send(t, "namespaces/"+namespace+"/instances", map[string]any{"spec": "order", "id": "o-1"})
	}
	n.send(t, "namespaces/shop/instances/o-1/transitions", map[string]any{"action": "steal", "to_state": "paid"})
	do("the empty one", chromedp.Navigate(n.console), saying("h1", "Nothing was checked"), saying(`div[@id="elsewhere"]`, "The namespace default has no specification. These have some: bank, shop."))
	do("the hint", chromedp.Click(`//div[@id="elsewhere"]//a[.="shop"]`), saying("h1", "1 deviation in"), chromedp.WaitNotVisible("#elsewhere"), chromedp.Click("a.main"), saying("h1", "steal"))
	holds(t, ctx, "the address and the header name it", `/^#\/deviations\/\w{10}\?ns=shop$/.test(location.hash) && document.getElementById('namespace').value === 'shop'`)
	do("the header stays in it", chromedp.Click("nav a[data-page=overview]"), saying("h1", "1 deviation in"))
	holds(t, ctx, "choose another", choose("#namespace", "bank"))
	do("the menu", saying("h1", "No deviations in"))
	complaints.check(t)
}

// The search finds any part of an identifier. If it stops early it says so, and still has those that begin with the text.
func TestSearch(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	n, do := startCluster(t, 1)[0], actor(t, ctx)
	shop(t, n, "order", "cart", "pay", "paid")
	for _, id := range []string{"order-248", "order-17", "248-b"} {
		n.begin(t, "order", id)
	}
	do("a part", chromedp.Navigate(n.console), chromedp.SendKeys("#query", "248\r"), saying("tbody[count(tr) = 2]", "order-248"), chromedp.WaitNotPresent(".further"))
	large := altered(t, n, "/instances", func(r *http.Response, answer map[string]any) {
		if !r.Request.URL.Query().Has("id_prefix") {
			answer["instances"], answer["next_page_token"] = []any{}, "further"
		}
	})
	do("too many to look at", chromedp.Navigate(large+"#/instances?q=248"), saying("tbody[count(tr) = 1]", "248-b"), saying("p", "The search stopped early"), saying("a", "Search further"))
	complaints.check(t)
}
