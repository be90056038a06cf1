//go:build e2e

package e2e

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestDevChecksACommand(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"lamp.yaml": "{name: lamp, model: learned, transitions: [[dark, switch, lit]]}",
		"sale.yaml": `{name: sale, model: specification, transitions: [[unpaid, pay, paid], [paid, ship, shipped], [paid, refund, unpaid]],
  rules: [{name: shipped, action: pay, expect: [ship], within: 1d}, {name: once, action: refund, require: count.refund == 0}]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	const (
		functions = `step() { "$0" instance transition "$@" >/dev/null 2>&1 || true; }; leave() { mkdir -p "$SPEX_QUEUE_DIR"; echo "$1" >"$SPEX_QUEUE_DIR/${2:-1.steps}"; }; `
		paid      = `"$0" instance init sale a; step a pay; `
	)
	for _, c := range []struct {
		name, flags, script string
		status              int
		says                string
	}{
		{"a rule without its case", "--fail-on-unchecked --expire-deadlines", paid + "step a ship", 0, `no test has decided the rule "once"`},
		{"a deviation", "", paid + "step a pay", 1, `Action "pay"`},
		{"a deviation without the gate", "--fail-on-deviation=false", paid + "step a pay", 0, "1 deviation"},
		{"another namespace", "", paid + `export SPEX_NAMESPACE=own; "$0" spec apply sale.yaml; ` + paid + "step a pay", 1, "namespace own"},
		{"the status of the command", "", paid + "step a pay; exit 7", 7, "1 deviation"},
		{"a signal", "", "kill -9 $$", 137, "status 137"},
		{"no step", "", "true", 1, "nothing was checked"},
		{"only a beginning", "", `"$0" instance init sale a; step b pay`, 1, "nothing was checked"},
		{"an adopted instance", "", `leave '{"id":"a","action":"pay","spec":"sale","adopt":true}'`, 0, "1 step of 1 instance"},
		{"a deleted instance", "", paid + `"$0" instance delete a`, 0, "2 steps"},
		{"only learning", "lamp.yaml", `"$0" instance init lamp a; step a switch lit`, 1, "nothing was checked"},
		{"an open deadline", "", paid, 0, `rule "shipped" is open for a`},
		{"an expired deadline", "--expire-deadlines", paid, 1, "Counted as missed"},
		{"a refused step", "--fail-on-unchecked", paid + "step b pay", 1, "refused 1 step"},
		{"a namespace without the specification", "--fail-on-unchecked", paid + `export SPEX_NAMESPACE=typo; step a ship; "$0" namespaces`, 1, "namespace typo\n"},
		{"a step in the queue", "--tls", paid + `leave '{"id":"a","action":"pay"}'`, 1, `Action "pay"`},
		{"a step in a client's own directory", "", paid + `mkdir own; echo "$PWD/own" >>"$SPEX_QUEUE_DIR/directories";
			SPEX_QUEUE_DIR=own; leave '{"id":"a","action":"pay"}'`, 1, `Action "pay"`},
		{"a held step", "", paid + `leave '{"id":"b","action":"pay","after":["x"]}'`, 1, "held"},
		{"the name of a dropped step", "", paid + `leave '{"id":"a","action":"refund"}' 1.missing;
			leave '{"id":"a","action":"pay"}' 2.steps`, 0, "A step that could explain it was dropped"},
		{"a handover between two files", "", `"$0" instance init sale a; now=$(date -u +%FT%TZ);
			leave '{"id":"a","action":"ship","event_time":"'$now'"}' 1.steps;
			leave '{"id":"a","action":"pay","event_time":"'$now'"}' 2.steps`, 0, "1 possible deviation"},
		{"dropped steps", "--fail-on-unchecked -o json", paid + `leave '{"run":1,"count":3}'`, 1, "dropped 3 steps"},
	} {
		t.Run(c.name, func(t *testing.T) {
			junit := filepath.Join(t.TempDir(), "reports", "spex.xml")
			args := slices.Concat([]string{"dev", "--junit", junit, "--spec", "sale.yaml"}, strings.Fields(c.flags), []string{"--", "sh", "-c", functions + c.script, binary})
			inDir := []string{"-c", `cd "$0" && exec "$@"`, dir, binary}
			r := startCommand(t, "sh", os.Environ(), append(inDir, args...)...).wait()
			if r.code != c.status || !strings.Contains(r.stdout+r.stderr, c.says) {
				t.Fatalf("status %d, want %d and %q:\n%s%s", r.code, c.status, c.says, r.stdout, r.stderr)
			}
			if strings.Contains(r.stdout, "spex deviations ID") {
				t.Errorf("the result names a command that needs the node:\n%s", r.stdout)
			}
			if strings.Contains(c.flags, "json") {
				decode[map[string]any](t, r.stdout)
			}
			var report struct {
				Failures []string `xml:"testcase>failure"`
			}
			text, err := os.ReadFile(junit)
			if err == nil {
				err = xml.Unmarshal(text, &report)
			}
			if err != nil || (len(report.Failures) == 0) != (c.status == 0) {
				t.Errorf("%v: %s", err, text)
			}
			if left, _ := filepath.Glob(filepath.Join(dir, "own", "*")); len(left) > 0 {
				t.Errorf("the next run would send %v", left)
			}
		})
	}
}

func TestDevPrintsJSON(t *testing.T) {
	t.Parallel()
	r := startSpex(t, os.Environ(), "dev", "-o", "json", "--nodes", "1", "--listen", "127.0.0.1:0", "--demo-for", "5s").wait()
	got := decode[struct{ Addr, URL string }](t, r.stdout)
	if !strings.HasPrefix(got.Addr, "127.0.0.1:") || !strings.HasPrefix(got.URL, "http://127.0.0.1:") {
		t.Errorf("%s%s", r.stdout, r.stderr)
	}
}
