package inproc

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/storage/settings"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const rentals = `
name: rental
model: specification
data: {deposit: number}
transitions: [[booked, collect, out], [out, return, back], [booked, cancel, back]]
rules: [{name: secured, action: [collect, return], require: data.deposit > 0}]
`

// rentalDesk is a node that has checked one correct rental.
type rentalDesk struct {
	*client.Client
	t       *testing.T
	cluster *Cluster
}

var deposit = client.WithData(map[string]string{"deposit": "50"})

func atTheDesk(t *testing.T, name string, test func(d rentalDesk)) {
	t.Run(name, func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			c := Start(t, Options{Nodes: 1, Shards: 1})
			d := rentalDesk{c.Client(), t, c}
			d.specify(rentals)
			d.collect("good", deposit)
			step(t, d.Client, "good", "return", "", deposit)
			d.lists("")
			test(d)
		})
	})
}

func (d rentalDesk) must(_ any, err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

func (d rentalDesk) specify(text string) {
	s, err := spec.Parse("rental.yaml", []byte(text))
	d.must(s, err)
	d.must(d.ApplyWith(d.t.Context(), s.Proto(), forNew))
}

func (d rentalDesk) collect(id string, opts ...client.StepOption) {
	mustInit(d.t, d.Client, "rental", id)
	_, _ = d.Transition(d.t.Context(), id, "collect", "", opts...) // it may break the rule
}

func (d rentalDesk) list(req *spexv1.ListDeviationsRequest) *spexv1.ListDeviationsResponse {
	resp, err := d.FindDeviations(d.t.Context(), req)
	d.must(resp, err)
	return resp
}

// lists checks the kinds and states of what was not checked, and the gate. It returns the first line, or nil.
func (d rentalDesk) lists(want string) *spexv1.BlindSpot {
	d.t.Helper()
	resp := d.list(&spexv1.ListDeviationsRequest{})
	var got []string
	for _, b := range triage.AllBlindSpots(resp) {
		got = append(got, b.Kind+" "+b.State)
		if !triage.IsID(b.Id) || slices.Contains([]string{b.Remedy, b.Group, b.Title, b.Task, b.Advice}, "") {
			d.t.Errorf("a line lacks its id or some of its words: %v", b)
		}
	}
	butNotes := strings.ReplaceAll(want, "rule_never_ran open", "")
	fails := strings.Contains(butNotes, triage.Open) || strings.Contains(butNotes, triage.Back)
	if strings.Join(got, ", ") != want || fails != (resp.Summary.UncheckedGate != "") {
		d.t.Fatalf("not checked: %q with the gate %q, want %q", got, resp.Summary.UncheckedGate, want)
	}
	return append(triage.AllBlindSpots(resp), nil)[0]
}

func (d rentalDesk) mark(b *spexv1.BlindSpot, state string) (any, error) {
	return d.MarkDeviations(d.t.Context(), &spexv1.MarkDeviationsRequest{Ids: []string{b.Id}, State: state, Owner: "desk", Note: "seen"})
}

func (d rentalDesk) watermark(req *spexv1.SetWatermarkRequest) {
	req.Source, req.Specs, req.ReadUntil = "till", []string{"rental"}, timestamppb.Now()
	d.must(d.SetWatermark(d.t.Context(), req))
}

func TestAnUncheckedRuleOutlivesItsInstances(t *testing.T) {
	for name, end := range map[string]func(d rentalDesk){
		"finished": func(d rentalDesk) { step(d.t, d.Client, "a", "return", "", deposit) },
		"deleted":  func(d rentalDesk) { d.must(d.Delete(d.t.Context(), "a")) },
		"erased":   func(d rentalDesk) { d.must(d.Erase(d.t.Context(), client.EraseFilter{IDs: []string{"a"}})) },
		"changed": func(d rentalDesk) {
			d.specify(strings.Replace(rentals, "> 0", "> 1", 1))
			d.must(d.MigrateInstances(d.t.Context(), "rental"))
			d.collect("b", deposit)
		},
		"retired": func(d rentalDesk) {
			step(d.t, d.Client, "a", "return", "", deposit)
			for n := range settings.DefaultSpecVersions {
				d.specify(fmt.Sprintf("%sprune_timeout: %dh\nprunable_states: terminal\n", rentals, n+1))
			}
			d.must(d.MigrateInstances(d.t.Context(), "rental"))
			d.collect("b", deposit)
			time.Sleep(2 * time.Minute)
			if slices.ContainsFunc(d.list(&spexv1.ListDeviationsRequest{}).Rules, func(r *spexv1.RuleInfo) bool { return r.SpecVersion == 1 }) {
				d.t.Fatal("the first version is not retired")
			}
		},
		"after a split and a restart": func(d rentalDesk) {
			d.cluster.Split(d.t, 2)
			d.cluster.MustStop(0)
			d.cluster.Relaunch(0)
			d.cluster.AwaitReady(0)
			d.lists("rule_unchecked open")
			step(d.t, d.Client, "a", "return", "", deposit)
		},
	} {
		atTheDesk(t, name, func(d rentalDesk) {
			d.collect("a")
			line := d.lists("rule_unchecked open")
			var ids []string
			for in, err := range d.List(d.t.Context(), client.ListFilter{Where: line.Where}) {
				d.must(in, err)
				ids = append(ids, in.GetId())
			}
			if line.Instances != 1 || !slices.Equal(ids, []string{"a"}) {
				d.t.Errorf("%v leads to %v", line, ids)
			}
			end(d)
			if line = d.lists("rule_unchecked open"); line.Instances != 0 || line.Count != 1 {
				d.t.Errorf("afterwards it is %v", line)
			}
			d.must(d.mark(line, triage.Fixed))
			d.lists("rule_unchecked fixed")
		})
	}
	atTheDesk(t, "and comes back with the next one", func(d rentalDesk) {
		d.collect("a", deposit)
		step(d.t, d.Client, "a", "return", "")
		d.must(d.mark(d.lists("rule_unchecked open"), triage.Fixed))
		d.lists("rule_unchecked fixed")
		d.collect("b")
		d.lists("rule_unchecked back")
	})
	atTheDesk(t, "also if the rule has never decided", func(d rentalDesk) {
		d.specify(strings.Replace(rentals, "[collect, return]", "collect", 1))
		d.collect("a")
		d.lists("rule_unchecked open")
		step(d.t, d.Client, "a", "return", "")
		d.lists("rule_unchecked open")
	})
}

func TestRefusedSteps(t *testing.T) {
	refuse := func(d rentalDesk, id string) {
		_, err := d.Transition(d.t.Context(), id, "collect", "", deposit)
		wantReason(d.t, err, typesv1.Reason_REASON_INSTANCE_IDENTIFIER_NOT_FOUND)
	}
	atTheDesk(t, "live like a deviation", func(d rentalDesk) {
		refuse(d, "a")
		line := d.lists("refused open")
		if line.Example.GetInstance() != "a" {
			d.t.Errorf("the line does not lead to its instance: %v", line)
		}
		d.must(d.mark(line, triage.Fixed))
		time.Sleep(time.Second)
		refuse(d, "b")
		d.lists("refused back")
		d.collect("b", deposit)
		d.lists("refused fixed")
		d.collect("a", deposit)
		d.lists("")
		refuse(d, "c")
		d.must(d.mark(d.lists("refused back"), triage.Known))
		refuse(d, "d")
		d.lists("refused known")
	})
	atTheDesk(t, "that a client repeats leave nothing", func(d rentalDesk) {
		begun := time.Now().Add(-time.Second)
		d.must(nil, d.TransitionAsync(d.t.Context(), "a", "collect", "", deposit))
		time.Sleep(5 * time.Second)
		settled := d.list(&spexv1.ListDeviationsRequest{Settling: &spexv1.Settling{AwaitThrough: timestamppb.Now()}})
		if len(settled.BlindSpots) > 0 {
			d.t.Errorf("a gate that has waited fails for a young refusal: %v", settled.BlindSpots)
		}
		mustInit(d.t, d.cluster.Client(), "rental", "a", client.WithEventTime(begun))
		d.must(nil, d.Flush(d.t.Context()))
		d.lists("")
	})
	atTheDesk(t, "do not fill the log", func(d rentalDesk) {
		before := mustInit(d.t, d.Client, "rental", "before").GetIndex()
		for i := range 300 {
			_, _ = d.Transition(d.t.Context(), fmt.Sprint(i), strings.Repeat("x", 5000), "")
			time.Sleep(pause)
		}
		line := d.lists("refused open")
		if entries := mustInit(d.t, d.Client, "rental", "after").GetIndex() - before; line.Count != 300 || entries > 8 {
			d.t.Errorf("%d refusals in three seconds have taken %d log entries", line.Count, entries)
		}
	})
}

func TestARefusalFailsOnlyTheGateOfItsSender(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		admin, carts, loans := twoTeams(t)
		mustInit(t, loans, "loan", "secret")
		_, _ = carts.Transition(t.Context(), "secret", "ping", "right")
		_, _ = carts.Transition(t.Context(), "unknown", "ping", "right")
		_, _ = carts.Init(t.Context(), "loan", "mine")
		refused := func(cl *client.Client) (n uint64, text string) {
			resp := rentalDesk{Client: cl, t: t}.list(&spexv1.ListDeviationsRequest{})
			for _, b := range resp.BlindSpots {
				if b.Kind == triage.Refused {
					n += b.Count
				}
			}
			return n, resp.String()
		}
		if n, text := refused(carts); n != 3 || !strings.Contains(text, "service cart") {
			t.Errorf("the sender reads %s", text)
		}
		_, _ = admin.Transition(t.Context(), "anybodys", "ping", "right")
		if n, text := refused(loans); n != 1 || strings.Contains(text, "cart") || strings.Contains(text, "anybodys") {
			t.Errorf("the other team reads %s", text)
		}
	})
}

func TestLossesOfASource(t *testing.T) {
	atTheDesk(t, "a mark does not cover the next gap", func(d rentalDesk) {
		d.watermark(&spexv1.SetWatermarkRequest{Run: 1, Gaps: 1})
		d.must(d.mark(d.lists("source_lost open"), triage.Known))
		d.watermark(&spexv1.SetWatermarkRequest{Run: 1, Gaps: 1})
		d.lists("source_lost known")
		d.watermark(&spexv1.SetWatermarkRequest{Run: 2, Gaps: 1})
		d.lists("source_lost open")
	})
	atTheDesk(t, "end when their input is read again", func(d rentalDesk) {
		d.watermark(&spexv1.SetWatermarkRequest{Run: 1, Skipped: 4, Records: &spexv1.SourceRecords{Counts: []*spexv1.RecordCount{{Reason: "bad_record", Count: 4, Input: 7}}}})
		d.watermark(&spexv1.SetWatermarkRequest{Run: 2, Records: &spexv1.SourceRecords{ReadAgain: []uint64{8}}})
		if line := d.lists("source_lost open"); line.Count != 4 {
			d.t.Error(line)
		}
		d.watermark(&spexv1.SetWatermarkRequest{Run: 3, Records: &spexv1.SourceRecords{ReadAgain: []uint64{7}}})
		d.lists("")
	})
	atTheDesk(t, "a dead source fails both gates, also beside its new name", func(d rentalDesk) {
		d.watermark(&spexv1.SetWatermarkRequest{})
		time.Sleep(11 * time.Second)
		d.must(d.SetWatermark(d.t.Context(), &spexv1.SetWatermarkRequest{Source: "new-till", Specs: []string{"rental"}, ReadUntil: timestamppb.Now()}))
		_, err := d.mark(d.lists("source_behind open"), triage.Fixed)
		wantReason(d.t, err, typesv1.Reason_REASON_INVALID_ARGUMENT)
		if gate := d.list(&spexv1.ListDeviationsRequest{}).Summary.Gate; !strings.Contains(gate, `"till"`) {
			d.t.Errorf("the gate says %q", gate)
		}
		d.must(d.SetWatermark(d.t.Context(), &spexv1.SetWatermarkRequest{Source: "till"}))
		d.lists("")
	})
}

func TestANewVersionHidesNothing(t *testing.T) {
	atTheDesk(t, "a removed transition", func(d rentalDesk) {
		d.collect("past-it", deposit)
		mustInit(d.t, d.Client, "rental", "before-it")
		d.specify(strings.Replace(rentals, ", [booked, cancel, back]", "", 1))
		if line := d.lists("older_version open"); line.Count != 1 {
			d.t.Error(line)
		}
		d.must(d.MigrateInstances(d.t.Context(), "rental"))
		d.lists("")
	})
	atTheDesk(t, "a renamed rule", func(d rentalDesk) {
		d.collect("a", client.WithData(map[string]string{"deposit": "0"}))
		withoutRules, _, _ := strings.Cut(rentals, "rules:")
		for _, c := range [][2]string{{strings.Replace(rentals, "secured", "covered", 1), triage.Open}, {withoutRules, triage.Fixed}} {
			time.Sleep(time.Second)
			d.specify(c[0])
			if got := d.list(&spexv1.ListDeviationsRequest{}).List[0].State; got != c[1] {
				d.t.Errorf("the broken rule is %s after %s", got, c[0])
			}
		}
	})
}
