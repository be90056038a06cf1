package browser

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

// startSecured runs a server with TLS and tokens. The requests of the test have the token of its administrator.
func startSecured(t testing.TB) *node {
	t.Helper()
	path, err := program()
	if err != nil {
		t.Fatal(err)
	}
	spex := func(args ...string) string {
		out, err := output(path, args...)
		if err != nil {
			t.Fatalf("spex %v: %v", args, err)
		}
		return strings.TrimSpace(out)
	}
	dir := t.TempDir()
	ca, cert, tokens := filepath.Join(dir, "ca"), filepath.Join(dir, "node"), filepath.Join(dir, "admin.token")
	spex("cert", "ca", "--out", ca)
	spex("cert", "node", "--signer", ca, "--out", cert)
	admin := spex("token", "generate")
	if err := os.WriteFile(tokens, []byte(admin), 0o600); err != nil {
		t.Fatal(err)
	}
	authority, err := os.ReadFile(ca + ".crt")
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots, ServerName: "localhost"}}}
	n := startServers(t, 1, "https", client, "--auth", "on", "--admin-token-file", tokens, "--tls-cert", cert+".crt", "--tls-key", cert+".key")[0]
	n.token = admin
	return n
}

// grant returns a new token with one role.
func (n *node) grant(t testing.TB, name, role, namespace string, specs ...string) string {
	t.Helper()
	grant := map[string]any{"role": role, "namespace": namespace, "specs": specs}
	return n.send(t, "tokens", map[string]any{"name": name, "grants": []any{grant}})["token"].(string)
}

// signIn types a token into the form that has taken the place of a page.
func signIn(token string) chromedp.Action[chromedp.Void] {
	return chromedp.Steps(chromedp.WaitVisible("main [name=token]"), chromedp.KeyEvent(token+"\r"))
}

// newTab opens another tab of a browser, as a link in another program does.
func newTab(t *testing.T, browser context.Context) context.Context {
	t.Helper()
	tab, cancel := chromedp.NewContext(browser, chromedp.WithNewWindow(true))
	t.Cleanup(cancel)
	if err := chromedp.Do(tab); err != nil {
		t.Fatal(err)
	}
	return tab
}

func TestOneSignInServesAllTabs(t *testing.T) {
	t.Parallel()
	first, complaints := openBrowser(t)
	complaints.ignore = "status of 401" // the browser logs each refused request
	n := startSecured(t)
	n.deviate(t, "order", "steal")
	token := n.grant(t, "shop-team", "ROLE_OWNER", "shop")
	second := newTab(t, first)
	inFirst, inSecond := actor(t, first), actor(t, second)
	link := n.console + steal + "&ns=shop"

	inSecond("a tab without a namespace", chromedp.Navigate(n.console), saying("h1", "Sign in"))
	inFirst("a wrong token", chromedp.Navigate(link), signIn("spex_wrong"), saying(`p[@role="alert"]`, "token"))
	holds(t, first, "the wrong token is not kept", `!JSON.stringify(localStorage).includes('spex_wrong')`)
	inFirst("the link leads to its page", signIn(token), saying("h1", "steal"))
	inFirst("an owner", press("oweb\r"), saying("p", "shop-team assigned it to web"))
	inSecond("the waiting tab opens the token's namespace", saying("h1", "1 deviation in"))
	holds(t, second, "the address names it", `location.hash === '#/?ns=shop'`)
	inSecond("a link into another namespace stays there", chromedp.Navigate(n.console+steal), saying("h1", "may not read this"))
	inSecond("and offers the right one", chromedp.Click(`//div[@id="elsewhere"]//a[.="shop"]`), saying("h1", "1 specification"))
	inThird := actor(t, newTab(t, first))
	inThird("a new tab needs no token", chromedp.Navigate(link), saying("h1", "steal"))

	inThird("sign out", chromedp.Click("#sign-out"), saying("h1", "Sign in"))
	inFirst("the other tabs follow", saying("h1", "Sign in"))
	holds(t, first, "nothing is left", fmt.Sprintf(`!/steal|%s/.test(document.body.textContent + JSON.stringify(localStorage))`, token))

	inFirst("sign in again", signIn(token), saying("h1", "steal"))
	n.request(t, http.MethodDelete, "tokens/"+strings.Split(token, "_")[1], []byte{})
	inFirst("a revoked token ends the sign-in", chromedp.Click("nav a[data-page=overview]"), saying("h1", "Sign in"))
	complaints.check(t)
}

func TestAnotherSiteCannotUseTheSignIn(t *testing.T) {
	t.Parallel()
	ctx, _ := openBrowser(t)
	n, do := startSecured(t), actor(t, ctx)
	n.deviate(t, "order", "steal")
	do("sign in", chromedp.Navigate(n.console+"#/?ns=shop"), signIn(n.token), saying("h1", "1 deviation in"))
	holds(t, ctx, "there is no cookie", `document.cookie === ''`)

	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "<h1>Another site</h1>") }))
	t.Cleanup(site.Close)
	list := n.console + "v1/namespaces/shop/deviations"
	for _, c := range []struct {
		method, address string
		want            int64
	}{{"get", list, http.StatusUnauthorized}, {"post", list + ":mark", http.StatusForbidden}} {
		do("visit the other site", chromedp.Navigate(site.URL))
		submit := fmt.Sprintf(`document.body.appendChild(Object.assign(document.createElement('form'), {method: %q, action: %q})).submit()`, c.method, c.address)
		resp, err := chromedp.RunResponse(ctx, chromedp.Evaluate[chromedp.Void](submit))
		if err != nil || resp.Status != c.want {
			t.Errorf("%s by another site: %+v, %v, want the status %d", c.method, resp, err, c.want)
		}
	}
	do("the sign-in has lasted", chromedp.Navigate(n.console+"#/?ns=shop"), saying("h1", "1 deviation in"))
}

func TestATokenMarksOnlyWhatItOwns(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	complaints.ignore = "status of 401" // the browser logs each refused request
	n, do := startSecured(t), actor(t, ctx)
	n.deviate(t, "order", "steal")
	n.deviate(t, "parcel", "lose")
	do("a reader", chromedp.Navigate(n.console), signIn(n.grant(t, "support", "ROLE_READER", "shop")), lines(2), chromedp.WaitNotPresent("[type=checkbox]"))
	do("gets no form", chromedp.Click("a.main"), saying("p", "Your token may read, and not set the state"), chromedp.WaitNotPresent(".decision"))
	do("another token", chromedp.KeyEvent("u"), lines(2), chromedp.KeyEvent("?"), chromedp.SendKeys("dialog [name=token]", n.grant(t, "depot", "ROLE_OWNER", "shop", "parcel")+"\r"))
	do("sees and marks its specification", lines(1), saying("tr[.//input]", "lose"))
	do("an id that it cannot find", chromedp.Navigate(n.console+"#/deviations/0123456789?ns=shop"), saying("p", "may read only some specifications"))
	complaints.check(t)
}
