package inproc

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// meters has a rule with a total for each key, one with a previous value, and one with metadata.
const meters = `
name: meter
model: specification
data: {month: text, used: number, reading: number, limit: number}
transitions: [[new, install, running], [running, bill, running], [running, read, running], [running, draw, running], [running, remove, gone]]
rules:
  - {name: monthly, action: bill, per: [month], require: count.bill == 0}
  - {name: continues, action: read, require: last.reading + data.used == data.reading}
  - {name: within-limit, action: draw, require: meta.limit >= data.used}
`

var limit = client.WithInstanceMeta(map[string]string{"limit": "9"})

// utility is a node with the specification meters, and a correct meter that has passed all its rules.
type utility struct{ rentalDesk }

func atTheUtility(t *testing.T, name string, test func(u utility)) {
	t.Run(name, func(t *testing.T) {
		inBubble(t, func(t *testing.T) {
			c := Start(t, Options{Nodes: 1, Shards: 2})
			u := utility{rentalDesk{c.Client(), t, c}}
			u.specify(meters)
			u.install("new")
			u.send("new", "bill month=jan; read used=5 reading=5; draw used=1")
			u.lists("")
			test(u)
		})
	})
}

func (u utility) install(id string) {
	mustInit(u.t, u.Client, "meter", id, client.WithMeta(map[string]string{"limit": "9"}), client.WithEventTime(time.Now()))
	u.send(id, "install reading=0")
}

// send reports the steps of a script such as "read used=5 reading=5; bill month=jan", a second apart. They adopt an unknown meter.
func (u utility) send(id, script string) {
	for line := range strings.SplitSeq(script, ";") {
		time.Sleep(time.Second)
		u.sendAt(id, line, time.Now())
	}
}

func (u utility) sendAt(id, line string, at time.Time) {
	words, data := strings.Fields(line), map[string]string{}
	for _, pair := range words[1:] {
		field, value, _ := strings.Cut(pair, "=")
		data[field] = value
	}
	// The step may break a rule.
	_, _ = u.Transition(u.t.Context(), id, words[0], "", client.WithData(data), client.WithEventTime(at), client.WithAdopt("meter"), limit)
}

func (u utility) snapshot(ids ...string) {
	for _, id := range ids {
		time.Sleep(time.Second)
		step(u.t, u.Client, id, "", "running", client.WithSnapshot("meter"), limit)
	}
}

// adoptAndAccept adopts the meters a and b, lets the past of a leave two rules open, and marks that.
func (u utility) adoptAndAccept(state string) {
	u.snapshot("a", "b")
	u.send("a", "bill month=jan; read used=5 reading=70; draw used=1")
	u.must(u.mark(u.lists("adoption open"), state))
}

// entry returns the one entry of a kind.
func (u utility) entry(kind string) *spexv1.BlindSpot {
	u.t.Helper()
	spots := triage.AllBlindSpots(u.list(&spexv1.ListDeviationsRequest{}))
	spots = slices.DeleteFunc(spots, func(b *spexv1.BlindSpot) bool { return b.Kind != kind })
	if len(spots) != 1 {
		u.t.Fatalf("want one entry of the kind %s, got %v", kind, spots)
	}
	return spots[0]
}

func TestAnAdoptionIsToldOnce(t *testing.T) {
	long.InGate(t)
	atTheUtility(t, "for all rules and instances", func(u utility) {
		u.snapshot("a", "b", "dormant")
		u.lists("")
		u.send("a", "bill month=jan; read used=5 reading=70; draw used=1")
		u.send("b", "bill month=jan")
		entry := u.lists("adoption open")
		if entry.Count != 3 || entry.Instances != 2 || entry.FirstTime == nil {
			u.t.Errorf("want 3 adopted instances, and 2 in doubt: %v", entry)
		}
		u.must(u.mark(entry, triage.Fixed))
		for _, id := range []string{"a", "dormant", "at-its-next-step"} {
			u.send(id, "bill month=feb; read used=5 reading=75; draw used=1")
		}
		u.cluster.Split(u.t, 3)
		u.lists("adoption fixed")
		got, err := u.Get(u.t.Context(), "a")
		u.must(got, err)
		if in := got.GetInstance(); !in.GetAdopted() || len(in.GetUncheckedRules()) != 2 {
			u.t.Errorf("the instance does not say what was not checked: %v", in)
		}
	})
	atTheUtility(t, "also through a new version", func(u utility) {
		u.adoptAndAccept(triage.Fixed)
		u.specify(strings.Replace(meters, "count.bill == 0", "count.bill < 1", 1))
		u.must(u.MigrateInstances(u.t.Context(), "meter"))
		for _, id := range []string{"new", "a", "b"} {
			u.send(id, "bill month=feb")
		}
		u.lists("adoption fixed")
	})
	atTheUtility(t, "and a new one again", func(u utility) {
		u.adoptAndAccept(triage.Fixed)
		u.snapshot("c")
		u.lists("adoption fixed")
		u.send("c", "bill month=jan")
		u.lists("adoption back")
	})
	atTheUtility(t, "and not if its beginning only came late", func(u utility) {
		begun := time.Now()
		u.send("a", "bill month=jan")
		u.lists("adoption open")
		mustInit(u.t, u.Client, "meter", "a", client.WithEventTime(begun))
		u.sendAt("a", "install", begun.Add(time.Millisecond))
		u.lists("")
	})
	atTheUtility(t, "also if its rule lacks a field later", func(u utility) {
		u.send("a", "read used=5 reading=70; read used=5")
		u.lists("adoption open, rule_unchecked open")
	})
	atTheUtility(t, "also if its rule was possibly broken first", func(u utility) {
		u.specify(meters + "  - {name: reading-first, action: bill, require: count.read > count.bill}\n")
		u.must(u.MigrateInstances(u.t.Context(), "meter"))
		u.snapshot("a")
		u.send("a", "bill")
		u.lists("lacks_step open, adoption open, rule_unchecked open")
		u.must(u.mark(u.entry(triage.Adoption), triage.Fixed))
		u.send("a", "bill")
		u.lists("rule_unchecked open, lacks_step known, adoption fixed")
	})
	atTheUtility(t, "and outlives its only instance", func(u utility) {
		u.send("a", "bill month=jan; remove")
		u.lists("adoption open")
	})
	atTheUtility(t, "unless its rule is known, as a release may have marked it", func(u utility) {
		u.send("new", "bill")
		u.must(u.mark(u.lists("rule_unchecked open"), triage.Known))
		u.send("a", "bill month=jan")
		u.lists("adoption known, rule_unchecked known")
		u.send("a", "read used=5 reading=70")
		u.lists("adoption open, rule_unchecked known")
	})
}

func TestNoMarkAboutThePastHidesAFault(t *testing.T) {
	long.InGate(t)
	for _, tt := range []struct{ name, id, script, blames string }{
		{"a missing key", "new", "bill period=feb", `no "month"`},
		{"a missing key after an adoption", "a", "bill period=feb", `no "month"`},
		{"a renamed field", "new", "read used=5 value=10", `no "reading"`},
		{"a renamed field after an adoption", "a", "read used=5 value=75", `no "reading"`},
		{"a renamed field beside an unknown previous value", "b", "read used=5 value=75", `no "reading"`},
		{"a malformed field beside an unknown previous value", "b", "read used=five reading=75", `"five"`},
	} {
		for _, state := range []string{triage.Known, triage.Fixed} {
			atTheUtility(t, tt.name+" "+state, func(u utility) {
				u.adoptAndAccept(state)
				u.send(tt.id, tt.script)
				entry := u.lists("rule_unchecked open, adoption " + state)
				if entry.Count != 1 || entry.Instances != 1 || entry.Note {
					u.t.Errorf("want one case to notify of: %v", entry)
				}
				if entry.Example.Instance != tt.id || !strings.Contains(entry.Example.Explanation, tt.blames) {
					u.t.Errorf("the example does not blame %s of %s: %v", tt.blames, tt.id, entry.Example)
				}
			})
		}
	}
	atTheUtility(t, "a second bill is a deviation", func(u utility) {
		u.adoptAndAccept(triage.Known)
		u.send("a", "bill month=jan")
		if summary := u.list(&spexv1.ListDeviationsRequest{}).Summary; summary.Failing != 1 {
			u.t.Error(summary)
		}
	})
	atTheUtility(t, "missing metadata", func(u utility) {
		u.adoptAndAccept(triage.Known)
		step(u.t, u.Client, "bare", "", "running", client.WithSnapshot("meter"))
		u.send("bare", "draw used=99")
		u.lists("rule_unchecked open, adoption known")
	})
	atTheUtility(t, "after a gap", func(u utility) {
		time.Sleep(time.Second)
		step(u.t, u.Client, "new", "", "running", client.WithResync("meter"))
		u.send("new", "bill month=feb")
		u.must(u.mark(u.lists("unseen open"), triage.Known))
		u.send("new", "bill month=mar")
		u.lists("unseen known")
		u.send("new", "bill period=apr")
		u.lists("rule_unchecked open, unseen known")
	})
}

func TestAPossibleDeviationIsNoUncheckedRule(t *testing.T) {
	atTheUtility(t, "after an adoption", func(u utility) {
		u.specify(meters + "  - {name: billed, action: remove, require: count.bill > 0}\n")
		u.must(u.MigrateInstances(u.t.Context(), "meter"))
		u.snapshot("a")
		u.send("a", "remove")
		if entry := u.lists("lacks_step open, adoption open"); entry.Possible.GetRule() != "billed" {
			u.t.Error(entry)
		}
	})
}

func TestBackNeedsANewCase(t *testing.T) {
	long.InGate(t)
	// Each case has a meter whose last reading lacks a field, and that is marked fixed.
	marked := func(name string, test func(u utility)) {
		atTheUtility(t, name, func(u utility) {
			u.send("new", "read reading=6")
			u.must(u.mark(u.lists("rule_unchecked open"), triage.Fixed))
			time.Sleep(time.Minute)
			test(u)
		})
	}
	settled := func(u utility) []*spexv1.BlindSpot {
		through := timestamppb.New(time.Now().Add(-time.Hour))
		return u.list(&spexv1.ListDeviationsRequest{Settling: &spexv1.Settling{AwaitThrough: through}}).BlindSpots
	}
	overtaken := map[string]func(u utility) (id, late string){
		"the first case of an instance": func(u utility) (string, string) {
			mustInit(u.t, u.Client, "meter", "b", client.WithEventTime(time.Now()))
			u.send("b", "install")
			return "b", "bill month=jan reading=10"
		},
		"a further case of an instance": func(u utility) (string, string) {
			u.send("new", "bill month=feb reading=many")
			return "new", "bill month=mar reading=10"
		},
	}
	for _, name := range slices.Sorted(maps.Keys(overtaken)) {
		marked("not "+name+" that is overtaken", func(u utility) {
			id, late := overtaken[name](u)
			time.Sleep(time.Minute)
			lateAt := time.Now()
			u.send(id, "read used=1 reading=11")
			u.lists("rule_unchecked back")
			if open := settled(u); len(open) > 0 {
				u.t.Errorf("a finding that has not settled would notify: %v", open)
			}
			u.sendAt(id, late, lateAt)
			u.lists("rule_unchecked fixed")
		})
		marked(name+" that stands", func(u utility) {
			id, _ := overtaken[name](u)
			u.send(id, "read used=1 reading=11")
			time.Sleep(time.Minute)
			if open := settled(u); len(open) != 1 || open[0].State != triage.Back {
				u.t.Error(open)
			}
		})
	}
	for name, tt := range map[string]struct{ rule, fault, correct, again string }{
		"a sum":   {"require: sum.draw.used + data.used < 99", "draw", "draw used=1", "draw used=much"},
		"a key":   {"per: [month], require: count.draw < 9", "draw used=1", "draw used=1 month=jan", "draw used=1"},
		"a value": {"require: last.bill.used >= data.used", "bill month=feb; draw used=1", "draw used=1", "bill month=mar; draw used=1"},
	} {
		atTheUtility(t, "not the same old step of "+name, func(u utility) {
			u.specify(strings.Replace(meters, "require: meta.limit >= data.used", tt.rule, 1))
			u.must(u.Delete(u.t.Context(), "new"))
			u.install("a")
			u.send("a", "bill month=jan used=5; draw used=1 month=jan; "+tt.fault)
			u.must(u.mark(u.lists("rule_unchecked open"), triage.Fixed))
			u.send("a", tt.correct+"; "+tt.correct)
			u.lists("rule_unchecked fixed")
			u.send("a", tt.again)
			u.lists("rule_unchecked back")
		})
	}
	marked("not a step of an adopted instance", func(u utility) {
		u.send("a", "read used=5 reading=70")
		u.lists("adoption open, rule_unchecked fixed")
	})
	marked("a case after the old ones have gone with their version", func(u utility) {
		u.specify(strings.Replace(meters, "count.bill == 0", "count.bill < 1", 1))
		u.must(u.MigrateInstances(u.t.Context(), "meter"))
		u.send("new", "bill month=feb")
		time.Sleep(time.Hour)
		u.send("new", "read reading=7")
		if entry := u.entry(triage.RuleUnchecked); entry.State != triage.Back {
			u.t.Error(entry)
		}
	})
}
