package inproc

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// TestTheAccountsBalance sends good, damaged, refused, repeated and late records by every way in, and disturbs the cluster between
// them. The test knows what should become of each record from how it has made the record, and reads no response for that.
func TestTheAccountsBalance(t *testing.T) {
	for seed := range seed.Range(long.Pick(1, 12)) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				b := &bookkeeper{t: t, random: rand.New(rand.NewPCG(seed, 52)), want: map[string]balance{}, dir: t.TempDir()}
				b.start()
				b.migrate()
				disturbances := []func(){b.restart, b.kill, b.migrate, b.split, b.restore, b.gap}
				for _, i := range b.random.Perm(len(disturbances)) {
					for range 25 {
						b.report()
					}
					b.ingest()
					b.compare()
					disturbances[i]()
					b.compare()
				}
			})
		})
	}
}

type balance struct{ judged, ignored, unchecked int }

// bookkeeper sends records, and keeps its own accounts of them by reporter.
type bookkeeper struct {
	t       *testing.T
	random  *rand.Rand
	cluster *Cluster
	client  *client.Client
	dir     string
	want    map[string]balance
	// names counts the names that were made up. early has the refused steps whose instances may still begin.
	names int
	early []*spexv1.TransitionRequest
	gaps  uint64
}

func (b *bookkeeper) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bookkeeper) expect(reporter string, more balance) {
	old := b.want[reporter]
	b.want[reporter] = balance{old.judged + more.judged, old.ignored + more.ignored, old.unchecked + more.unchecked}
}

func (b *bookkeeper) name() string {
	b.names++
	return fmt.Sprint("n", b.names)
}

func (b *bookkeeper) start() {
	b.cluster = Start(b.t, Options{Nodes: 1, Shards: 2, Configure: func(_ int, cfg *server.Config) {
		cfg.HTTPListen, cfg.Hooks.ListenHTTP = "127.0.0.1:0", cfg.Hooks.Listen
	}})
	b.client = b.cluster.Client()
}

func (b *bookkeeper) restart() {
	b.cluster.MustStop(0)
	b.relaunch()
}

func (b *bookkeeper) kill() {
	b.cluster.Kill(0)
	b.relaunch()
}

func (b *bookkeeper) relaunch() {
	b.cluster.Relaunch(0)
	b.cluster.AwaitReady(0)
	b.client = b.cluster.Client()
}

func (b *bookkeeper) split() { b.cluster.Split(b.t, 4) }

func (b *bookkeeper) migrate() {
	def := refundable()
	def.Stays[0].Actions = append(def.Stays[0].Actions, b.name())
	apply(b.t, b.client, def)
	_, err := b.client.MigrateInstances(b.t.Context(), "sale")
	b.must(err)
}

func (b *bookkeeper) restore() {
	dir, m := takeBackup(b.t, b.client)
	b.cluster.MustStop(0)
	b.start()
	_, err := backup.Restore(b.t.Context(), b.client, dir, m.Name, backup.RestoreOptions{Progress: silent})
	b.must(err)
	b.early = nil // a backup has their count, and not the steps
}

// gap has a source of an earlier release lose records, tell of it twice, and end.
func (b *bookkeeper) gap() {
	lost := &spexv1.SetWatermarkRequest{Source: "old", Specs: []string{"sale"}, Run: 1, Gaps: 2, Skipped: 3}
	for _, req := range []*spexv1.SetWatermarkRequest{lost, lost, {Source: "old"}} {
		_, err := b.client.SetWatermark(b.t.Context(), req)
		b.must(err)
	}
	b.gaps += 2
	b.expect("source old", balance{unchecked: 3})
}

func (b *bookkeeper) post(path, body string) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) {
		return b.cluster.net.dial(ctx, address)
	}
	web := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	resp, err := web.Post("http://"+b.cluster.Server(0).HTTPAddr()+path, "application/json", strings.NewReader(body))
	b.must(err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	b.must(err)
}

// send sends steps in their order, by any way. Refusals are expected, so it looks at no result.
func (b *bookkeeper) send(steps ...*spexv1.TransitionRequest) {
	ctx, raw := b.t.Context(), spexv1.NewInstanceServiceClient(dialNode(b.t, b.cluster, 0))
	oneLine := protojson.MarshalOptions{}.Format
	switch b.random.IntN(8) {
	case 0:
		_, err := b.client.TransitionBatch(ctx, steps)
		b.must(err)
		return
	case 1:
		b.post("/v1/transitions:batch", oneLine(&spexv1.TransitionBatchRequest{Transitions: steps}))
		return
	}
	for _, step := range steps {
		switch b.random.IntN(5) {
		case 0:
			_, _ = raw.Transition(ctx, step)
		case 1:
			b.post("/v1/namespaces/default/instances/"+step.Id+"/transitions", oneLine(step))
		case 2:
			b.post("/v1/transitions:stream", oneLine(step)+"\n")
		case 3:
			stream, err := raw.TransitionStream(ctx)
			b.must(err)
			b.must(stream.Send(step))
			_, err = stream.Recv()
			b.must(err)
			b.must(stream.CloseSend())
		case 4:
			stream, err := b.client.Stream(ctx)
			b.must(err)
			_, err = stream.Send(ctx, step)
			b.must(err)
			_, err = stream.Recv(ctx)
			b.must(err)
			b.must(stream.Close())
		}
	}
}

// report has a service tell of one instance.
func (b *bookkeeper) report() {
	id, expect := b.name(), func(more balance) { b.expect("services", more) }
	ago := func(minutes time.Duration) time.Time { return time.Now().Add(-minutes * time.Minute) }
	take := func(action string, minutes time.Duration) *spexv1.TransitionRequest {
		return &spexv1.TransitionRequest{Id: id, Action: action, RequestId: b.name(), EventTime: timestamppb.New(ago(minutes))}
	}
	begin := func(id string) {
		mustInit(b.t, b.client, "sale", id, client.WithEventTime(ago(600)))
		expect(balance{judged: 1})
	}
	pay, refund := take("pay", 2), take("refund", 1)
	switch b.random.IntN(11) {
	case 0: // in order, late, and forbidden
		begin(id)
		b.send(refund, pay, take("pay", 0))
		expect(balance{judged: 3})
	case 1: // repeated
		begin(id)
		_, _ = b.client.Init(b.t.Context(), "sale", id)
		b.send(pay, pay, &spexv1.TransitionRequest{Id: id, ToState: "paid"})
		expect(balance{judged: 1, ignored: 3})
	case 2: // before their beginning, and one of them twice
		b.send(pay, refund, pay)
		b.early = append(b.early, pay)
		expect(balance{unchecked: 2, ignored: 1})
	case 3:
		if len(b.early) > 0 {
			begin(b.early[0].Id)
			b.send(b.early[0])
			b.early = b.early[1:]
			expect(balance{judged: 1, ignored: 1, unchecked: -1})
		}
	case 4: // malformed
		pay.Action = strings.Repeat("x", 5000)
		b.send(pay, refund)
		expect(balance{unchecked: 2})
	case 5: // not even a request
		b.post("/v1/transitions:batch", `{"transitions": [{"id": "a", "action": "pay", "event_time": "noon"}, {"id": "`+id+`", "action": "pay"}]}`)
		b.post("/v1/transitions:stream", "{\"id\": \n")
		b.post("/v1/namespaces/default/instances", `{"spec": "sale", "name": "a"}`)
		expect(balance{unchecked: 4})
	case 6: // skipped on purpose, and for want of a state
		pay.SkipUnknown, refund.Adopt, refund.Spec = true, true, "sale"
		b.send(pay, refund)
		expect(balance{ignored: 1, unchecked: 1})
	case 7: // held until its cause comes
		begin(id)
		refund.After = []string{pay.RequestId}
		b.send(refund, pay)
		expect(balance{judged: 2})
	case 8: // held, and perhaps lost later
		pay.After = []string{client.Begin}
		b.send(pay)
		expect(balance{unchecked: 1})
	case 9: // a beginning of nothing, and a malformed one
		_, _ = b.client.Init(b.t.Context(), "sail", id)
		_, _ = b.client.Init(b.t.Context(), "sale", "")
		expect(balance{unchecked: 2})
	case 10: // with the request id of another step
		begin(id)
		refund.RequestId = pay.RequestId
		b.send(pay, refund)
		expect(balance{judged: 1, unchecked: 1})
	}
}

// ingest reads a new file to its end, perhaps twice.
func (b *bookkeeper) ingest() {
	var text strings.Builder
	var first balance
	line := func(id, kind, state string, minute int) {
		fmt.Fprintf(&text, `{"id": %q, "test": %s, "state": %q, "at": "1999-12-31T10:%02d:00Z"}`+"\n", id, kind, state, minute)
	}
	for range 12 {
		id := b.name()
		line(id, "false", "open", 0)
		first.judged++
		switch b.random.IntN(6) {
		case 0:
			line(id, "false", "paid", 30)
			first.judged++
		case 1:
			line(id, "false", "open", 30)
			first.ignored++
		case 2:
			line(id, "true", "paid", 30)
			first.ignored++
		case 3:
			fmt.Fprintf(&text, "{\"id\": %q, broken\n", id)
			first.unchecked++
		case 4:
			line("", "false", "paid", 30)
			first.unchecked++
		}
	}
	file := filepath.Join(b.dir, b.name())
	b.must(os.WriteFile(file, []byte(text.String()), 0o600))
	run := func() {
		m, err := mapping.Parse("sales.yaml", fmt.Appendf(nil, "name: sales\nsource: {jsonl: {file: %q}}\nsteps: [{spec: sale, when: '!e.test', id: e.id, state: e.state, time: e.at}]", file))
		b.must(err)
		p, err := ingest.New(ingest.Options{
			Mapping: m, Getenv: os.Getenv, Log: slog.New(slog.DiscardHandler), Cluster: b.client, Namespace: "default", SetWatermark: b.client.SetWatermark,
		})
		b.must(err)
		b.must(p.Run(b.t.Context()))
	}
	run()
	b.expect("source sales", first)
	if b.random.IntN(2) == 0 {
		run()
		b.expect("source sales", balance{ignored: first.judged + first.ignored, unchecked: first.unchecked})
	}
}

// compare checks the accounts, and that the list has all that they call unchecked.
func (b *bookkeeper) compare() {
	b.t.Helper()
	list, err := b.client.FindDeviations(b.t.Context(), &spexv1.ListDeviationsRequest{OnlyList: true})
	b.must(err)
	got := &bookkeeper{want: map[string]balance{}}
	var unchecked, listed, gaps uint64
	for _, a := range list.GetAccounts() {
		if a.Received != a.Judged+a.Ignored+a.Unchecked || a.UncheckedReasons[triage.Unaccounted] > 0 {
			b.t.Errorf("an account does not balance: %v", a)
		}
		got.expect(a.Reporter, balance{int(a.Judged), int(a.Ignored), int(a.Unchecked)})
		unchecked += a.Unchecked
	}
	if !maps.Equal(got.want, b.want) {
		b.t.Fatalf("the accounts have %+v, want %+v\n%v", got.want, b.want, list.GetAccounts())
	}
	for _, spot := range list.GetBlindSpots() {
		if spot.Reason == "gap" && spot.Source == "old" {
			gaps += spot.Count
		} else if spot.Reason != "gap" && spot.Kind != triage.OlderVersion && spot.Kind != triage.Restored { // these count instances
			listed += spot.Count
		}
	}
	if listed != unchecked || gaps != b.gaps {
		b.t.Fatalf("the list has %d of %d unchecked records, and %d of %d gaps: %v", listed, unchecked, gaps, b.gaps, list.GetBlindSpots())
	}
}
