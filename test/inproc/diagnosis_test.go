package inproc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/backup"
	"github.com/spexio/spex/internal/testkit/long"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const tracedSpec = "name: sale\nmodel: specification\ntransitions: [[unpaid, pay, paid], [paid, ship, shipped], [shipped, track, shipped], [shipped, close, closed]]\n"

// unpaidShipment is the id of the deviation unpaid --[ship]-> shipped.
const unpaidShipment = "2ba45ef173"

// tracedShop takes the steps of sales, and reads what Spex says about those that were shipped unpaid.
type tracedShop struct {
	testing.TB
	cl *client.Client
}

func (s tracedShop) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s tracedShop) apply(more string) {
	s.must(s.cl.ApplyYAML(s.Context(), "sale.yaml", []byte(tracedSpec+more)))
}

func (s tracedShop) ship(id, release string, paid bool, opts ...client.StepOption) {
	sender := client.WithSender(&client.Sender{Service: "shop", Release: release})
	mustInit(s, s.cl, "sale", id)
	if paid {
		step(s, s.cl, id, "pay", "paid", sender)
	}
	step(s, s.cl, id, "ship", "shipped", append(opts, sender)...)
	time.Sleep(10 * time.Millisecond)
}

func (s tracedShop) diagnose() *spexv1.DiagnoseResponse {
	resp, err := s.cl.Diagnose(s.Context(), &spexv1.DiagnoseRequest{Id: unpaidShipment})
	s.must(resp, err)
	return resp
}

// affected reads all pages, and calls between after the first.
func (s tracedShop) affected(between func()) (ids []string) {
	req := &spexv1.ListAffectedRequest{Id: unpaidShipment, PageSize: 7}
	for {
		page, err := s.cl.ListAffected(s.Context(), req)
		s.must(page, err)
		for _, a := range page.Instances {
			ids = append(ids, a.Id)
		}
		if req.PageToken == "" {
			between()
		}
		req.PageToken = page.NextPageToken
		if req.PageToken == "" {
			return ids
		}
	}
}

func (s tracedShop) mark(req *spexv1.MarkDeviationsRequest) {
	req.Ids = []string{unpaidShipment}
	s.must(s.cl.MarkDeviations(s.Context(), req))
	time.Sleep(time.Second)
}

func (s tracedShop) wantState(want string) *spexv1.Triage {
	s.Helper()
	list, err := s.cl.FindDeviations(s.Context(), &spexv1.ListDeviationsRequest{Ids: []string{unpaidShipment}})
	s.must(list, err)
	if d := list.List[0]; d.State != want {
		s.Fatalf("it is %s, want %s: %v", d.State, want, d.Triage)
	}
	return list.List[0].Triage
}

func TestTheInstancesOfADeviationAreComplete(t *testing.T) {
	long.InGate(t)
	inBubble(t, func(t *testing.T) {
		ctx := t.Context()
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2})
		s := tracedShop{t, c.Client()}
		const limits = "history_limit: 3\nprune_timeout: 20s\nprunable_states: [closed]\n"
		s.apply(limits)
		var want []string
		for i := range 20 {
			s.ship(fmt.Sprint("good-", i), "1", true)
			s.ship(fmt.Sprint("=bad-", i), "2", false)
			want = slices.Insert(want, 0, fmt.Sprint("=bad-", i))
		}
		step(t, s.cl, "good-0", "pay", "paid") // another deviation
		for range 4 {                          // the history drops the offending step
			step(t, s.cl, "=bad-5", "track", "shipped")
		}
		if got := s.affected(func() { c.Split(t, 3) }); !slices.Equal(got, want) {
			t.Errorf("across a split: %v", got)
		}
		s.apply(limits + "transition_timeout: 1h\n")
		s.must(s.cl.MigrateInstances(ctx, "sale"))
		step(t, s.cl, "=bad-0", "close", "closed")
		s.must(s.cl.Delete(ctx, "=bad-1"))
		s.must(s.cl.Erase(ctx, client.EraseFilter{IDs: []string{"=bad-2"}}))
		time.Sleep(25 * time.Second)
		before := s.diagnose()
		if before.Affected.Text != "17 affected instances. No longer listed: 1 pruned instance, 1 deleted instance, 1 erased instance." || before.FirstRelease.GetRelease() != "2" {
			t.Errorf("got %v", before)
		}

		dir := backup.Dir(t.TempDir())
		m, err := backup.CreateWith(ctx, s.cl, dir, backup.CreateOptions{Progress: silent})
		s.must(m, err)
		s.cl = Start(t, Options{Nodes: 1, Replicas: 1, Shards: 2}).Client()
		s.must(backup.Restore(ctx, s.cl, dir, m.Name, backup.RestoreOptions{Progress: silent}))
		if got := s.affected(func() {}); !slices.Equal(got, want[:17]) || !proto.Equal(s.diagnose(), before) {
			t.Errorf("after a restore: %v, %v", got, s.diagnose())
		}
		page, err := s.cl.ListAffected(ctx, &spexv1.ListAffectedRequest{Id: unpaidShipment, Csv: true})
		if strings.Count(page.GetCsv(), "\n'=bad-") != 17 || !strings.Contains(page.GetCsv(), ",ship,shop,2,") {
			t.Errorf("the export is %q, %v", page.GetCsv(), err)
		}
		_, err = s.cl.ListAffected(ctx, &spexv1.ListAffectedRequest{Id: unpaidShipment, PageToken: "x"})
		wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		_, err = s.cl.ListAffected(ctx, &spexv1.ListAffectedRequest{Id: unpaidShipment, PageSize: 1001})
		wantReason(t, err, typesv1.Reason_REASON_LIMIT_EXCEEDED)
	})
}

func TestFixedInARelease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var hook receiver
		s := tracedShop{t, Start(t, Options{Nodes: 1, Replicas: 1, Shards: 3, Configure: hook.configure}).Client()}
		s.apply("")
		time.Sleep(5 * time.Second) // the sender begins with what happens from now on
		for i := range 30 {
			s.ship(fmt.Sprint("good-", i), "z", true)
		}
		for i := range 6 {
			s.ship(fmt.Sprint("bad-", i), "y", false, client.WithEventTime(time.Now())) // the message waits until the first has settled
		}
		time.Sleep(20 * time.Second)
		want := []string{"100 % have release = y, against 17 % of all.", "First seen in release y of shop."}
		if got := hook.received(); len(got) != 1 || got[0].Data.Diagnosis != strings.Join(want, "\n") {
			t.Fatalf("the first message: %+v", got)
		}
		s.mark(&spexv1.MarkDeviationsRequest{Assign: true, Owner: "payments"})
		s.wantState("open")
		s.mark(&spexv1.MarkDeviationsRequest{State: "fixed", Release: "w"})
		s.ship("still", "y", false)
		s.wantState("fixed")
		// The release w may have been skipped. It arrives before this finding has settled.
		s.ship("between", "x", false, client.WithEventTime(time.Now()))
		if got := s.wantState("back"); !got.ReleaseUnseen || got.BackInRelease != "x" || got.Owner != "payments" {
			t.Errorf("before the release: %v", got)
		}
		s.ship("mended", "w", true)
		s.ship("old", "z", false)

		// A finding of the fix that a late step withdraws leaves no trace.
		fix := client.WithSender(&client.Sender{Service: "shop", Release: "w"})
		mustInit(t, s.cl, "sale", "late", client.WithEventTime(time.Now().Add(-6*time.Second)))
		step(t, s.cl, "late", "ship", "shipped", fix, client.WithEventTime(time.Now()))
		s.ship("older", "y", false)
		s.wantState("back")
		time.Sleep(2 * time.Second)
		step(t, s.cl, "late", "pay", "paid", fix, client.WithEventTime(time.Now().Add(-5*time.Second)))
		time.Sleep(30 * time.Second)
		if s.wantState("fixed").ReleaseUnseen || len(hook.received()) != 1 {
			t.Errorf("after steps of earlier releases: %+v", hook.received())
		}

		mustInit(t, s.cl, "sale", "again", client.WithEventTime(time.Now()))
		step(t, s.cl, "again", "ship", "shipped", client.WithSender(&client.Sender{Service: "shop", Release: "a"}), client.WithEventTime(time.Now()))
		time.Sleep(30 * time.Second)
		if got := hook.received(); len(got) != 2 || !got[1].Data.Back {
			t.Errorf("after a later release: %+v", got)
		}
		marked := s.wantState("back").Time
		s.mark(&spexv1.MarkDeviationsRequest{Assign: true, Owner: "shipping"})
		if got := s.wantState("back"); got.Owner != "shipping" || got.BackInRelease != "a" || !proto.Equal(got.Time, marked) {
			t.Errorf("after an assignment: %v", got)
		}
		s.mark(&spexv1.MarkDeviationsRequest{State: "fixed", Release: "b"})
		s.wantState("fixed")
		s.ship("nameless", "", false)
		s.wantState("back")
	})
}

func TestAStepKeepsWhereItCameFrom(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const trace = "0123456789abcdef0123456789abcdef"
		ctx := t.Context()
		c := Start(t, Options{Nodes: 1, Replicas: 1, Shards: 1})
		s := tracedShop{t, c.Client()}
		s.apply("")
		for _, bad := range []string{"javascript://x/{trace_id}", "https://{trace_id}/{trace_id}", "https://t.example/", "https://t.example/{trace_id}" + strings.Repeat("x", 2048)} {
			_, err := s.cl.ChangeSettings(ctx, client.SettingsChange{TraceURL: &bad})
			wantReason(t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		}
		s.must(s.cl.ChangeSettings(ctx, client.SettingsChange{TraceURL: new("https://t.example/{trace_id}")}))

		headers := metadata.AppendToOutgoingContext(ctx, "spex-release", "%C3%A4", "traceparent", "00-"+trace+"-0123456789abcdef-01")
		s.must(spexv1.NewInstanceServiceClient(dialNode(t, c, 0)).InitInstance(headers, &spexv1.InitInstanceRequest{Spec: "sale", Id: "a"}))
		held := &spexv1.TransitionRequest{Id: "a", Action: "ship", After: []string{"payment"}, Sender: &client.Sender{Release: strings.Repeat("h", 200)}}
		s.must(s.cl.TransitionBatch(ctx, []*spexv1.TransitionRequest{held}))

		// Release 1 leaves a step in its directory, and release 2 sends it.
		opts := client.Options{Sender: &client.Sender{Release: "1"}, TraceID: func(context.Context) string { return "a/b c" }, Async: client.Async{Dir: t.TempDir()}}
		first := c.ClientWith(opts, 0)
		c.MustStop(0)
		s.must(nil, first.TransitionAsync(ctx, "a", "pay", "paid", client.WithRequestID("payment")))
		s.must(nil, first.Close())
		c.Relaunch(0)
		c.AwaitReady(0)
		opts.Sender = &client.Sender{Release: "2"}
		second := c.ClientWith(opts, 0)
		s.must(nil, second.Flush(ctx))
		if !step(t, second, "a", "pay", "paid", client.WithRequestID("payment")).Duplicate {
			t.Error("a retry from another release is a new step")
		}
		var got []string
		for _, st := range history(t, second, "a") {
			got = append(got, st.Sender.GetRelease(), st.TraceUrl)
		}
		if want := []string{"ä", "https://t.example/" + trace, "1", "https://t.example/a%2Fb%20c", strings.Repeat("h", 128), ""}; !slices.Equal(got, want) {
			t.Errorf("got %q", got)
		}
	})
}
