package drill

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spexio/spex/drill"
)

func TestFilesAndJSONOfADrillWithoutAWrite(t *testing.T) {
	h, final := &drill.History{}, &drill.Final{}
	v := drill.Check(h, final)
	r := drill.NewReport(h, v, nil)
	if why := drillReport(r).Incomplete; why == nil || !strings.Contains(*why, "no write was acknowledged") {
		t.Errorf("incomplete is %v", why)
	}
	f := &drillFlags{html: filepath.Join(t.TempDir(), "drill.html")}
	for _, r.Incomplete = range []string{r.Incomplete, ""} {
		if err := f.writeFiles(h, final, v, r); err != nil {
			t.Fatal(err)
		}
		page, err := os.ReadFile(f.html)
		if says := strings.Contains(string(page), "COULD NOT FINISH"); err != nil || says != (r.Incomplete != "") {
			t.Errorf("incomplete is %q, and the page says so: %v; %v", r.Incomplete, says, err)
		}
	}
}
