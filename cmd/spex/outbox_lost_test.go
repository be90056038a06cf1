package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/cmd/spex/internal/view"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// losesBills bills some plans through an outbox, whose database then loses that round.
func (d planDesk) losesBills(source string, ago time.Duration, ids ...string) {
	d.Helper()
	var steps []*spexv1.TransitionRequest
	for _, id := range ids {
		steps = append(steps, &spexv1.TransitionRequest{Id: id, Action: "bill", Reading: &typesv1.Reading{Outbox: 7, Round: 1}})
	}
	if _, err := d.c.TransitionBatch(d.Context(), steps); err != nil {
		d.Error(err)
	}
	loss := &typesv1.CommitLoss{Source: source, Outbox: 7, LastRound: 1, Time: serverEpoch.Add(-ago).UnixNano()}
	if _, err := d.c.MarkLostCommits(d.Context(), &spexv1.MarkLostCommitsRequest{Loss: loss}); err != nil {
		d.Error(err)
	}
}

func TestCommandsShowLostCommits(t *testing.T) {
	d := newPlanDesk(t, "")
	for _, id := range []string{"=early", "pruned", "recent", "banked", "healthy"} {
		d.begin(id)
	}
	d.says("outbox lost -o json", 0, `"instances": []`)
	d.losesBills("outbox.till", 48*time.Hour, "=early", "pruned")
	list, err := d.c.FindDeviations(t.Context(), &spexv1.ListDeviationsRequest{})
	if err != nil || len(view.LostLines(list)) != 1 {
		t.Fatal(list, err)
	}
	line := view.LostLines(list)[0]
	d.says("deviations --fail-on-deviation", 1, `"outbox.till" lost commits `+line.Id+" open 2 instances")
	d.says("deviations --fail-on-unchecked", 1, "2 instances with a lost commit")
	d.says("deviations --summary", 0, "!source outbox.till")
	d.says("instance list --where "+line.Where, 0, "=early", "lost commit", "!healthy")
	d.says("instance get pruned", 0, `"outbox.till" has lost "bill"`, "!too late")
	d.says("instance get pruned -o json", 0, `"lost_commits": [`, `"source": "outbox.till"`, "!too_late")
	d.says("deviations instances "+line.Id, 3, "spex outbox lost")
	d.says("deviations mark known "+line.Id+" --owner desk --note failover", 3, "mark this fixed")
	d.says("deviations mark fixed "+line.Id, 0)
	d.says("deviations --fail-on-unchecked", 0)

	d.losesBills("outbox.till", 0, "recent")
	d.says("deviations --fail-on-unchecked", 1, "with a lost commit")
	d.losesBills("outbox.bank", 0, "banked")
	d.says("outbox lost --spec plan", 0, "recent plan active outbox.till", "bill (#2)", "4 instances", "!healthy", "!more", "!inferred")
	d.says("outbox lost --since 24h", 0, "recent", "!early", "!more")
	d.says("instance delete pruned", 0)
	d.says("outbox lost --csv", 0, "instance,spec,", "'=early,plan,active,outbox.till,", ",false,2,bill,", "counted 1 more")
	d.says("outbox lost --source outbox.bank -o json", 0, "banked", `"gone": 0`, "!recent")
	d.says("outbox lost --source bank", 0, `knows no loss of a source "bank"`)
	d.says("outbox lost --spec plna", 0, "plna")
	d.says("outbox lost --since yesterday", 2, "--since")
	d.says("outbox lost --csv -o json", 2, "either")
}

func TestADrillListsTheLostCommitsOfItsTime(t *testing.T) {
	for output, want := range map[string][]string{
		"table": {"LOST COMMITS during the drill: 1 instance", "default/plan failed-over outbox.till bill (#2)"},
		"json":  {`"lost_commits": {`, `"id": "failed-over"`, `"gone": 0`},
	} {
		t.Run(output, func(t *testing.T) {
			d := newPlanDesk(t, "")
			d.begin("long-ago")
			d.begin("failed-over")
			d.losesBills("outbox.till", time.Hour, "long-ago")
			agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
				if req.URL.Path == "/v1/mend" {
					d.losesBills("outbox.till", 0, "failed-over")
				}
				_ = json.NewEncoder(w).Encode(map[string]any{"faults": []string{"kill"}, "limit_ns": time.Hour, "sees": true, "process": "1"})
			}))
			defer agent.Close()
			d.write("token", strings.Repeat("t", 40))
			const drill = "drill --no-load --token-file token --faults=kill --count=1 --hold=1ms --settle=1ms --agent till="
			d.says(drill+agent.URL+" -o "+output, 1, append(want, "!long-ago")...)
		})
	}
}

func TestTheListSaysWhichLossesAreInferred(t *testing.T) {
	entry := func(id string, inferred bool) view.LostInstanceJSON {
		lost := &typesv1.LostCommit{Inferred: inferred, Steps: []*typesv1.UndoneStep{{Action: "bill"}, {}}}
		return view.LostInstanceJSON{ID: id, LostCommitJSON: view.LostCommitToJSON(lost)}
	}
	list := view.LostListJSON{Instances: []view.LostInstanceJSON{entry("a", true), entry("b", false), entry("b", true)}}
	got := list.Instances[0].ShowSteps() + "; " + list.Summary()
	if !strings.HasPrefix(got, "inferred: bill or unknown steps; 2 instances with a lost commit. For 1, that is only inferred") {
		t.Error(got)
	}
}
