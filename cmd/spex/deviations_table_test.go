package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/watch"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/ledger"
	"github.com/spexio/spex/internal/webhook"
	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/test/inproc"
)

// parcelSpec lets an instance deviate in every way.
const parcelSpec = `name: parcel
model: specification
transitions:
  - [new, weigh, new]
  - [new, book, booked]
  - [new, park, parked]
  - [new, sort, left]
  - [new, sort, right]
  - [booked, send, sent]
  - [parked, send, sent]
data: {kilos: number}
timeouts: {parked: 100ms}
cause_timeout: 100ms
rules:
  - {name: light, action: weigh, require: data.kilos <= 30}
  - {name: soon, action: book, expect: [send], within: 100ms}
`

// wrong is a kind of deviation.
type wrong struct {
	kind string
	// reports count for it.
	reports []typesv1.ReportKind
	// step makes an instance in the state new deviate.
	step func(t *testing.T, m client.Manager, id string)
	// event is that step in a log, or "" if no log can have it.
	event string
}

func takes(action, to string, opts ...client.StepOption) func(*testing.T, client.Manager, string) {
	return func(t *testing.T, m client.Manager, id string) {
		t.Helper()
		if _, err := m.Transition(t.Context(), id, action, to, opts...); err != nil && !errors.As(err, new(*client.DeviationError)) {
			t.Fatal(err)
		}
	}
}

var wrongs = []wrong{
	{triage.Step, []typesv1.ReportKind{ledger.Step, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION, typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION}, takes("send", "sent"), "send,sent,"},
	{triage.RuleBroken, []typesv1.ReportKind{ledger.Broken}, takes("weigh", "new", client.WithData(map[string]string{"kilos": "31"})), "weigh,new,31"},
	{triage.RuleOverdue, []typesv1.ReportKind{ledger.Overdue}, takes("book", "booked"), "book,booked,"},
	{triage.Timeout, []typesv1.ReportKind{ledger.Timeout}, takes("park", "parked"), "park,parked,"},
}

// TestEveryKindOfReportHasItsRow makes whoever adds a kind of report decide how users learn of it.
func TestEveryKindOfReportHasItsRow(t *testing.T) {
	harmless := map[typesv1.ReportKind]string{
		typesv1.ReportKind_REPORT_KIND_UNSPECIFIED: "none", ledger.Unchecked: "a blind spot", typesv1.ReportKind_REPORT_KIND_WITHDRAWN: "it takes a finding back",
		typesv1.ReportKind_REPORT_KIND_INITIALISED: "nothing is wrong", typesv1.ReportKind_REPORT_KIND_DELETED: "likewise",
		typesv1.ReportKind_REPORT_KIND_PRUNED: "likewise", typesv1.ReportKind_REPORT_KIND_MODEL_MODE: "likewise",
		ledger.Lost:     "its step counts as not checked",
		ledger.Possible: "a line of its own among the blind spots; see TestCommandsShowPossibleDeviations",
	}
	for number := range typesv1.ReportKind_name {
		kind := typesv1.ReportKind(number)
		_, counted := ledger.KeyOf(&statev1.ReportRecord{Kind: kind})
		hasRow := slices.ContainsFunc(wrongs, func(w wrong) bool { return slices.Contains(w.reports, kind) })
		if harmless[kind] == "" && !(hasRow && counted && slices.Contains(digest.Reports, kind)) {
			t.Errorf("%v needs a row in wrongs, an entry in the ledger and a notification, or a reason to be harmless", kind)
		}
	}
	for _, kind := range triage.Kinds() { // unlisted are steps too; see TestWhatFailsABuild
		isOld := kind == triage.Lost // only earlier releases have stored it; see package golden
		if kind != triage.Unlisted && !isOld && !slices.ContainsFunc(wrongs, func(w wrong) bool { return w.kind == kind }) {
			t.Errorf("the kind %s needs a row in wrongs", kind)
		}
	}
}

// depot is a cluster with parcels, and with a receiver of notifications.
type depot struct {
	*inproc.Cluster
	t     *testing.T
	dir   string
	nodes []int
	sh    *shell
	cl    *client.Client
	hook  *httptest.Server

	mu   sync.Mutex // guards told
	told []webhook.Message
}

func openDepot(t *testing.T, nodes int) *depot {
	d := &depot{t: t, dir: t.TempDir()}
	d.hook = httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct{ Data webhook.Message }
		if err := json.NewDecoder(r.Body).Decode(&event); err == nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.told = append(d.told, event.Data)
		}
	}))
	t.Cleanup(d.hook.Close)
	d.found(nodes, 2)
	d.apply(parcelSpec)
	return d
}

// found starts a new cluster.
func (d *depot) found(nodes, shards int) {
	d.Cluster = inproc.Start(d.t, inproc.Options{Nodes: nodes, Replicas: nodes, Shards: shards, Loopback: true, Configure: func(_ int, cfg *server.Config) {
		cfg.HTTPListen, cfg.MetricsListen = "127.0.0.1:0", "127.0.0.1:0"
		cfg.Notify = webhook.Config{URL: d.hook.URL, Format: webhook.CloudEvents, Every: time.Hour}
	}})
	d.use([]int{0, 1, 2}[:nodes]...)
}

func (d *depot) use(nodes ...int) {
	d.nodes, d.sh, d.cl = nodes, newShell(d.Server(nodes[0])), d.Client(nodes...)
}

func (d *depot) file(name, text string) string {
	path := filepath.Join(d.dir, name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		d.t.Fatal(err)
	}
	return path
}

func (d *depot) spex(args ...string) string { return d.sh.mustRun(d.t, cli.ExitOK, args...) }
func (d *depot) apply(text string)          { d.spex("spec", "apply", d.file("parcel.yaml", text)) }

// fails runs a command that must answer no, and returns what it has printed.
func (d *depot) fails(args ...string) string { return d.sh.mustRun(d.t, cli.ExitNo, args...) }

func (d *depot) get(url string) string {
	resp, err := d.hook.Client().Get(url)
	if err != nil {
		d.t.Fatal(err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return string(body)
}

// begin begins an instance for each kind.
func begin(t *testing.T, m client.Manager, round string) {
	for _, w := range wrongs {
		if _, err := m.Init(t.Context(), "parcel", w.kind+round); err != nil {
			t.Fatal(err)
		}
	}
}

// deviate lets the instances of a round deviate, and returns the deviations once each has happened so often.
func deviate(t *testing.T, m client.Manager, round string, count uint64) map[string]*spexv1.DeviationInfo {
	for _, w := range wrongs {
		w.step(t, m, w.kind+round)
	}
	for _, w := range wrongs {
		inproc.Eventually(t, "the deviation of the kind "+w.kind, func() bool { return rowsOf(t, m)[w.kind].GetCount() >= count })
	}
	return rowsOf(t, m)
}

// rowsOf returns the deviations by their kinds.
func rowsOf(t *testing.T, m client.Manager) map[string]*spexv1.DeviationInfo {
	resp, err := m.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]*spexv1.DeviationInfo{}
	for _, row := range resp.GetList() {
		if rows[row.GetKind()] != nil {
			t.Fatalf("two deviations of one kind: %v", resp.GetList())
		}
		rows[row.GetKind()] = row
	}
	return rows
}

func wantAll(t *testing.T, when string, rows map[string]*spexv1.DeviationInfo, state string, count uint64) (ids []string) {
	t.Helper()
	for _, w := range wrongs {
		row := rows[w.kind]
		var course int64
		for _, n := range row.GetCourse() {
			course += n
		}
		if row.GetState() != state || row.GetCount() != count || course != int64(count) || row.GetFirstTime() == nil || row.GetLastTime() == nil || row.GetLastInstance() == "" || row.GetExplanation() == "" {
			t.Fatalf("%s, %s is not %s %d times: %v", when, w.kind, state, count, row)
		}
		ids = append(ids, row.GetId())
	}
	return ids
}

// surfaces show the deviations of a cluster. Each returns a text that must name the deviation, and its state if the surface has one.
var surfaces = map[string]func(d *depot, row *spexv1.DeviationInfo) (text, want string){
	"deviations": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.fails("deviations", "--kind", row.GetKind(), "--fail-on-deviation"), row.GetId() + "  " + row.GetState()
	},
	"deviations ID": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.spex("deviations", row.GetId()), "\n" + row.GetLastInstance() + " "
	},
	"JSON": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.spex("deviations", "--state", row.GetState(), "-o", "json"), `"id": "` + row.GetId()
	},
	"HTTP, which the web UI reads": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.get("http://" + d.Server(d.nodes[0]).HTTPAddr() + "/v1/namespaces/default/deviations?only_list=true&states=" + row.GetState()), row.GetId()
	},
	"metrics": func(d *depot, row *spexv1.DeviationInfo) (text, want string) {
		want = fmt.Sprintf(`spex_deviations_by_state{kind=%q,namespace="default",specification="parcel",state=%q} 1`, row.GetKind(), row.GetState())
		inproc.Eventually(d.t, want, func() bool { // metrics count only the findings that have settled
			text = d.get("http://" + d.Server(d.Leader(d.nodes[0], 0)).MetricsAddr() + "/metrics")
			return strings.Contains(text, want)
		})
		return text, want
	},
	"ingest": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		d.sh.stdin = `{"id": "ingested"}`
		mapping := d.file("mapping.yaml", "name: depot\nsource: {jsonl: {file: \"-\"}}\nsteps:\n  - {spec: parcel, id: e.id, state: '\"new\"', begins: \"true\"}\n")
		d.spex("ingest", mapping, "--fail-on-deviation=false") // after that, the record is not new, and earlier deviations count
		return d.fails("ingest", mapping), row.GetId() + "  " + row.GetState()
	},
	"replay": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		log := d.file("log.csv", "case,action,state,kilos\nreplayed,weigh,new,1\n")
		return d.spex("replay", log, "--spec", "parcel", "--fail-on-deviation=false"), row.GetId() + "  " + row.GetState()
	},
	"instance list": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.spex("instance", "list", "--where", row.GetWhere()), row.GetLastInstance()
	},
	"instance get": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		return d.spex("instance", "get", row.GetLastInstance(), "-o", "json"), `"deviating": true`
	},
	"watch, as a drill reads it": func(d *depot, row *spexv1.DeviationInfo) (string, string) {
		describe := watch.NewDeviationReader()
		for r, err := range d.cl.Watch(d.t.Context(), client.WatchOptions{Oldest: true, Kinds: digest.Reports}) {
			if err != nil {
				d.t.Fatal(err)
			}
			if found, ok := describe(r); ok && found.Instance == row.GetLastInstance() {
				return found.ID, row.GetId()
			}
		}
		return "", row.GetId()
	},
	"notifications": func(d *depot, row *spexv1.DeviationInfo) (title, want string) {
		inproc.Eventually(d.t, "a message about "+row.GetTitle(), func() bool {
			d.mu.Lock()
			defer d.mu.Unlock()
			i := slices.IndexFunc(d.told, func(m webhook.Message) bool { return m.Deviation == row.GetId() && m.Instance == row.GetLastInstance() })
			if i >= 0 {
				title = d.told[i].Title
			}
			return i >= 0
		})
		return title, map[string]string{triage.Back: "Back after it was fixed: parcel", triage.Open: "parcel"}[row.GetState()]
	},
}

func (d *depot) showsEverywhere(rows map[string]*spexv1.DeviationInfo) {
	for name, show := range surfaces {
		for _, row := range rows {
			if text, want := show(d, row); !strings.Contains(text, want) {
				d.t.Errorf("%s lacks %q, for %s:\n%s", name, want, row.GetTitle(), text)
			}
		}
	}
}

// events happen in the life of a cluster.
var events = map[string]func(d *depot){
	"nothing": func(*depot) {},
	"failover": func(d *depot) {
		leader := d.Leader(0, 0)
		d.Kill(leader)
		d.use((leader+1)%3, (leader+2)%3)
		inproc.Eventually(d.t, "new leaders", func() bool { return d.sh.run(d.t, "deviations") == cli.ExitOK })
	},
	"restart": func(d *depot) {
		d.MustStop(0)
		d.Relaunch(0)
		d.AwaitReady(0)
	},
	"split": func(d *depot) { d.Split(d.t, 5) },
	"backup and restore": func(d *depot) {
		d.spex("backup", "create", filepath.Join(d.dir, "backups"))
		d.MustStop(0)
		d.found(1, 3)
		d.spex("restore", filepath.Join(d.dir, "backups"), "--nothing-lost")
	},
	"migration": func(d *depot) {
		d.apply(parcelSpec + "description: the second version\n")
		d.spex("spec", "migrate", "parcel")
	},
	"pruning": func(d *depot) {
		d.spex("spec", "apply", "--migrate=false", d.file("parcel.yaml", parcelSpec+"prune_timeout: 1ms\nprunable_states: all\n"))
		d.spex("spec", "migrate", "parcel", "--where", `id.endsWith("-1")`, "--yes")
		inproc.Eventually(d.t, "the instances to be pruned", func() bool { return !strings.Contains(d.spex("instance", "list"), "step-1") })
		d.apply(parcelSpec)
	},
	"the version is retired": func(d *depot) {
		d.spex("cluster", "settings", "--set", "spec_versions=1")
		d.spex("instance", "erase", "--where", "true", "--yes") // a tombstone would keep the version
		d.apply(parcelSpec + "description: the second version\n")
		inproc.Eventually(d.t, "the version to be retired", func() bool { return d.sh.run(d.t, "spec", "get", "parcel", "--spec-version", "1") != cli.ExitOK })
		begin(d.t, d.cl, "-3")
		inproc.Eventually(d.t, "the shards to drop the version", func() bool {
			return strings.Contains(rowsOf(d.t, d.cl)[triage.Step].GetExplanation(), "retired")
		})
	},
	"erasure": func(d *depot) {
		d.spex("instance", "erase", "--where", `id.endsWith("-1")`, "--yes")
		if text := d.spex("deviations", "-o", "json"); strings.Contains(text, "-1\"") || strings.Contains(text, "31 <= 30") {
			d.t.Errorf("an identifier or a value is left:\n%s", text)
		}
	},
}

// TestEveryDeviationOnEverySurfaceThroughEveryEvent: each kind happens and is marked as fixed. It stays so through an event, and
// comes back after it.
func TestEveryDeviationOnEverySurfaceThroughEveryEvent(t *testing.T) {
	long.InGate(t)
	for name, happen := range events {
		t.Run(name, func(t *testing.T) {
			nodes := 1
			switch name {
			case "nothing":
			case "failover":
				long.Only(t)
				nodes = 3
			case "split":
				long.Only(t)
			default:
				long.OnlyOnce(t)
			}
			d := openDepot(t, nodes)
			begin(t, d.cl, "-1")
			begin(t, d.cl, "-2")
			rows := deviate(t, d.cl, "-1", 1)
			ids := wantAll(t, "at first", rows, triage.Open, 1)
			if name == "nothing" {
				d.showsEverywhere(rows)
			}
			d.spex(append([]string{"deviations", "mark", "fixed"}, ids...)...)

			happen(d)
			wantAll(t, "after the event", rowsOf(t, d.cl), triage.Fixed, 1)
			d.spex("deviations", "--fail-on-deviation", "--fail-on-unchecked=false") // a cause is missing

			round := "-2"
			if name == "the version is retired" {
				round = "-3"
			}
			rows = deviate(t, d.cl, round, 2)
			wantAll(t, "in the end", rows, triage.Back, 2)
			d.showsEverywhere(rows)
		})
	}
	t.Run("the specification is deleted and applied again", func(t *testing.T) {
		long.OnlyOnce(t)
		d := openDepot(t, 1)
		begin(t, d.cl, "-1")
		begin(t, d.cl, "-2")
		ids := wantAll(t, "at first", deviate(t, d.cl, "-1", 1), triage.Open, 1)
		d.spex(append([]string{"deviations", "mark", "known", "--owner", "o", "--note", "n"}, ids...)...)
		d.spex("spec", "delete", "parcel", "--yes")
		d.apply(parcelSpec)
		if rows := rowsOf(t, d.cl); len(rows) > 0 {
			t.Errorf("the deletion has left %v", rows)
		}
		rows := deviate(t, d.cl, "-2", 2)
		wantAll(t, "in the end", rows, triage.Open, 2)
		d.showsEverywhere(rows)
	})
}

// TestEveryDeviationWithoutACluster: the manager in process, on which spextest runs, and spex log check find the same deviations.
func TestEveryDeviationWithoutACluster(t *testing.T) {
	dir := t.TempDir()
	open := func() client.Manager {
		m, err := local.Open(t.Context(), local.Options{Dir: filepath.Join(dir, "local")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = m.Close() })
		return m
	}
	m := open()
	if _, err := m.ApplyYAML(t.Context(), "parcel.yaml", []byte(parcelSpec)); err != nil {
		t.Fatal(err)
	}
	begin(t, m, "-1")
	begin(t, m, "-2")
	ids := wantAll(t, "at first", deviate(t, m, "-1", 1), triage.Open, 1)
	if _, err := m.MarkDeviations(t.Context(), &spexv1.MarkDeviationsRequest{Ids: ids, State: triage.Fixed}); err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	m = open()
	wantAll(t, "after a restart", rowsOf(t, m), triage.Fixed, 1)
	wantAll(t, "in the end", deviate(t, m, "-2", 2), triage.Back, 2)

	files := depot{t: t, dir: dir, sh: newShell(nil)}
	for i, w := range wrongs {
		if w.event != "" {
			log := files.file("log.csv", "case,action,state,kilos,timestamp\na,"+w.event+",2026-01-01T00:00:00Z\nb,weigh,new,1,2026-01-02T00:00:00Z\n")
			if text := files.fails("log", "check", log, files.file("parcel.yaml", parcelSpec), "--complete", "--until", "2026-01-03", "-o", "json"); !strings.Contains(text, ids[i]) {
				t.Errorf("spex log check lacks the id %s of %s:\n%s", ids[i], w.kind, text)
			}
		}
	}
}

func TestANewRuleThatOlderInstancesLackIsABlindSpot(t *testing.T) {
	const plain = "name: parcel\nmodel: specification\ndata: {kilos: number}\ntransitions: [[new, weigh, new], [new, send, sent]]\n"
	d := &depot{t: t, dir: t.TempDir(), sh: newShell(startServer(t))}
	d.apply(plain)
	for _, line := range []string{"init parcel running", "init parcel finished", "transition finished send"} {
		d.spex(fields("instance " + line)...)
	}
	d.spex("spec", "apply", "--migrate=false", d.file("parcel.yaml", plain+"rules: [{name: light, action: weigh, require: data.kilos <= 30}]\n"))
	d.spex("instance", "init", "parcel", "newer")
	d.spex("instance", "transition", "newer", "weigh", "--data", "kilos=1")
	if text := d.fails("deviations", "--fail-on-unchecked"); !strings.Contains(text, "1 instance without the newest rules") {
		t.Error(text)
	}
	d.spex("spec", "migrate", "parcel")
	d.spex("deviations", "--fail-on-unchecked")
}
