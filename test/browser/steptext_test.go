package browser

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
)

var reservedName = regexp.MustCompile(`.{0,60}__[a-z]+__`)

// checkNoReservedNames fails if the page shows the reserved name of an action.
func checkNoReservedNames(ctx context.Context, t *testing.T) {
	t.Helper()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.title + document.body.textContent"))
	if err != nil {
		t.Fatal(err)
	}
	if found := reservedName.FindString(text); found != "" {
		t.Errorf("the page shows %q", found)
	}
}

func TestTheConsoleHasTheWordsOfTheCommands(t *testing.T) {
	t.Parallel()
	ctx, _ := openBrowser(t)
	read := func(path string) string {
		data, err := os.ReadFile("../../" + path)
		if err != nil {
			t.Fatal(err)
		}
		return strings.TrimSpace(string(data))
	}
	script := strings.ReplaceAll(read("internal/server/console/assets/steptext.js"), "\nexport ", "\n")
	for paragraph := range strings.SplitSeq(read("internal/text/steptext/testdata/prose.txt"), "\n\n") {
		text, changed, _ := strings.Cut(paragraph, "\n")
		got, err := chromedp.Run(ctx, chromedp.Evaluate[string](fmt.Sprintf("{%s\nprose(%q)}", script, text)))
		if want := cmp.Or(changed, text); err != nil || got != want {
			t.Errorf("error %v\ngot  %s\nwant %s", err, got, want)
		}
	}
}
