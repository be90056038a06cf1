//go:build e2e

package e2e

import (
	"encoding/xml"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// devSpecs returns a directory with specifications.
func devSpecs(t *testing.T) string {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"lamp.yaml": "{name: lamp, model: learned, transitions: [[dark, switch, lit]]}",
		"door.yaml": "{name: door, model: specification, transitions: [[shut, open, ajar]]}",
		"till.yaml": `{name: till, model: specification, data: {amount: number}, transitions: [[open, take, open]],
  rules: [{name: small, action: take, require: sum.take.amount + data.amount < 100}]}`,
		"sale.yaml": `{name: sale, model: specification, transitions: [[unpaid, pay, paid], [paid, ship, shipped], [paid, refund, unpaid]],
  rules: [{name: shipped, action: pay, expect: [ship], within: 1d}, {name: once, action: refund, require: count.refund == 0}]}`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// The parts of scripts for devScript.
const (
	functions = `step() { "$0" instance transition "$@" >/dev/null 2>&1 || true; }; leave() { mkdir -p "$SPEX_QUEUE_DIR"; echo "$1" >"$SPEX_QUEUE_DIR/${2:-1.steps}"; }; `
	paid      = `"$0" instance init sale a; step a pay; `
	renamed   = `"$0" instance init till t; leave '{"id":"t","action":"take","data":{"cents":12000}}'; `
)

// devScript runs a shell script under spex dev, in the directory of devSpecs.
func devScript(t *testing.T, dir, junit, flags, script string) result {
	args := slices.Concat([]string{"dev", "--junit", junit, "--spec", "sale.yaml"}, strings.Fields(flags), []string{"--", "sh", "-c", functions + script, binary})
	inDir := []string{"-c", `cd "$0" && exec "$@"`, dir, binary}
	return startCommand(t, "sh", os.Environ(), append(inDir, args...)...).wait()
}

func TestDevChecksACommand(t *testing.T) {
	t.Parallel()
	dir := devSpecs(t)
	for _, c := range []struct {
		name, flags, script string
		status              int
		says                string
	}{
		{"a rule without its case", "--expire-deadlines", paid + "step a ship", 0, `no test has decided the rule "once"`},
		{"a specification without a test", "door.yaml --shards 4", paid, 0, "Note: door: no test has taken a step"},
		{"a namespace without a test", "", paid + `"$0" spec apply --namespace own door.yaml`, 0, "namespace own"},
		{"a specification that a test extends", "", paid + `sed 's/\[paid, ship, shipped]/&, [paid, pack, packed]/' sale.yaml | "$0" spec apply -; step a pack`, 0, "No deviations in 3 steps"},
		{"a specification that a test changes", "", paid + `sed 's/paid, ship,/paid, pack, packed], [packed, ship,/' sale.yaml | "$0" spec apply -; step a pack; step a ship`, 0, "No deviations in 4 steps"},
		{"a renamed field", "till.yaml", renamed, 1, `rule "small" could not be checked`},
		{"a renamed field without that half of the gate", "till.yaml --fail-on-unchecked=false", renamed, 0, `rule "small" could not be checked`},
		{"a renamed field without the gate", "till.yaml --fail-on-deviation=false", renamed, 0, `rule "small" could not be checked`},
		{"an id that matches nothing", "--known 0123456789", paid, 0, "nothing that can be known under --known 0123456789"},
		{"a deviation", "", paid + "step a pay", 1, `Action "pay"`},
		{"a deviation without the gate", "--fail-on-deviation=false", paid + "step a pay", 0, "1 deviation"},
		{"another namespace", "", paid + `export SPEX_NAMESPACE=own; "$0" spec apply sale.yaml; ` + paid + "step a pay", 1, "namespace own"},
		{"the status of the command", "", paid + "step a pay; exit 7", 7, "1 deviation"},
		{"a signal", "", "kill -9 $$", 137, "status 137"},
		{"no step", "", "true", 1, "nothing was checked"},
		{"only a beginning", "", `"$0" instance init sale a; step b pay`, 1, "nothing was checked"},
		{"an adopted instance", "", `leave '{"id":"a","action":"pay","spec":"sale","adopt":true}'`, 1, "1 step of 1 instance; 1 instance adopted"},
		{"a possible deviation of an adopted instance", "till.yaml", `leave '{"id":"t","action":"take","spec":"till","adopt":true,"data":{"amount":200}}'`, 1, "possible deviation: "},
		{"a deleted instance", "", paid + `"$0" instance delete a`, 0, "2 steps"},
		{"only learning", "lamp.yaml", `"$0" instance init lamp a; step a switch lit`, 1, "nothing was checked"},
		{"an open deadline", "", paid, 0, `rule "shipped" is open for a`},
		{"an expired deadline", "--expire-deadlines", paid, 1, "Counted as missed"},
		{"a refused step", "", paid + "step b pay", 1, "refused 1 step"},
		{"a namespace without the specification", "", paid + `export SPEX_NAMESPACE=typo; step a ship; "$0" namespaces`, 1, "namespace typo\n"},
		{"a step in the queue", "--tls", paid + `leave '{"id":"a","action":"pay"}'`, 1, `Action "pay"`},
		{"a step in a client's own directory", "", paid + `mkdir own; echo "$PWD/own" >>"$SPEX_QUEUE_DIR/directories";
			SPEX_QUEUE_DIR=own; leave '{"id":"a","action":"pay"}'`, 1, `Action "pay"`},
		{"a held step", "", paid + `leave '{"id":"b","action":"pay","after":["x"]}'`, 1, "held"},
		{"the name of a dropped step", "", paid + `leave '{"id":"a","action":"refund"}' 1.missing;
			leave '{"id":"a","action":"pay"}' 2.steps`, 1, "A step that could explain it was dropped"},
		{"a handover between two files", "", `"$0" instance init sale a; now=$(date -u +%FT%TZ);
			leave '{"id":"a","action":"ship","event_time":"'$now'"}' 1.steps;
			leave '{"id":"a","action":"pay","event_time":"'$now'"}' 2.steps`, 1, "1 possible deviation"},
		{"dropped steps", "-o json", paid + `leave '{"run":1,"count":3}'`, 1, "dropped 3 steps"},
	} {
		t.Run(c.name, func(t *testing.T) {
			junit := filepath.Join(t.TempDir(), "reports", "spex.xml")
			r := devScript(t, dir, junit, c.flags, c.script)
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

// Each script fails and names an id. With that id it passes, unless it has another fault too.
func TestDevTakesKnownIDs(t *testing.T) {
	t.Parallel()
	dir := devSpecs(t)
	for _, c := range []struct{ name, flags, script string }{
		{"a deviation", "", paid + "step a pay; "},
		{"a renamed field", "till.yaml", renamed},
		{"an adopted fixture", "", `leave '{"id":"a","spec":"sale","snapshot":true,"to_state":"paid"}'; leave '{"id":"a","action":"refund"}' 2.steps; `},
		{"a learned model", "lamp.yaml", paid + `"$0" instance init lamp l; step l switch lit; `},
		{"another namespace", "", `export SPEX_NAMESPACE=own; "$0" spec apply sale.yaml; ` + paid + "step a pay; "},
	} {
		t.Run(c.name, func(t *testing.T) {
			junit := filepath.Join(t.TempDir(), "spex.xml")
			r := devScript(t, dir, junit, c.flags, c.script)
			known := regexp.MustCompile(` --known \w+`).FindString(r.stderr)
			if r.code != 1 || known == "" {
				t.Fatalf("status %d, want 1 and an id:\n%s%s", r.code, r.stdout, r.stderr)
			}
			r = devScript(t, dir, junit, c.flags+known, c.script)
			report, err := os.ReadFile(junit)
			if r.code != 0 || !strings.Contains(r.stdout, "named by --known") || !strings.Contains(string(report), "Known: ") {
				t.Errorf("status %d with%s:\n%s%s%s%v", r.code, known, r.stdout, r.stderr, report, err)
			}
			if r = devScript(t, dir, junit, c.flags+known, c.script+`"$0" instance init sale b; step b ship`); r.code != 1 {
				t.Errorf("status %d with%s and another fault:\n%s%s", r.code, known, r.stdout, r.stderr)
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
