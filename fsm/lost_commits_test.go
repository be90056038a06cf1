package fsm

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/feature"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// relayed is a rental whose steps come from outboxes, each row in a round of its own.
type relayed struct {
	*rental
	// tables has the rows that each database has committed, and not lost.
	tables map[string][]*statev1.Step
}

func newRelayed(t *testing.T, file string) *relayed {
	return &relayed{newRental(t, file, feature.Newest), map[string][]*statev1.Step{}}
}

// play applies lines such as "B pay", where B is an outbox. Two seconds pass with each. Other lines are those of a rental.
//
//	B loses n=2 kept=1   B loses its last two rounds, and one of their rows is back
//	B unread pay         B may have lost such rows in the last ten seconds, or any rows
//	B pay ahead=3s       by the clock of B; with others=behind or passed, and mode=adopt
func (r *relayed) play(script string) {
	for line := range strings.SplitSeq(script, ";") {
		words := strings.Fields(line)
		if len(words[0]) > 1 {
			r.rental.play(line)
			continue
		}
		r.lines = append(r.lines, strings.TrimSpace(line))
		r.now = r.now.Add(2 * time.Second)
		a, outbox := args{Scenario: &scenario{T: r.T}, At: line, Words: words}, words[0]
		switch words[1] {
		case "loses":
			r.lose(outbox, int(a.Number("n")), int(a.Number("kept")))
		case "unread":
			r.mark(outbox, &typesv1.CommitLoss{Unread: &typesv1.UnreadRows{From: r.now.Add(-10 * time.Second).UnixNano(), Until: r.now.UnixNano(), Actions: strings.Split(strings.Join(words[2:], " "), " ")}})
		default:
			row := r.row(a)
			r.tables[outbox] = append(r.tables[outbox], row)
			r.apply(&statev1.Command{Kind: &statev1.Command_Step{Step: row}})
		}
	}
}

func (r *relayed) row(a args) *statev1.Step {
	outbox := uint32(a.Words[0][0])
	others := typesv1.OtherSources(typesv1.OtherSources_value["OTHER_SOURCES_"+strings.ToUpper(a.Value("others"))])
	o := &statev1.Observation{Reading: &typesv1.Reading{Mapping: 1, Outbox: outbox, Database: outbox, Round: uint64(r.now.UnixMilli()), OtherSources: others}}
	c := &statev1.Step{
		Key: rentalKey.Proto(), Action: a.Words[1], RequestId: cmp.Or(a.Value("id"), fmt.Sprint("row-", len(r.lines))), Observation: o, After: strings.Fields(a.Value("after")),
		EventTime: r.now.Add(a.Duration(cmp.Or(a.Value("ahead"), "0s"))).UnixNano(),
	}
	for _, field := range []string{"n", "km"} {
		if a.Value(field) != "" {
			c.Data = string(rules.DataOf(map[string]string{field: a.Value(field)}))
		}
	}
	o.Reading.OthersStored = int64(a.Number("stored"))
	if a.Value("v") != "" {
		c.Version, o.Reading.Database = new(a.Number("v")), 0
	}
	if c.Action == "begin" {
		c.Action, o.Mode, o.Spec, o.SpecVersion = "", statev1.Observation_MODE_BEGINS, "rental", 1
		o.Meta = string(rules.DataOf(map[string]string{"most": cmp.Or(a.Value("most"), "1")}))
	} else if c.Action == "snapshot" {
		c.Action, c.ToState, o.Mode, o.Spec, o.SpecVersion = "", a.Words[2], statev1.Observation_MODE_SNAPSHOT, "rental", 1
	} else if a.Value("mode") == "adopt" {
		o.Mode, o.Spec, o.SpecVersion = statev1.Observation_MODE_ADOPT, "rental", 1
	}
	return c
}

func (r *relayed) lose(outbox string, rounds, kept int) {
	rows := r.tables[outbox]
	first := len(rows) - rounds
	r.tables[outbox] = rows[:first+kept]
	r.mark(outbox, &typesv1.CommitLoss{KeptRound: deliveryOf(rows[first], 0).Round - 1, LastRound: uint64(r.now.UnixMilli())}, rows[first:first+kept]...)
}

// mark does what a leader does, twice: a relay may be killed before it notes that.
func (r *relayed) mark(outbox string, loss *typesv1.CommitLoss, kept ...*statev1.Step) {
	loss.Source, loss.Outbox, loss.Time = outbox, uint32(outbox[0]), r.now.UnixNano()
	search := r.shard.SearchLoss("default", nil, loss)
	for range 2 {
		for _, row := range kept {
			if cmd := search.Keep("a", row.RequestId); cmd != nil {
				r.apply(cmd)
			}
		}
		page, _ := search.Page("")
		for _, cmd := range append(search.Held(), page...) {
			r.apply(cmd)
		}
	}
}

// listed returns the lost commits, such as "B:pay,lend", or "B?pay" if they are inferred.
func (r *relayed) listed() string {
	var list []string
	v, _ := r.shard.Instance(rentalKey)
	for _, c := range v.LostCommits() {
		var actions []string
		for _, st := range c.Steps {
			actions = append(actions, strings.ReplaceAll(st.Action, spec.Initialisation, "begin"))
		}
		list = append(list, c.Source+map[bool]string{false: ":", true: "?"}[c.Inferred]+strings.Join(slices.Compact(actions), ","))
	}
	return strings.Join(list, " ")
}

func TestLostCommits(t *testing.T) {
	const (
		booked = "A begin; A book; "
		paid   = booked + "B pay; "
		lent   = paid + "C lend; "
	)
	notes := func(outbox string, n int) string { return strings.Repeat(outbox+" note; ", n) }
	for _, tt := range []struct{ name, script, verdicts, listed string }{
		{"never taken again", lent + "B loses n=1; wait", "", "B:pay"},
		{"taken again", paid + "B loses n=1; B pay; C lend; wait", "pay?", "B:pay"},
		{"taken again after a restore of Spex", paid + "move; B loses n=1; move; B pay", "pay?", "B:pay"},
		{"taken again twice", paid + "B loses n=1; B pay; B pay", "pay pay?", "B:pay"},
		{"taken again much later", lent + "B loses n=1; " + notes("A", 400) + "B pay", "pay?", "B:pay"},
		{"a double payment much later", paid + "B loses n=1; B pay; " + notes("A", 400) + "B pay", "pay pay?", "B:pay"},
		{"another way", paid + "B loses n=1; B cancel", "cancel?", "B:pay"},
		{"no way back after the retake", paid + "B loses n=1; B pay; B cancel", "cancel pay?", "B:pay"},
		{"no step is skipped", paid + "B loses n=1; C return", "return", "B:pay"},
		{"the row is back", paid + "B loses n=1 kept=1; B pay", "pay", ""},
		{"one of two rows is back", paid + "B note; B loses n=2 kept=1; B pay", "pay", "B:note"},
		{"another outbox", paid + "A note; A loses n=1; B pay", "pay", "A:note"},
		{"a fault among the lost steps stands", paid + "B pay; B loses n=2", "pay", "B:pay"},
		{"others go on", lent + "B loses n=1; B pay; C return; wait", "pay? handed?", "B:pay"},
		{"the deadline of a lost step", paid + "B loses n=1; wait", "handed?", "B:pay"},
		{"that deadline has passed", paid + "wait; B loses n=1", "handed?", "B:pay"},
		{"the deadline of the retake", paid + "B loses n=1; B pay; wait", "handed pay?", "B:pay"},
		{"an earlier deadline", paid + "A note; A loses n=1; wait", "handed", "A:note"},
		{"a count", booked + "A insure; A loses n=1; A insure", "once?", "A:insure"},
		{"a count that is too high anyway", booked + "A insure; A loses n=1; A insure; A insure", "once once?", "A:insure"},
		{"a sum", booked + "A refund n=8; A loses n=1; A refund n=8", "capped?", "A:refund"},
		{"another sum", booked + "A refund n=8; A note; A loses n=1; A refund n=8", "capped", "A:note"},
		{"a previous value", lent + "C drive km=1; C drive km=2; C loses n=1; C drive km=2; C drive km=3", "meter?", "C:drive"},
		{"the value after that", lent + "C drive km=1; C drive km=2; C loses n=1; C drive km=2; C drive km=2", "meter meter?", "C:drive"},
		{"versions come again", "A begin v=1; A book v=2; A pay v=3; A lend v=4; A loses n=2; A cancel v=3", "cancel?", "A:pay,lend"},
		{"the id comes again", booked + "A loses n=2; A begin most=9; A book; A tip n=5", "book? modest?", "A:begin,book"},
		{"metadata stand", booked + "A loses n=1; A tip n=5", "modest", "A:book"},
		{"more steps than a log tells apart", paid + notes("B", 200) + "B loses n=201; B pay", "pay?", "B:,note"},
		{"a busy instance", paid + notes("B", 200) + "B loses n=2; B pay", "pay", "B:note"},
		{"the step has left the history", paid + notes("A", 400) + "B loses n=1; B pay", "pay?", "B:"},
		{"request ids come again", "A begin; A book id=b; A cancel id=c; A loses n=2; A book id=b; A book id=b; A pay", "book?", "A:book,cancel"},
		{"and are lost again", booked + "B pay id=p; B loses n=1; B pay id=p; B loses n=1", "pay?", "B:pay B:pay"},
		{"a snapshot", "A snapshot paid; A loses n=1; A snapshot booked; A pay", "pay?", "A:begin"},
		{"a step that is still held", booked + "B pay after=row-9; B loses n=1", "", "B:pay"},
		{"a held step", booked + "B pay after=row-5; B loses n=1; A note; B pay", "pay?", "B:pay"},
		{"a held step that is back", booked + "B pay after=row-5; B loses n=1 kept=1; A note; B pay", "pay", ""},
		{"unread", booked + "C lend; B unread pay", "lend?", "B?pay"},
		{"unread and taken again", booked + "C lend; B pay; C return; B unread pay; wait", "lend? pay? handed?", "B?pay"},
		{"unread rows of any kind", booked + "C lend; B pay; C return; B unread; wait", "lend? pay? handed?", "B?cancel,drive,insure,note,pay,refund,tip"},
		{"unread, but of no use", booked + "C lend; B unread refund", "lend", ""},
		{"unread, but too long ago", booked + "C lend; " + notes("A", 6) + "B unread pay", "lend", ""},
		{"unread, but the own step has survived", booked + "B lend; B unread pay lend", "lend", ""},
		{"unread explains no double payment", paid + "C pay; B unread pay", "pay", ""},
		{"an unread beginning", "B pay after=__initialisation__; A unread __initialisation__ book; A begin; A book; C lend", "pay? book?", "A?book"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRelayed(t, "booking")
			r.play(tt.script)
			if got := strings.ReplaceAll(r.verdicts(), "?lost_commit", "?"); got != tt.verdicts || r.listed() != tt.listed {
				t.Errorf("got %q and %q, want %q and %q", got, r.listed(), tt.verdicts, tt.listed)
			}
		})
	}
}

func TestLostCommitsWithoutReplays(t *testing.T) {
	for script, want := range map[string]string{
		"A begin; A pay; A loses n=1; A pay":                                    "(lacks) (excused)",
		"A begin; A pay; A loses n=1; A pay; A pay":                             "pay (lacks) (excused)",
		"A begin; A pay; B pay; judge; A loses n=1":                             "(lacks) (excused)",
		"A begin; B close; judge; A unread pay":                                 "(lacks) (excused)",
		"B pay after=__initialisation__; A unread __initialisation__ pay; wait": "",
		"B pay after=__initialisation__; A unread pay; wait":                    "",
	} {
		r := newRelayed(t, "sealed")
		r.play(script)
		if got := r.outcome(); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
}

// A service takes only steps that its database allows, and that database goes back again and again. So no step is forbidden and no rule
// broken, until the service pays more often than all lost payments explain.
func TestAServiceThatFollowsItsDatabase(t *testing.T) {
	type row struct {
		state       string
		km, insured int
	}
	next := map[string][2]string{"new": {"book", "booked"}, "booked": {"pay", "paid"}, "paid": {"lend", "lent"}, "lent": {"return", "returned"}, "returned": {"book", "booked"}}
	for seed := range long.Pick[uint64](40, 120) {
		random, r := rand.New(rand.NewPCG(seed, 1)), newRelayed(t, "booking")
		commits, losses := []row{{state: "new"}}, 0
		r.play("A begin")
		for range 5 + seed {
			now, step := commits[len(commits)-1], "note"
			switch choice := random.IntN(8); {
			case choice == 0 && len(commits) > 1:
				n := 1 + random.IntN(min(len(commits)-1, 4))
				r.play(fmt.Sprintf("A loses n=%d", n))
				commits, losses = commits[:len(commits)-n], losses+1
				continue
			case choice == 1 && now.insured == 0:
				step, now.insured = "insure", 1
			case choice < 5 && now.state == "lent":
				now.km++
				step = fmt.Sprint("drive km=", now.km)
			case choice > 2:
				step, now.state = next[now.state][0], next[now.state][1]
			}
			commits = append(commits, now)
			if seed%2 == 0 {
				step += fmt.Sprint(" v=", len(commits))
			}
			r.play("A " + step)
		}
		r.outcome()
		if got := r.accusations(); len(got) > 0 || len(strings.Fields(r.listed())) != losses {
			t.Fatalf("seed %d: %v, and %q for %d losses, after %s", seed, got, r.listed(), losses, r)
		}
		r.play("A pay" + strings.Repeat("; A pay", losses+1))
		if !slices.Contains(r.accusations(), "pay") {
			t.Fatalf("seed %d: no payment is forbidden after %s", seed, r)
		}
	}
}
