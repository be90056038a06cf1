// Package browser drives the console in Chromium, on a cluster of its own with a shop that has bugs. It is a module of its
// own, since no program needs the driver of the browser. It skips without Chromium.
package browser

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	cdplog "github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

var images = flag.String("images", "", "directory for pictures of the pages, for the documentation")

// startDemo runs a cluster with the demo, and returns the address of its console.
func startDemo(t *testing.T) string {
	path, err := program()
	if err != nil {
		t.Fatal(err)
	}
	host, _, _ := strings.Cut(addresses(t, 1)[0], ":") // no other test has it
	cmd := exec.Command(path, "dev", "--demo", "--demo-for", "10m", "--listen", host+":17300", "--http-listen", host+":17380")
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	ready := make(chan struct{})
	go func() {
		lines, bugs := bufio.NewScanner(out), []string{"  forbidden", "60 + 60 <= 100 is false", `overdue by rule "ship-or-refund"`, "paid  back"}
		for lines.Scan() {
			if i := slices.IndexFunc(bugs, func(bug string) bool { return strings.Contains(lines.Text(), bug) }); i >= 0 {
				if bugs = slices.Delete(bugs, i, i+1); len(bugs) == 0 { // each bug has happened
					close(ready)
				}
			}
		}
	}()
	select {
	case <-ready:
	case <-time.After(3 * time.Minute):
		t.Fatal("the demo does not show all its bugs")
	}
	return "http://" + host + ":17380/"
}

// complaints are what a page must not cause: exceptions, refusals of the content policy, and failed requests.
type complaints struct {
	mu     sync.Mutex
	list   []string
	ignore string // a part of a complaint that the test expects
}

func (c *complaints) add(text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.list = append(c.list, text)
}

func (c *complaints) check(t *testing.T) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, text := range c.list {
		if c.ignore == "" || !strings.Contains(text, c.ignore) {
			t.Errorf("the browser complains: %s", text)
		}
	}
	c.list = nil
}

func openBrowser(t testing.TB) (context.Context, *complaints) {
	path := ""
	for _, name := range []string{"chromium", "chromium-browser", "google-chrome", "chrome"} {
		if found, err := exec.LookPath(name); err == nil {
			path = found
			break
		}
	}
	if path == "" {
		t.Skip("NOT TESTED: there is no Chromium")
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.WindowSize(1280, 900))
	options = append(options, chromedp.IgnoreCertErrors) // the tests make their own authority
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	ctx, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(cancel)
	c := &complaints{}
	ctx, cancel = chromedp.NewContext(ctx, chromedp.WithListener(func(event any) {
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			c.add(fmt.Sprintf("%+v", e.ExceptionDetails))
		case *cdplog.EventEntryAdded:
			c.add(e.Entry.Text + " " + e.Entry.URL)
		}
	}))
	t.Cleanup(cancel)
	ctx, cancel = context.WithTimeout(ctx, 4*time.Minute)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil { // starts the browser
		t.Fatal(err)
	}
	return ctx, c
}

// saysOnce checks that a page has a text exactly once.
func saysOnce(t *testing.T, ctx context.Context, text string) {
	t.Helper()
	holds(t, ctx, text+" stands once", fmt.Sprintf(`document.querySelector('main').innerText.split(%q).length === 2`, text))
}

func TestConsole(t *testing.T) {
	t.Parallel()
	ctx, complaints := openBrowser(t)
	address := startDemo(t)
	do := func(what string, actions ...chromedp.Action[chromedp.Void]) {
		t.Helper()
		limited, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		if err := chromedp.Do(limited, actions...); err != nil {
			text, _ := chromedp.Run(ctx, chromedp.Text("body"))
			t.Fatalf("%s: %v; the page shows:\n%.1500s", what, err, text)
		}
		complaints.check(t)
	}
	picture := func(name string) {
		t.Helper()
		checkNoReservedNames(ctx, t)
		if *images == "" {
			return
		}
		do("picture of "+name, chromedp.MouseClickXY(4, 4), chromedp.Sleep(time.Second)) // the mouse leaves the links
		if _, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("document.getElementById('notice').hidden = true")); err != nil {
			t.Fatal(err)
		}
		png, err := chromedp.Run(ctx, chromedp.CaptureScreenshot())
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(*images, name+".png"), png, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	see := func(selector, pattern string) {
		t.Helper()
		text, err := chromedp.Run(ctx, chromedp.Text(chromedp.CSS(selector)))
		if err != nil {
			t.Fatalf("%s: %v", selector, err)
		}
		if !regexp.MustCompile(pattern).MatchString(text) {
			t.Errorf("%s shows %q, want %s", selector, text, pattern)
		}
	}

	do("overview", chromedp.Navigate(address), chromedp.WaitVisible(`//tbody[count(tr) = 5]`), chromedp.WaitVisible(".aside b"))
	see("h1", `^5 deviations \(1 back\) in [\d,]+ steps of \d+ instances`)
	see(".deviations", `then \d+ forbidden steps?, such as in_review`)
	see(".deviations", `broken: Refunds never exceed`)
	see(".aside b", "Cluster healthy")

	// The deviation that is back is fixed once more, as somebody believes. The demo does it again.
	do("the worst", chromedp.Click("tbody tr a.main"), chromedp.WaitVisible(".decision"))
	worst, err := chromedp.Run(ctx, chromedp.Evaluate[string]("location.hash.replace('#/deviations/', '')"))
	if err != nil {
		t.Fatal(err)
	}
	see(".cause", `^Likely a race`)
	see(".example .race", `step 3 \(pay\) and step 4 \(pay\) .* replicas shop-`)
	do("an owner changes no state", press("owebshop team"), chromedp.Click(`//button[.="Assign"]`), chromedp.WaitVisible(`//p[@class="decided"][contains(., "Somebody assigned it to webshop team")]`))
	see(".headline .state", "back")
	do("fixed", chromedp.SendKeys("[name=note]", "a lock"), chromedp.Click(`//button[.="Mark as fixed"]`),
		chromedp.WaitVisible(`//p[@class="decided"][contains(., "Somebody marked it as fixed")][contains(., "a lock")]`))
	do("it is back, and stands first", chromedp.Click("nav a[data-page=overview]"), chromedp.WaitVisible(fmt.Sprintf(`tr:first-child[data-key="%s"] [data-state=back]`, worst)))
	see("h1", `^5 deviations \(1 back\)`)
	picture("overview")

	do("specification", chromedp.Click(`//td//a[.="order"]`), chromedp.WaitVisible(".canvas svg .count.violates"), chromedp.WaitVisible(".badge"))
	see("h1", `order\s+version 1`)
	see(".headline p", `^5 deviations \(1 back\)`) // each page counts the same
	holds(t, ctx, "only the forbidden steps are orange", orangeArrows+" === 3")
	holds(t, ctx, "no badge covers a text of the graph", `[...document.querySelectorAll('.badge rect, .tally rect')].map(el => el.getBoundingClientRect()).every(a =>
		[...document.querySelectorAll('.canvas svg > text')].map(el => el.getBoundingClientRect()).every(b => a.right <= b.left || b.right <= a.left || a.bottom <= b.top + 2 || b.bottom <= a.top + 2))`)
	picture("specification")

	do("rule", chromedp.Click(`//ul[@class="steps"]//a[contains(., "overdue: ")]`), chromedp.WaitVisible(".demand"), chromedp.WaitVisible(".badge"))
	see(".demand", `After pay, it expects (ship or refund|refund or ship) within 5s`)
	do("back", chromedp.Click(`//p[@class="crumbs"]/a[.="order"]`), chromedp.WaitVisible("ul.steps"))

	// The mouse alone leads to the reason, an instance, and the decision.
	do("deviation", chromedp.Click(`//ul[@class="steps"]//a[contains(., "pending") and contains(., "ship")]`), chromedp.WaitVisible(".decision"), chromedp.WaitVisible(".newest a.main"))
	see(".explanation", `allows only "cancel" and "pay"`)
	saysOnce(t, ctx, "allows only")
	see(".cause", `^100.% have release = 2.4.0, against \d+.% of all`)
	see(".example li.here", `(?s)ship.*offending step.*shop 2.4.0 on shop-.*trace`)
	picture("deviation")
	do("an older example", chromedp.Click(`//a[.="Older ›"]`), chromedp.WaitVisible(`//h2[contains(., "Example 2 of")]`))
	do("all its instances", chromedp.Click(`//div[@class="pager"]//a[.="All"]`), chromedp.WaitVisible(`//button[.="Export all as CSV"]`))
	holds(t, ctx, "the list has the orders of the past, and a count", `document.querySelectorAll('tbody tr').length >= 20 && /^\d+ affected instances/.test(document.querySelector('.headline p').textContent)`)
	do("back to the deviation", chromedp.Click(".crumbs a:nth-of-type(2)"), chromedp.WaitVisible(".newest a.main"))

	do("instance", chromedp.Click(".newest a.main"), chromedp.WaitVisible(`//h2[.="Its path"]`))
	see("ol.run li.violates", `ship`)
	holds(t, ctx, "the instance speaks of no model", `!/model|seal|verdict|violat|finding/i.test(document.body.textContent)`)
	do("a broken rule", chromedp.Click("nav a[data-page=overview]"), chromedp.Click(`//a[@class="main"][contains(., "broken: ")]`), chromedp.WaitVisible(".cause"))
	see(".cause", `have provider = acme`)
	see(".newest", `60 \+ 60 <= 100 is false`)
	saysOnce(t, ctx, "sum.refund.amount")
	saysOnce(t, ctx, "Refunds never exceed")
	picture("rule")
	do("its instance", chromedp.Click(".newest a.main"), chromedp.WaitVisible(`//h2[.="Its path"]`))
	see("li.here", `(?s)amount 60.00.*broken: Refunds never exceed`)
	picture("instance")

	do("instances", chromedp.Click("nav a[data-page=instances]"), chromedp.WaitVisible("table a.main"), chromedp.Click(`//a[contains(., "Took a deviating step")]`),
		chromedp.WaitVisible(`a[aria-current]`), chromedp.WaitVisible("tr.odd"))
	picture("instances")
	do("specifications", chromedp.Click("nav a[data-page=specifications]"), chromedp.WaitVisible(`//h1[contains(., "1 specification")]`), chromedp.WaitVisible("tr.odd a.main"))
	picture("specifications")
	do("cluster", chromedp.Click("nav a[data-page=cluster]"), chromedp.WaitVisible("span.leads"))
	see("h1", "Healthy")
	picture("cluster")

	do("keys", chromedp.KeyEvent("g"), chromedp.KeyEvent("d"), chromedp.WaitVisible(".deviations"))

	do("find", chromedp.SendKeys("#query", "rder-\r"), chromedp.WaitVisible(`//h1[.="Instances"]`), chromedp.WaitVisible("table a.main"))
	complaints.ignore = "status of 404" // the browser logs each failed request
	do("nothing there", chromedp.Navigate("about:blank"), chromedp.Navigate(address+"#/instances/nobody"), chromedp.WaitVisible(".empty"))
	see(".empty", `Not found`)
}

// On a phone nothing is wider than the screen. The demo has `model: specification`, so no page speaks of models.
func TestPhone(t *testing.T) {
	t.Parallel()
	ctx, _ := openBrowser(t)
	address := startDemo(t)
	if err := chromedp.Do(ctx, chromedp.EmulateViewport(390, 844, chromedp.EmulateMobile)); err != nil {
		t.Fatal(err)
	}
	for _, page := range []string{"", "#/specifications", "#/specifications/order", "#/specifications/order/rule?name=ship-or-refund",
		"#/specifications/order/deviation?from=pending&action=ship&to=shipped", "#/instances", "#/cluster"} {
		if err := chromedp.Do(ctx, chromedp.Navigate("about:blank"), chromedp.Navigate(address+page), chromedp.WaitVisible("main h1"), chromedp.Sleep(500*time.Millisecond)); err != nil {
			t.Fatalf("%s: %v", page, err)
		}
		width, err := chromedp.Run(ctx, chromedp.Evaluate[float64]("document.documentElement.scrollWidth"))
		if err != nil {
			t.Fatal(err)
		}
		if width > 390 {
			t.Errorf("%s is %v pixels wide", page, width)
		}
		holds(t, ctx, page+" speaks of no model", `!/model|seal|verdict|violat|finding/i.test(document.body.textContent + [...document.querySelectorAll('[title]')].map(el => el.title))`)
	}
}
