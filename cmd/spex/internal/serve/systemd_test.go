package serve

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/cli"
)

// TestSystemdUnit: systemd understands every line of the unit, starts a server again that has ended, and
// gives it the time that it needs to stop.
func TestSystemdUnit(t *testing.T) {
	unit, err := os.ReadFile("../../../../deploy/systemd/spex.service")
	if err != nil {
		t.Fatal(err)
	}
	setting := func(name string) string {
		m := regexp.MustCompile("(?m)^" + name + "=(.*)$").FindSubmatch(unit)
		if m == nil {
			t.Fatalf("the unit has no %s", name)
		}
		return string(m[1])
	}
	if setting("Restart") != "always" || setting("StartLimitIntervalSec") != "0" {
		t.Error("a server that has ended stays down")
	}
	_, gossip, err := timings("wan")
	if err != nil {
		t.Fatal(err)
	}
	longest := max(cli.StopPatience, gossip.Stream+cli.StopPatience/2) + 2*time.Second
	if d, err := time.ParseDuration(setting("TimeoutStopSec")); err != nil || d <= longest {
		t.Errorf("TimeoutStopSec is %s, %v; a server may need %s", d, err, longest)
	}
	verifyUnit(t, "spex.service", unit)
}

func TestSystemdUnitOfIngest(t *testing.T) {
	unit, err := os.ReadFile("../../../../deploy/systemd/spex-ingest@.service")
	if err != nil {
		t.Fatal(err)
	}
	verifyUnit(t, "spex-ingest@orders.service", unit)
}

// verifyUnit checks that systemd understands every line of a unit.
func verifyUnit(t *testing.T, name string, unit []byte) {
	analyze, err := exec.LookPath("systemd-analyze")
	if err != nil {
		t.Skip("the rest needs systemd-analyze")
	}
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), name)
	text := strings.Replace(string(unit), "/usr/local/bin/spex", program, 1) // verify wants a program that exists
	if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command(analyze, "verify", file).CombinedOutput(); err != nil || strings.Contains(string(out), file) {
		t.Errorf("systemd-analyze verify: %v\n%s", err, out)
	}
}
