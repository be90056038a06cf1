package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	ingestcmd "github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// A crate is sealed with the number of its parts, so an element that is lost or counts twice breaks the rule.
const crateSpec = `name: crate
model: specification
data: {n: number}
transitions: [[open, put, open], [open, seal, sealed]]
rules: [{name: complete, action: seal, require: count.put == data.n && sum.put.n == data.n}]
`

// crates writes a mapping with further keys for its source and its steps, and a log.
func (s session) crates(source, keys string, lines ...string) {
	s.write("m.yaml", fmt.Sprintf(`name: crates
source: {jsonl: {file: crates.log, state_dir: %s-state%s}}
steps:
  - {spec: crate, when: '!has(e.total)', each: e.parts, id: e.id, begins: true, action: '"put"', data: {n: item.n}%s}
  - {spec: crate, when: has(e.total), id: e.id, action: '"seal"', data: {n: e.total}, after: e.cause%s}
`, s.sh.env["SPEX_NAMESPACE"], source, keys, strings.ReplaceAll(keys, "item.", "e.")))
	s.write("crates.log", strings.Join(lines, "\n")+"\n")
}

func putLine(id string, parts int) string {
	return fmt.Sprintf(`{"id":%q,"v":1,"at":"2020-01-01T00:00:00Z","parts":[{"n":1}%s]}`, id, strings.Repeat(`,{"n":1}`, parts-1))
}

func sealLine(id string, total int) string {
	return fmt.Sprintf(`{"id":%q,"v":9,"at":"2020-01-01T00:01:00Z","total":%d}`, id, total)
}

func TestEachElementCountsOnce(t *testing.T) {
	long.InGate(t)
	five := putLine("a", 5)
	killed := func(source, keys string, lines ...string) func(session) {
		return func(s session) {
			s.crates(source, keys, lines...)
			s.killWithinList()
			s.crates(source, keys, append(lines, sealLine("a", 5))...)
			s.says("ingest m.yaml", 0, "(4 taken,")
			s.says("ingest m.yaml", 0, "!taken")
		}
	}
	refused := func(keys string) func(session) {
		return func(s session) {
			const most = mapping.MaxElements
			s.crates("", keys, putLine("a", 1), putLine("a", most+50), sealLine("a", most+51), putLine("b", most), sealLine("b", most),
				putLine("c", most+1), putLine("c", 1), sealLine("c", most+2), putLine("d", 1), `{"id":"d"}`, sealLine("d", 7))
			s.says("ingest m.yaml", 1, "records 11 (3 bad)", "steps 257", "NOT CHECKED", "a list may have 250 elements", "No deviations")
			s.says("deviations --fail-on-deviation", 1)
			s.says("ingest m.yaml --read-again", 1, "No deviations")
		}
	}
	sh := presentSession(t).sh
	for name, test := range map[string]func(session){
		"kill":            killed("", "", five),
		"kill event id":   killed("", ", event_id: e.v, time: e.at", five, five),
		"kill position":   killed("", ", position: e.v, time: e.at", five, five),
		"kill duplicates": killed(", skip_duplicates: true", "", five, five),
		"kill and a copy": func(s session) {
			s.crates("", ", event_id: e.v", five)
			s.killWithinList()
			s.crates("", ", event_id: e.v", putLine("b", 1), five, sealLine("a", 5))
			s.says("ingest m.yaml", 0, "4 taken, 1 began, 2 already read")
		},
		"growing list": func(s session) {
			s.crates("", ", event_id: item.v", `{"id":"a","parts":[{"v":1,"n":1}]}`, `{"id":"a","parts":[{"v":1,"n":1},{"v":2,"n":1}]}`, sealLine("a", 2))
			s.says("ingest m.yaml", 0, "1 already read")
		},
		"after a list": func(s session) {
			s.crates("", ", event_id: e.v", `{"id":"a","v":2,"cause":1,"total":5}`, five)
			s.says("ingest m.yaml", 0)
			s.says("instance get a", 0, "state sealed")
		},
		"fault": func(s session) {
			s.crates("", "", five, sealLine("a", 4))
			s.says("ingest m.yaml", 1, `rule "complete" is broken`)
		},
		"refused": refused(""), "refused with times": refused(", time: e.at"),
	} {
		t.Run(name, func(t *testing.T) {
			sh.env["SPEX_NAMESPACE"] = strings.ReplaceAll(name, " ", "-")
			s := session{t, sh}
			s.write("crate.yaml", crateSpec)
			s.says("spec apply crate.yaml", 0)
			test(s)
		})
	}
}

// killWithinList ingests in a process that is killed when two elements of the crate a are stored.
func (s session) killWithinList() {
	program, err := os.Executable()
	if err != nil {
		s.Fatal(err)
	}
	cmd := exec.CommandContext(s.Context(), program)
	cmd.Env = append(os.Environ(), dyingIngest+"="+s.sh.env["SPEX_ADDR"], "SPEX_NAMESPACE="+s.sh.env["SPEX_NAMESPACE"])
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState == nil || cmd.ProcessState.Exited() {
		s.Fatalf("the process was not killed: %v\n%s", err, out)
	}
	s.says("instance get a -o json", 0, `"seq": 3`, `!"seq": 4`)
}

// dyingIngest is the variable that makes the test program the process of killWithinList. It has the address of the server.
const dyingIngest = "SPEX_TEST_DYING_INGEST"

func init() {
	if addr := os.Getenv(dyingIngest); addr != "" {
		panic(ingestUntilKilled(context.Background(), addr))
	}
}

func ingestUntilKilled(ctx context.Context, addr string) error {
	c, err := client.Dial(ctx, client.Options{Addresses: []string{addr}, Namespace: os.Getenv("SPEX_NAMESPACE")})
	if err != nil {
		return err
	}
	m, err := ingestcmd.ReadMapping(nil, "m.yaml")
	if err != nil {
		return err
	}
	p, err := ingest.New(ingest.Options{Mapping: m, Getenv: os.Getenv, Log: slog.Default(), Cluster: dyingClient{c}, Memos: c, SetWatermark: c.SetWatermark})
	if err != nil {
		return err
	}
	return p.Run(ctx)
}

// dyingClient ends its first batch after two steps, as a full batch would end, and then kills its process.
type dyingClient struct{ *client.Client }

func (c dyingClient) TransitionBatch(ctx context.Context, steps []*spexv1.TransitionRequest) ([]*spexv1.TransitionResult, error) {
	if _, err := c.Client.TransitionBatch(ctx, steps[:2]); err != nil {
		return nil, err
	}
	self, err := os.FindProcess(os.Getpid())
	if err != nil {
		return nil, err
	}
	return nil, self.Kill()
}
