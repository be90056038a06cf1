package main

import (
	"bytes"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
)

func TestReport(t *testing.T) {
	files := fstest.MapFS{"go.mod": {Data: []byte("module m\ngo 1.26")}}
	for name, tests := range map[string]string{
		"good": `func TestQuiet(t *testing.T) { t.Log("chatter"); t.Log("a figure") }
			func TestPart(t *testing.T) { t.Log("NOT TESTED: the second half") }
			func TestSkip(t *testing.T) { t.Run("sub", func(t *testing.T) { t.Skip("no program") }) }
			func TestMarked(t *testing.T) { t.Skip("NOT TESTED: no disk") }
			func TestSilent(t *testing.T) { t.SkipNow() }
			func TestVoid(t *testing.T) { t.Skip("nothing to test: a generator") }
			func TestLater(t *testing.T) { t.Skip("runs at night") }`,
		"bad": `func TestWrong(t *testing.T) { t.Log("the cause"); t.Error("the effect") }
			func TestTable(t *testing.T) {
				t.Run("it's a/b (1)", func(t *testing.T) { t.Error("the reason"); for range 50 { t.Log("n1.log> a server") } })
				t.Run("fine", func(t *testing.T) {})
			}`,
		"killed": `func TestWaits(t *testing.T) { t.Parallel() }
			func TestEnds(t *testing.T) { t.Log("last words"); go panic("crash"); select {} }`,
		"broken": `func TestBuild(t *testing.T) { unknown() }`,
	} {
		files[name+"/a_test.go"] = &fstest.MapFile{Data: []byte("package p\nimport \"testing\"\n" + tests)}
	}
	cmd := exec.Command("go", "test", "-json", "-vet=off", "./...")
	cmd.Dir = t.TempDir()
	if err := os.CopyFS(cmd.Dir, files); err != nil {
		t.Fatal(err)
	}
	events, _ := cmd.Output() // three packages fail
	var out strings.Builder
	r := report{out: &out, show: regexp.MustCompile("figure"), elsewhere: regexp.MustCompile("at night")}
	if err := r.read(bytes.NewReader(events)); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"NOT TESTED: m/good TestPart: .*the second half", "NOT TESTED: m/good TestSkip/sub: .*no program", "NOT TESTED: m/good TestMarked: .*no disk",
		"NOT TESTED: m/good TestSilent: no reason", "a figure", `ok\s+m/good`, "the cause", "--- FAIL: TestWrong", "last words", "panic: crash", "undefined: unknown",
	} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("the report lacks %q", want)
		}
	}
	if strings.Contains(out.String(), "chatter") || strings.Count(out.String(), mark) != 4 || t.Failed() {
		t.Errorf("the report is\n%s", &out)
	}
	checkSummary(t, r.failures, cmd.Dir)
}

// checkSummary runs each command of the summary, which must fail as its test did, and run no other test.
func checkSummary(t *testing.T, all failures, dir string) {
	var summary strings.Builder
	all.summarize(&summary, "7", "go test -v -vet=off")
	reasons := map[string]string{
		"m/bad TestWrong": "the effect", "m/bad TestTable/it's_a/b_(1)": "the reason", "m/killed TestEnds": "panic: crash", "m/broken": "build failed",
	}
	named := regexp.MustCompile(`FAILED: (.*), with the seed 7. Repeat it:\n(.*)`).FindAllStringSubmatch(summary.String(), -1)
	if len(named) != len(reasons) {
		t.Fatalf("the summary is\n%s", &summary)
	}
	for _, match := range named {
		reason, ok := reasons[match[1]]
		if !ok || !strings.Contains(summary.String(), reason) {
			t.Fatalf("the summary has no reason for %s:\n%s", match[1], &summary)
		}
		repeat := exec.Command("sh", "-c", match[2])
		repeat.Dir = dir
		out, err := repeat.CombinedOutput()
		if err == nil || !bytes.Contains(out, []byte(reason)) || bytes.Contains(out, []byte("--- PASS")) {
			t.Errorf("%s: %v\n%s", match[2], err, out)
		}
	}
}

func TestARunWithoutTestsFails(t *testing.T) {
	r := report{out: new(strings.Builder)}
	if err := r.read(strings.NewReader(`{"Action": "pass", "Package": "m"}`)); err == nil {
		t.Error("no error")
	}
}
