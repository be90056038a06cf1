package inproc

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/shard"
)

// TestOracleOverHTTP checks the surfaces that need sockets, and so cannot run in a bubble: JSON and metrics.
func TestOracleOverHTTP(t *testing.T) {
	long.Only(t)
	t.Parallel()
	addrs, err := drillkit.FreeAddresses(1)
	if err != nil {
		t.Fatal(err)
	}
	f, occurred := newFixture(), map[string]int{}
	c := clockedCluster(t, f, Options{Nodes: 1, Shards: 2}, func(_ int, cfg *server.Config) {
		cfg.HTTPListen, cfg.MetricsListen, cfg.Timing, cfg.JudgeBudget = "127.0.0.1:0", addrs[0], shard.Test(), Patience
	})
	defer http.DefaultClient.CloseIdleConnections()
	ledgers := runTrials(t, f, seedsOr(seedsWithALoss), 4, occurred, func(int) {})
	for _, seed := range seedsOr(4) {
		ledgers = append(ledgers, runTwins(t, f, seed, occurred)...)
	}
	for _, l := range ledgers {
		l.checkJSON("http://" + c.Server(0).HTTPAddr() + "/v1/namespaces/default")
		l.checkMetrics("http://" + addrs[0] + "/metrics")
	}
	wantEvents(t, occurred, append([]string{"wrong target", "consequence", "held", "lost"}, learnedEvents...))
}

func (l *ledger) body(resp *http.Response, err error) []byte {
	l.must(err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if l.must(err); resp.StatusCode != http.StatusOK {
		l.Fatalf("%s: %s: %s", resp.Request.URL, resp.Status, text)
	}
	return text
}

func (l *ledger) checkJSON(url string) {
	for _, e := range l.exchanges {
		if e.sent.action == initAction || e.sent.cause != "" {
			continue
		}
		request := fmt.Sprintf(`{"action": %q, "to_state": %q, "request_id": %q}`, e.sent.action, e.sent.state, e.sent.request)
		var again client.StepResponse
		l.must(protojson.Unmarshal(l.body(http.Post(url+"/instances/"+e.id+"/transitions", "application/json", strings.NewReader(request))), &again))
		l.checkResponse(e.id, &again)
		l.compareWithHistory(e.id, &again)
	}
	for id, steps := range l.histories {
		var page spexv1.GetHistoryResponse
		l.must(protojson.Unmarshal(l.body(http.Get(url+"/instances/"+id+"/history")), &page))
		l.checkInstance(page.GetInstance())
		if !proto.Equal(&spexv1.GetHistoryResponse{Steps: page.GetSteps()}, &spexv1.GetHistoryResponse{Steps: steps}) || len(page.GetLost()) != len(l.lost[id]) {
			l.failf("%s: the history differs over HTTP\n%v\n%v", id, &page, steps)
		}
	}
	var list spexv1.ListDeviationsResponse
	l.must(protojson.Unmarshal(l.body(http.Get(url+"/deviations?spec="+l.spec)), &list))
	l.checkDeviations(&list)
}

// totals counts the steps of each conformance, and those that were "held" and "lost".
func (l *ledger) totals() map[string]uint64 {
	n := map[string]uint64{}
	for id, steps := range l.histories {
		n["lost"] += uint64(len(l.lost[id]))
		for _, s := range steps {
			n[s.GetConformance()]++
		}
	}
	for _, e := range l.exchanges {
		if e.response.GetHeld() != nil && !e.response.GetDuplicate() {
			n["held"]++
		}
	}
	return n
}

func (l *ledger) checkMetrics(url string) {
	text, totals := string(l.body(http.Get(url))), l.totals()
	metric := func(name string) string {
		_, rest, _ := strings.Cut(text, name+fmt.Sprintf(`namespace="default",specification=%q} `, l.spec))
		value, _, _ := strings.Cut(rest, "\n")
		return value
	}
	// A step that a missing cause has excused later is still counted as forbidden.
	withdrawn, err := strconv.ParseUint(metric("spex_steps_withdrawn_total{"), 10, 64)
	if _, excused := l.excused(); err != nil || withdrawn > excused {
		l.failf("%s: the metric has %d withdrawn steps (%v), and the histories have %d excused ones", l.spec, withdrawn, err, excused)
	}
	totals["forbidden"], totals["ok"] = totals["forbidden"]+withdrawn, totals["ok"]+totals["unchecked"]-withdrawn
	series := map[string]string{"held": "spex_steps_held_total{", "lost": "spex_steps_lost_total{"}
	for _, c := range fromBestToWorst {
		series[c] = fmt.Sprintf("spex_steps_total{conformance=%q,", c)
	}
	delete(series, "unchecked") // the metric counts these steps as ok
	for kind, name := range series {
		if got := metric(name); got != fmt.Sprint(totals[kind]) {
			l.failf("%s: %s...} is %q, want %d", l.spec, name, got, totals[kind])
		}
	}
}

// excused returns the transitions of the steps that a missing cause has excused, and the number of these steps.
func (l *ledger) excused() (moves map[move]bool, steps uint64) {
	moves = map[move]bool{}
	for _, history := range l.histories {
		for _, s := range history {
			if slices.ContainsFunc(s.GetFindings(), isExcuse) {
				moves[l.listedAs(stepMove(s))] = true
				steps++
			}
		}
	}
	return moves, steps
}

// checkNotifications checks that the messages count each step that is not ok once, under the transition of its deviation. A
// step that a missing cause has excused after its message must have a second message, which withdraws it.
func (l *ledger) checkNotifications(events []receivedEvent) {
	listed := map[move]string{}
	for key, sum := range l.deviations(time.Time{}) {
		listed[key.move] = worseOf(listed[key.move], sum.conformance)
	}
	// The message about an unclear step may leave before a consequence makes its deviation forbidden.
	unclear := map[move]bool{}
	for _, steps := range l.histories {
		for _, s := range steps {
			if s.GetConformance() == "unclear" {
				unclear[l.listedAs(stepMove(s))] = true
			}
		}
	}
	excused, excusedSteps := l.excused()
	worstTold := map[move]string{}
	got, repeated := map[string]uint64{}, map[string]bool{}
	for _, e := range events {
		if e.Data.Spec != l.spec || repeated[e.ID] {
			continue
		}
		repeated[e.ID] = true
		kind := strings.TrimPrefix(e.Type, "com.github.spexio.spex.")
		got[kind] += e.Data.NewCount
		t := e.Data.Transition
		if t == nil || kind != "deviation" {
			continue
		}
		m := l.listedAs(move{t.From, t.Action, t.To})
		if excused[m] && listed[m] == "" {
			continue
		}
		worstTold[m] = worseOf(worstTold[m], e.Data.Conformance)
		early := e.Data.Conformance == "unclear" && unclear[m]
		if !early && e.Data.Conformance != listed[m] {
			l.failf("%s: a message differs from the histories\n%+v\n%+v", l.spec, *t, e.Data)
		}
	}
	for m, told := range worstTold {
		if told != listed[m] {
			l.failf("%s: the worst message about %+v says %s, and the histories say %s", l.spec, m, told, listed[m])
		}
	}
	n := l.totals()
	all := n["forbidden"] + n["unclear"] + got["withdrawn"]
	deviationsAgree := got["deviation"] <= all && all <= got["deviation"]+l.fixedByVersion && got["withdrawn"] <= excusedSteps
	if !deviationsAgree || got["new"] != n["new"] || got["lost"] != 0 {
		l.failf("%s: the messages count %v, and the histories %v", l.spec, got, n)
	}
}
