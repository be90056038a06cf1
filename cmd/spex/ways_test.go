package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/test/inproc"
)

var (
	waysSeed  = flag.Int("ways.seed", int(seed.First()), "the first seed of TestEveryWayInFindsTheSame")
	waysSeeds = flag.Int("ways.seeds", 0, "how many seeds TestEveryWayInFindsTheSame tries; 0 means a few")
)

// waysIn bring the records of a trip to Spex, and compare what it finds with the oracle.
var waysIn = []struct {
	name     string
	take     func(*trip)
	onlyLong bool
}{
	{"log check", func(p *trip) { p.logCheck("--complete").compare(p.T, p.workflows, lastHour, leeway{}) }, false},
	{"log check --adopt", (*trip).adopt, true},
	{"replay", (*trip).replay, false},
	{"HTTP", (*trip).post, false},
	{"what a file leaves open", (*trip).openFile, false},
	{"backfill", func(p *trip) { p.backfill(true) }, true},
	{"backfill without begins", func(p *trip) { p.backfill(false) }, false},
	{"backfill in two runs", func(p *trip) { p.repeat(true) }, true},
	{"late records", func(p *trip) { p.repeat(false) }, true},
	{"mended mapping", (*trip).mend, true},
	{"live", func(p *trip) { p.live(true) }, true},
	{"live without begins", func(p *trip) { p.live(false) }, true},
	{"restore", (*trip).restore, true},
}

// TestEveryWayInFindsTheSame: the same records have the same forbidden steps, broken rules, missed deadlines and timeouts, however they
// reach Spex. Each seed has a random specification for each shape of a log.
func TestEveryWayInFindsTheSame(t *testing.T) {
	cluster := startLoneNode(t)
	for i := range cmp.Or(*waysSeeds, long.Pick(1, 3)) {
		seed := *waysSeed + i
		workflows := drawWorkflows(seed, 25)
		var all sync.WaitGroup
		// On a busy machine, all long ways at once leave each too little of a processor for inproc.Patience.
		places := make(chan struct{}, long.Pick(len(waysIn), 3))
		for _, way := range waysIn {
			if way.onlyLong && long.Pick(true, false) {
				continue
			}
			places <- struct{}{}
			all.Go(func() {
				defer func() { <-places }()
				t.Run(fmt.Sprint("seed ", seed, "/", way.name), func(t *testing.T) {
					p := &trip{T: t, dice: dice{rand.New(rand.NewPCG(uint64(seed), 1))}, workflows: workflows, outages: long.Pick(1, 2), dir: t.TempDir()}
					p.namespace = strings.ToLower(strings.ReplaceAll(fmt.Sprint(way.name, " ", seed), " ", "-"))
					p.use(cluster)
					way.take(p)
				})
			})
		}
		all.Wait()
	}
}

func startLoneNode(t *testing.T) *inproc.Cluster {
	return inproc.Start(t, inproc.Options{Nodes: 1, Replicas: 1, Shards: 2, Loopback: true, Configure: func(_ int, cfg *server.Config) {
		cfg.HTTPListen, cfg.Timing.Refused = "127.0.0.1:0", 5*time.Millisecond // a lone node need not wait for another leader
		// On a busy machine, too, a step is stored at the first attempt, and its answer has the verdict.
		cfg.RouteBudget, cfg.JudgeBudget = inproc.Patience, inproc.Patience
		cfg.Hooks = newServerClock(time.Now()).drive(cfg.Hooks)
	}})
}

// trip takes workflows to Spex by one way, in a namespace of its own.
type trip struct {
	*testing.T
	dice
	workflows      []workflow
	outages        int
	dir, namespace string
	server         *server.Server
	client         *client.Client
}

func (p *trip) path(name string) string { return filepath.Join(p.dir, name) }

func (p *trip) write(name, text string) string {
	session{T: p.T}.write(p.path(name), text)
	return p.path(name)
}

// try runs a command by the real clock, and returns an error if it ends with another status.
func (p *trip) try(ctx context.Context, args []string, want int) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	env := map[string]string{"SPEX_ADDR": p.server.Addr(), "SPEX_NAMESPACE": p.namespace}
	app := &cli.App{Stdin: strings.NewReader(""), Stdout: &stdout, Stderr: &stderr, Env: func(key string) string { return env[key] }, Now: time.Now}
	if status := run(ctx, app, args); status != want {
		return nil, fmt.Errorf("spex %s: exit %d\n%s%s", strings.Join(args, " "), status, &stdout, &stderr)
	}
	return stdout.Bytes(), nil
}

func (p *trip) must(err error) {
	p.Helper()
	if err != nil {
		p.Fatal(err)
	}
}

func (p *trip) spex(args ...string) []byte {
	p.Helper()
	out, err := p.try(p.Context(), args, cli.ExitOK)
	p.must(err)
	return out
}

// noGate is for the commands whose steps a test examines one by one.
const noGate = "--fail-on-deviation=false"

// finds runs a command that must find a deviation.
func (p *trip) finds(args ...string) {
	p.Helper()
	_, err := p.try(p.Context(), args, cli.ExitNo)
	p.must(err)
}

func (p *trip) apply() {
	for _, w := range p.workflows {
		p.spex("spec", "apply", p.write("spec.yaml", w.yaml()))
	}
}

func (p *trip) use(cluster *inproc.Cluster) {
	p.server, p.client = cluster.Server(0), cluster.ClientWith(client.Options{Namespace: p.namespace})
}

// expect compares the cluster with the oracle.
func (p *trip) expect(end int, may leeway) (skipped int) {
	p.Helper()
	o := readOutcome(p.T, p.client)
	skipped = o.compare(p.T, p.workflows, end, may)
	if listed := readCounts(p.T, p.client); !maps.Equal(listed, o.counts) {
		p.Errorf("hour %d: the list of deviations counts\n%v\nthe histories have\n%v", end, listed, o.counts)
	}
	return skipped
}

func (p *trip) logCheck(flags ...string) outcome {
	o := outcome{cases: map[string]verdict{}}
	for _, w := range p.workflows {
		args := []string{"log", "check", p.write("log.jsonl", jsonLines(0, lastHour, w)), p.write("spec.yaml", w.yaml()), "--out", p.path("found.csv")}
		args = slices.Concat(args, w.flags(), flags)
		_, err := p.try(p.Context(), args, cli.ExitNo)
		rows := session{T: p.T}.rows(p.path("found.csv"))
		if slices.ContainsFunc(rows, func(row map[string]string) bool { return row["finding"] != "rule_unchecked" }) {
			p.must(err)
		} else {
			p.spex(args...)
		}
		for _, row := range rows {
			at, err := time.Parse(time.RFC3339, row["time"])
			p.must(err)
			v, f := o.cases[row["case"]], finding{row["finding"], row["rule"], hourOfTime(at)}
			if f.kind == "forbidden" && row["action"] == "__missed__" {
				f.kind = "missed"
			}
			switch f.kind {
			case "rule_unchecked":
				v.unchecked = append(v.unchecked, f.rule)
			case "possible":
				v.possible = append(v.possible, f.rule)
			default:
				v.findings = append(v.findings, f)
			}
			o.cases[row["case"]] = v
		}
	}
	return o
}

// adopt has log check, replay and ingest read a log that does not tell where cases begin. The oracle leaves room there, so they must
// also agree with each other.
func (p *trip) adopt() {
	p.workflows = slices.Clone(p.workflows)
	for i, w := range p.workflows {
		p.workflows[i] = w.untold()
	}
	p.workflows = slices.DeleteFunc(p.workflows, func(w workflow) bool { return len(w.cases) == 0 })
	checked := p.logCheck("--adopt")
	p.apply()
	for _, w := range p.workflows {
		p.spex(append([]string{"replay", p.write("log.jsonl", jsonLines(0, lastHour, w)), noGate, "--spec", w.name, "--adopt", "--prefix", "replayed-"}, w.flags()...)...)
	}
	p.backfill(false)
	stored := readOutcome(p.T, p.client)
	for _, w := range p.workflows {
		for _, records := range w.cases {
			id := records[0].id
			ingested, replayed := stored.cases[id], stored.cases["replayed-"+id]
			looped := w.judge(records, lastHour, "")[0].looped
			if !ingested.findsLike(checked.cases[id], looped) || !ingested.findsLike(replayed, looped) || ingested.adopted != replayed.adopted {
				one := workflow{w.naiveSpec, w.shape, [][]record{records}}
				p.Fatalf("%s%singest    %+v\nlog check %+v\nreplay    %+v", w.yaml(), jsonLines(0, lastHour, one), ingested, checked.cases[id], replayed)
			}
		}
	}
}

func (p *trip) replay() {
	p.apply()
	for _, w := range p.workflows {
		p.spex(append([]string{"replay", p.write("log.jsonl", jsonLines(0, lastHour, w)), noGate, "--spec", w.name, "--complete"}, w.flags()...)...)
	}
	p.expect(lastHour, leeway{})
}

// post is a program that reports its steps with their times, and says nothing else about time.
func (p *trip) post() {
	p.use(startLoneNode(p.T)) // its gate moves the clock, which the other ways must not notice
	p.apply()
	send := func(path string, body any) {
		text, err := json.Marshal(body)
		p.must(err)
		resp, err := http.Post("http://"+p.server.HTTPAddr()+path, "application/json", bytes.NewReader(text))
		p.must(err)
		defer resp.Body.Close()
		text, err = io.ReadAll(resp.Body)
		p.must(err)
		if resp.StatusCode != http.StatusOK || bytes.Contains(text, []byte(`"REASON_`)) {
			p.Fatalf("%s: %s", path, text)
		}
	}
	for _, w := range p.workflows {
		var steps []map[string]any
		for _, records := range w.cases {
			first := records[0]
			if !w.beganEarlier(first) {
				send("/v1/namespaces/"+p.namespace+"/instances", map[string]any{"spec": w.name, "id": first.id, "event_time": timeOfHour(first.hour)})
			}
			for _, r := range records {
				if r.action != creation {
					steps = append(steps, map[string]any{
						"namespace": p.namespace, "spec": w.name, "id": r.id, "adopt": true, "process": "program#1",
						"from_state": r.old, "action": r.action, "to_state": r.state, "event_time": timeOfHour(r.hour), "data": r.data(),
					})
				}
			}
		}
		send("/v1/transitions:batch", map[string]any{"transitions": steps})
	}
	p.finds("deviations", "--fail-on-deviation") // a gate waits for the deadlines that have passed
	p.expect(lastHour, leeway{withdraw: true})
}
