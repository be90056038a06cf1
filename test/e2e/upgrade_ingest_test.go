//go:build e2e

package e2e

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const tankSpec = `name: tank
model: specification
transitions: [[new, install, open], [open, fill, open], [open, draw, open], [open, seal, sealed]]
data: {litres: number}
rules:
  - {name: not-dry, action: draw, require: sum.draw.litres + data.litres <= sum.fill.litres}
  - {name: sealed, action: install, expect: seal, within: 1h}
`

const tankMapping = `name: tanks
source: {jsonl: {file: %q, follow: true, state_dir: %q}}
on_bad_record: stop
clock_skew: any
steps:
  - {spec: tank, id: e.tank, action: e.action, begins: e.action == "install", data: {litres: e.litres}, time: e.at}
`

type tankStep struct {
	action string
	litres int
	// fault is the rule or the target state of the deviation that the step is planted for.
	fault string
}

// tankLives has the steps of the tanks, which take these lives in turn. A draw or a fill that counts twice or never changes a verdict.
var tankLives = [][5]tankStep{
	{{"install", 0, ""}, {"fill", 5, ""}, {"draw", 2, ""}, {"draw", 3, ""}, {"seal", 0, ""}},
	{{"install", 0, ""}, {"fill", 5, ""}, {"draw", 2, ""}, {"draw", 4, "not-dry"}, {"seal", 0, ""}},
	{{"install", 0, ""}, {"fill", 5, ""}, {"draw", 5, ""}, {"seal", 0, ""}, {"fill", 1, "sealed"}},
}

// tanks is a log that spex ingest follows during an upgrade.
type tanks struct {
	s       *servers
	c       *client.Client
	log     *os.File
	mapping string
	ingest  *command
	// written has the steps in the log, by tank.
	written [][]tankStep
	// lines counts the lines of the log, and linesOfRelease the first ones, which the ingest of the release has read.
	lines, linesOfRelease int
}

// startTanks has the ingest of a release follow an empty log.
func startTanks(s *servers, old string) *tanks {
	t := s.t
	log, err := os.Create(filepath.Join(s.dir, "tanks.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	k := &tanks{s: s, c: s.dialNamespace("tanks"), log: log, mapping: filepath.Join(s.dir, "tanks.yaml")}
	if _, err := k.c.ApplyYAML(t.Context(), "tank.yaml", []byte(tankSpec)); err != nil {
		t.Fatal(err)
	}
	k.startIngest(old)
	return k
}

func (k *tanks) startIngest(program string) {
	text := fmt.Sprintf(tankMapping, k.log.Name(), filepath.Join(k.s.dir, "ingest"))
	if program != binary && k.s.featureLevel() < 9 { // that release lacks the key, and always trusts the order of a log
		text = strings.Replace(text, "clock_skew: any\n", "", 1)
	}
	err := os.WriteFile(k.mapping, []byte(text), 0o600)
	if err != nil {
		k.s.t.Fatal(err)
	}
	k.ingest = k.s.startEndless(program, "ingest", k.mapping, "--namespace", "tanks", "-o", "json")
}

// stopIngest checks that this run of ingest has read so many lines, and had no trouble with any.
func (k *tanks) stopIngest(lines int) {
	t := k.s.t
	t.Helper()
	r := k.ingest.endBy(syscall.SIGTERM)
	if r.code != 0 || decode[ingestRun](t, r.stdout) != (ingestRun{Records: lines}) {
		t.Errorf("%s should have read %d lines: %+v", k.ingest.cmd, lines, r)
	}
}

// ingestRun is the part of the summary of spex ingest that shows whether a run went on where the last one ended.
type ingestRun struct {
	Records, Bad, Refused, Waiting, Gaps int
	OtherMapping                         int `json:"other_mapping"`
}

// write begins a tank, and logs the next step of each tank that has one. So some totals are always under way.
func (k *tanks) write() {
	k.written = append(k.written, nil)
	for tank, steps := range k.written {
		life := tankLives[tank%len(tankLives)]
		if len(steps) == len(life) {
			continue
		}
		next := life[len(steps)]
		const line = `{"tank":"%d","action":%q,"litres":%d,"at":%q}` + "\n"
		if _, err := fmt.Fprintf(k.log, line, tank, next.action, next.litres, time.Now().Format(time.RFC3339Nano)); err != nil {
			k.s.t.Error(err)
		}
		k.written[tank] = append(steps, next)
		k.lines++
	}
}

// during lets the log grow before, during and after a disturbance, and waits until Spex has all of it.
func (k *tanks) during(disturb func()) {
	func() {
		stop := keepCalling(k.s.t, k.write)
		defer stop()
		disturb()
	}()
	waitUntil(k.s.t, fmt.Sprint("ingest to store ", k.lines, " lines"), 2*time.Minute, func() bool {
		stored := 0
		for in, err := range k.c.List(k.s.t.Context(), client.ListFilter{PageSize: client.MaxPage}) {
			if err != nil {
				return false
			}
			stored += int(in.GetSeq()) - 1 // the beginning has no line of its own
		}
		return stored >= k.lines
	})
}

// upgradeIngest replaces the ingest of the release by that of this build, on the same state directory. In between, it calls
// meanwhile, and the log grows.
func (k *tanks) upgradeIngest(meanwhile func()) {
	k.linesOfRelease = k.lines
	k.stopIngest(k.linesOfRelease)
	meanwhile()
	k.during(func() { k.startIngest(binary) })
}

// check ends ingest. Each line must be one step, and the list must have exactly the planted faults.
func (k *tanks) check() {
	t := k.s.t
	planted := map[string]uint64{}
	for tank, steps := range k.written {
		var want, got []string
		for _, step := range steps {
			want = append(want, fmt.Sprint(step.action, " ", step.litres))
			if step.fault != "" {
				planted[step.fault]++
			}
		}
		for step, err := range k.c.History(t.Context(), fmt.Sprint(tank)) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, step.GetAction()+" "+step.GetData()["litres"])
		}
		if !slices.Equal(got[1:], want) {
			t.Errorf("tank %d has %q after its beginning, want %q", tank, got[1:], want)
		}
	}
	t.Logf("%d lines of tanks, %d of them read by the release; planted: %v", k.lines, k.linesOfRelease, planted)
	wantOnlyPlanted(t, k.c, planted, 0)
	k.stopIngest(k.lines - k.linesOfRelease)
}

// wantOnlyPlanted compares the counts of the deviations, each by its rule or else its target state, and the count of what was not checked.
func wantOnlyPlanted(t *testing.T, c *client.Client, planted map[string]uint64, unchecked uint64) {
	t.Helper()
	var list *spexv1.ListDeviationsResponse
	waitUntil(t, "the sources to tell Spex that they have caught up", 2*time.Minute, func() bool {
		var err error
		list, err = c.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true, WithEnded: true})
		if err != nil {
			t.Fatal(err)
		}
		return !slices.ContainsFunc(list.GetBlindSpots(), func(b *spexv1.BlindSpot) bool { return b.GetKind() == "source_behind" })
	})
	found := map[string]uint64{}
	for _, d := range list.GetList() {
		found[cmp.Or(d.GetRule(), d.GetTransition().GetTo())] += d.GetCount()
	}
	if !maps.Equal(found, planted) {
		t.Errorf("the deviations are %v, want %v", found, planted)
	}
	var listed uint64
	for _, b := range list.GetBlindSpots() {
		listed += max(b.GetCount(), 1)
	}
	if listed != unchecked {
		t.Errorf("not checked: %v; want a count of %d", list.GetBlindSpots(), unchecked)
	}
}
