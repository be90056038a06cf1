package rules_test

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/testkit/seed"
	"github.com/spexio/spex/internal/verdict/rules"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// sortedEntries sorts totals or a recall. An entry has a number, and two texts that follow their lengths.
func sortedEntries(list []byte) []byte {
	var entries []string
	for len(list) > 0 {
		_, end := binary.Uvarint(list)
		for range 2 {
			_, size := protowire.ConsumeBytes(list[end:])
			end += size
		}
		entries, list = append(entries, string(list[:end])), list[end:]
	}
	slices.Sort(entries)
	return []byte(strings.Join(entries, ""))
}

// playBoth returns the findings of each of two steps, and the state after them with its lists sorted.
func (p *player) playBoth(state *statev1.RuleState, first, second *rules.Step) (ofFirst, ofSecond *statev1.StepRecord, after *statev1.RuleState) {
	one := p.set.Check(rules.Clone(state), first)
	two := p.set.Check(one.State, second)
	after = two.State
	after.Totals = sortedEntries(after.Totals)
	after.Recall = &statev1.Recall{Entries: sortedEntries(after.Recall.GetEntries())}
	slices.SortFunc(after.Deadlines, func(a, b *statev1.RuleDeadline) int { return cmp.Or(int(a.Rule-b.Rule), cmp.Compare(a.Key, b.Key)) })
	return &statev1.StepRecord{Findings: one.Findings}, &statev1.StepRecord{Findings: two.Findings}, after
}

func TestStepsThatDoNotClashHaveOneResultInBothOrders(t *testing.T) {
	documents := []string{
		"- {name: r, action: a, expect: b, within: 1h}",
		"- {name: r, action: a, per: k, expect: b, within: 1h}",
		"- {name: r, action: a, per: k, when: last.m > 1, expect: [a, c], within: 1h}",
		"- {name: r, action: a, for_every: k, require: count.b > 0}",
		"- {name: r, action: a, for_every: k, require: last.n > 0}",
		"- {name: r, action: a, per: m, for_every: k, require: sum.b.n > 0}",
		"- {name: r, action: a, per: k, require: data.n > last.n}\n- {name: s, action: b, per: m, require: data.n > sum.c.n}",
	}
	for _, condition := range conditions {
		documents = append(documents, "- {name: r, action: a, "+condition+"}", "- {name: r, action: a, per: k, "+condition+"}")
	}
	compared := 0
	for number, document := range documents {
		p := newPlayer(t, amounts+document)
		for seed := range seed.Range(120) {
			rng := rand.New(rand.NewPCG(seed, uint64(number)))
			lines := randomLines(rng, 2+rng.IntN(5))
			steps := p.steps(lines)
			x, y := &steps[len(steps)-2], &steps[len(steps)-1]
			if p.set.AccessesOf(x).ConflictsWith(p.set.AccessesOf(y)) {
				continue
			}
			compared++
			before := p.stateAfter(nil, steps[:len(steps)-2])
			ofX, ofY, after := p.playBoth(before, x, y)
			ofEarlyY, ofLateX, afterSwap := p.playBoth(before, y, x)
			sameFindings := proto.Equal(ofX, ofLateX) && proto.Equal(ofY, ofEarlyY)
			if !sameFindings || !proto.Equal(after, afterSwap) {
				t.Fatalf("%s, seed %d: the order of the last two of %q matters:\n%v; %v; %v\n%v; %v; %v",
					document, seed, lines, ofX, ofY, after, ofLateX, ofEarlyY, afterSwap)
			}
		}
	}
	if compared < 20*len(documents) {
		t.Errorf("only %d pairs do not clash", compared)
	}
}

func TestContacts(t *testing.T) {
	p := newPlayer(t, amounts+"- {name: r, action: a, per: k, require: data.n <= sum.b.n}\n- {name: s, action: c, require: count.c == 0}")
	of := func(line string) rules.StateAccesses { return p.set.AccessesOf(p.step(strings.Fields("0s " + line))) }
	for _, c := range []struct {
		one, other string
		clash      bool
	}{
		{"a k=x", "b k=x", true},
		{"b k=x", "b k=x", true},
		{"a k=x", "b", true},
		{"a k=x", "a k=x", false},
		{"a k=x", "b k=y", false},
		{"b k=x", "c k=x", false},
	} {
		if of(c.one).ConflictsWith(of(c.other)) != c.clash || of(c.other).ConflictsWith(of(c.one)) != c.clash {
			t.Errorf("%q and %q: want a clash: %t", c.one, c.other, c.clash)
		}
	}
	if of("a k=x").Write() || !of("b k=x").Write() {
		t.Error("a only reads, and b writes")
	}
	if len(of("c").With(0)) != 0 || len(of("c").With(1)) != 1 {
		t.Error("c has a contact with the second rule alone")
	}
}
