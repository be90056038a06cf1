//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/client"
)

const ferrySpec = "{name: ferry, model: specification, data: {tons: number}, transitions: [[moored, load, loaded], [loaded, sail, away]]}"

// TestClientsDeliverReleasedQueues: each client sends all that a killed client of a release has left. testdata/queues/README.md has the calls.
func TestClientsDeliverReleasedQueues(t *testing.T) {
	t.Parallel()
	releases, err := filepath.Glob("testdata/queues/*/go")
	if err != nil || len(releases) == 0 {
		t.Fatalf("testdata/queues has no release: %v", err)
	}
	for _, dir := range releases {
		release := filepath.Dir(dir)
		receiver := startQueueReceiver(t)
		for language, dropped := range map[string]uint64{"go": 0, "python": 1, "typescript": 1} {
			t.Run(filepath.Base(release)+"/"+language, func(t *testing.T) {
				c := receiver.dialNamespace(language)
				if _, err := c.ApplyYAML(t.Context(), "ferry.yaml", []byte(ferrySpec)); err != nil {
					t.Fatal(err)
				}
				receiver.deliver(t, language, language, filepath.Join(release, language))
				wantInstances(t, c, map[string]string{"Ærø": "away ok 3 map[port:Søby]", "hasty": "away forbidden 2 map[]", "older": "loaded ok 2 map[]"})
				wantOnlyPlanted(t, c, map[string]uint64{"away": 1}, dropped)
				wantFerrySteps(t, c)
				if len(queueFiles(t, filepath.Join(release, language), ".missing")) > 0 {
					wantHeavyMarked(t, c)
				}
			})
		}
	}
}

// wantHeavyMarked checks that Spex was told which step the client has dropped. The mark shows once its instance begins.
func wantHeavyMarked(t *testing.T, c *client.Client) {
	t.Helper()
	if _, err := c.Init(t.Context(), "ferry", "heavy", client.WithEventTime(time.Date(2020, 3, 1, 8, 0, 0, 0, time.UTC))); err != nil {
		t.Fatal(err)
	}
	got, err := c.Get(t.Context(), "heavy")
	if marks := got.GetInstance().GetMissingSteps(); len(marks) != 1 || marks[0].GetAction() != "load" {
		t.Errorf("heavy lacks %v, want load: %v", marks, err)
	}
}

// wantFerrySteps checks that the steps of one ferry have kept their details.
func wantFerrySteps(t *testing.T, c *client.Client) {
	t.Helper()
	var got []string
	for step, err := range c.History(t.Context(), "Ærø") {
		if err != nil {
			t.Fatal(err)
		}
		by := step.GetSender()
		at := step.GetEventTime().AsTime().Format(time.RFC3339Nano)
		got = append(got, fmt.Sprintf("%s %s %s/%s/%s %v %s", at, step.GetState(), by.GetService(), by.GetRelease(), by.GetReplica(), step.GetData(), step.GetTraceId()))
	}
	want := []string{
		"2020-03-01T08:00:01Z moored harbour/7.1/quay-2 map[] ",
		"2020-03-01T08:00:03Z loaded harbour/7.1/quay-2 map[tons:12.5] " + strings.Repeat("5e", 16),
		"2020-03-01T08:00:06Z away harbour/7.1/quay-2 map[] ",
	}
	if !slices.Equal(got, want) {
		t.Errorf("the steps are\n%q, want\n%q", got, want)
	}
}

// TestClientsDeliverArchivedQueues sends the directories that were archived with release 7907e0d, outside the repository.
func TestClientsDeliverArchivedQueues(t *testing.T) {
	t.Parallel()
	data := os.Getenv("SPEX_RELEASED_DATA")
	if data == "" {
		t.Skip("NOT TESTED: SPEX_RELEASED_DATA does not name the directory with 7907e0d-spools.tar.xz")
	}
	receiver := startQueueReceiver(t)
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-C", dir, "-xf", filepath.Join(data, "7907e0d-spools.tar.xz")).CombinedOutput(); err != nil {
		t.Fatalf("tar: %v\n%s", err, out)
	}
	receiver.spex("spec", "apply", filepath.Join(dir, "sale.yaml"))
	want := map[string]string{}
	for language, prefix := range map[string]string{"python": "py-", "typescript": "ts-"} {
		renewRequestIDs(t, filepath.Join(dir, language))
		receiver.deliver(t, language, "default", filepath.Join(dir, language))
		want[prefix+"good"] = "shipped ok 3 map[note:größe]"
		want[prefix+"bad"] = "shipped forbidden 2 map[]"
		want[prefix+"adopted"] = "shipped ok 2 map[]"
		want[prefix+"default-ids"] = "paid ok 2 map[]"
	}
	c := receiver.dial()
	wantInstances(t, c, want)
	wantOnlyPlanted(t, c, map[string]uint64{"shipped": 2}, 2)
}

// renewRequestIDs puts the present time into each request id that is a UUIDv7. Otherwise the result would depend on the date, since no
// request_window is longer than 30 days.
func renewRequestIDs(t *testing.T, dir string) {
	t.Helper()
	stamp := regexp.MustCompile(`"request_id":"[0-9a-f]{8}-[0-9a-f]{4}-7`)
	now := time.Now().UnixMilli()
	renewed := fmt.Appendf(nil, `"request_id":"%08x-%04x-7`, now>>16, now&0xffff)
	found := false
	for _, file := range stepFiles(t, dir) {
		lines, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		found = found || stamp.Match(lines)
		if err := os.WriteFile(file, stamp.ReplaceAll(lines, renewed), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if !found {
		t.Fatalf("%s has no request id that is a UUIDv7", dir)
	}
}

// stepFiles returns the files that a client for TypeScript or Python has in a directory.
func stepFiles(t *testing.T, dir string) []string {
	t.Helper()
	return append(queueFiles(t, dir, ".steps"), queueFiles(t, dir, ".missing")...)
}

func queueFiles(t *testing.T, dir, extension string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"+extension))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// A queueReceiver is a new node, with the commands of the drivers that send to it.
type queueReceiver struct {
	*servers
	web     string
	drivers map[string][]string
}

func startQueueReceiver(t *testing.T) *queueReceiver {
	drivers := driverCommands(t)
	web := freePorts(t, 1)[0]
	return &queueReceiver{startServers(t, 1, "--shards", "2", "--replicas", "1", "--http-listen", web), web, drivers}
}

// deliver starts a client on a copy of a directory, and ends it once it has sent all.
func (r *queueReceiver) deliver(t *testing.T, language, namespace, stored string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(stored)); err != nil {
		t.Fatal(err)
	}
	// A client does not delete a fresh file, whose writer may be alive.
	killed := time.Now().Add(-time.Hour)
	for _, file := range stepFiles(t, dir) {
		if err := os.Chtimes(file, killed, killed); err != nil {
			t.Fatal(err)
		}
	}
	env := []string{"SPEX_ADDR=" + r.nodes[0].client, "SPEX_URL=http://" + r.web, "SPEX_QUEUE_DIR=" + dir, "SPEX_NAMESPACE=" + namespace}
	d := startDriver(t, r.drivers[language], env)
	d.flush()
	d.exit()
	if left := stepFiles(t, dir); len(left) > 0 {
		t.Errorf("the client for %s has left %v", language, left)
	}
}

// wantInstances compares the state, the conformance, the number of steps and the metadata of all instances.
func wantInstances(t *testing.T, c *client.Client, want map[string]string) {
	t.Helper()
	got := map[string]string{}
	for in, err := range c.List(t.Context(), client.ListFilter{}) {
		if err != nil {
			t.Fatal(err)
		}
		got[in.GetId()] = fmt.Sprintf("%s %s %d %v", in.GetState(), in.GetConformance(), in.GetSeq(), in.GetMeta())
	}
	if !maps.Equal(got, want) {
		t.Errorf("the instances are\n%q, want\n%q", got, want)
	}
}

// driverCommands returns the command of each language's driver, or skips the test.
func driverCommands(t *testing.T) map[string][]string {
	t.Helper()
	installed := os.Getenv("SPEX_E2E_CLIENTS")
	if installed == "" {
		t.Skip("SPEX_E2E_CLIENTS does not name the installed clients: run STEPS=sdk .ci/run")
	}
	return map[string][]string{
		"go":         {"env", driverProgram + "=1", os.Args[0]},
		"typescript": {"node", filepath.Join(installed, "driver.mjs")},
		"python":     {filepath.Join(installed, "venv/bin/python"), filepath.Join(installed, "driver.py")},
	}
}
