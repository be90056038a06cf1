package drill

import (
	"html"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/drill"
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
		if err := f.writePage(r, func(w io.Writer) { writeResult(w, r, gates{}, nil) }); err != nil {
			t.Fatal(err)
		}
		page, err := os.ReadFile(f.html)
		if says := strings.Contains(string(page), "COULD NOT FINISH"); err != nil || says != (r.Incomplete != "") {
			t.Errorf("incomplete is %q, and the page says so: %v; %v", r.Incomplete, says, err)
		}
	}
}

func TestTextJSONAndPageAgree(t *testing.T) {
	const hostile = "</pre></script><img src=x>"
	r, windows := &drill.Report{}, drill.NewAdjoiningWindows()
	var faults []drill.Fault
	for i, name := range []string{"a", "store", "b", "c"} {
		begin := time.Duration(i+1) * 10 * time.Second
		f := drill.Fault{Kind: drill.Kill, Node: name, Service: true, Begin: begin, End: begin + time.Second}
		if name != "store" {
			f.Proof = "it was killed"
		}
		windows.Tell(f)
		faults, r.Outages = append(faults, f), append(r.Outages, drill.Outage{Fault: f})
	}
	wait := drill.Wait{Begin: 19 * time.Second, Due: 39 * time.Second}
	windows.Add(drill.Deviation{At: 41 * time.Second, Namespace: "shop", Spec: "job", Instance: hostile, What: "lost", Wait: wait})
	r.Deviations = windows.Sorted(faults)

	write := func(w io.Writer) { writeResult(w, r, gates{judged: true}, nil) }
	var text strings.Builder
	write(&text)
	want := "kill service store at 20s, for 1s: 1 deviation\n  Spex has not verified that this fault took effect\n" +
		"  41s  shop/job  " + hostile + "#0  lost\n      its wait also spans kill service b at 30s\nkill service b"
	if !strings.Contains(text.String(), want) || !strings.HasSuffix(text.String(), "Spex has not verified 1 of 4 faults.\n") {
		t.Errorf("the text is\n%s", &text)
	}

	document := drillReport(r)
	store := document.Faults[1]
	if store.Deviations.Count != 1 || !slices.Equal(store.Deviations.First[0].LaterFaults, []int{2}) {
		t.Errorf("the JSON has %+v", store.Deviations)
	}
	if store.Verified || !document.Faults[0].Verified {
		t.Errorf("only the fault without a proof is not verified: %+v", document.Faults)
	}

	f := &drillFlags{html: filepath.Join(t.TempDir(), "drill.html")}
	err := f.writePage(r, write)
	if err != nil {
		t.Fatal(err)
	}
	page, err := os.ReadFile(f.html)
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(html.UnescapeString(string(page)), text.String()) || strings.Contains(string(page), "<img") {
		t.Errorf("the page lacks the report, or has the instance's id as markup:\n%s", page[len(page)-1500:])
	}
}
