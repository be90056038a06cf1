package order

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const namespace = "default"

// A system is Spex: its bare state machines, or a cluster. A method that fails ends the test.
type system interface {
	now() time.Time
	// waitUntil lets time pass, and deadlines with it.
	waitUntil(time.Time)
	apply(*typesv1.Specification)
	// send delivers messages in their order. None may be refused.
	send([]*message)
	// read returns an instance, and its steps in the order in which they are judged.
	read(id string) (*spexv1.Instance, []*spexv1.Step)
	// counts returns the counts of a specification, and the places that it has read.
	counts(spec string) (counts, []string)

	failOver()
	split()
	// restore goes on with a new cluster, from a backup.
	restore()
	// migrate moves the instances of a specification to its newest version.
	migrate(spec string)
	erase(id string)
}

// The disturbances of a play. A look only checks what has arrived so far.
const (
	failover  = "failover"
	split     = "split"
	restore   = "restore"
	migration = "migration"
	erasure   = "erasure"
	look      = "look"
)

var allDisturbances = []string{failover, split, restore, migration, erasure, look}

// A play delivers the messages of stories to a system, and checks what the system makes of them.
type play struct {
	testing.TB
	dice     dice
	system   system
	designs  []*design
	accounts []*account
	seen     coverage
	// diary is printed after a failure.
	diary []string
}

// coverage counts the cases that plays have met, so that a test can tell that it proves something.
type coverage map[string]int

func newPlay(t testing.TB, d dice, sys system, seen coverage) *play {
	p := &play{TB: t, dice: d, system: sys, seen: seen}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + strings.Join(p.diary, "\n"))
		}
	})
	return p
}

func (p *play) note(what any) {
	p.diary = append(p.diary, fmt.Sprint(clock(p.system.now()), " ", what))
}

// cast adds a specification, and a story for each number of steps.
func (p *play) cast(e evidence, ownTolerance bool, lengths ...int) {
	g := drawDesign(p, p.dice, fmt.Sprint(e, len(p.designs)), e, ownTolerance)
	p.designs = append(p.designs, g)
	p.note(fmt.Sprintf("tolerance %s for\n%s", g.tolerance, g.text))
	p.system.apply(g.def)
	for i, steps := range lengths {
		s := drawStory(p.dice, g, fmt.Sprintf("%s-%c", g.name, 'a'+i), p.system.now(), steps)
		p.accounts = append(p.accounts, newAccount(s))
		p.note(fmt.Sprint(s.id, " does ", s.log))
	}
}

// run delivers all messages, with the disturbances at random places. It checks the end, then the end of all deadlines, then the totals.
func (p *play) run(disturbances []string) {
	var all []*message
	for _, a := range p.accounts {
		all = append(all, a.messages...)
	}
	slices.SortStableFunc(all, func(a, b *message) int { return a.arrives.Compare(b.arrives) })
	before := map[int][]string{}
	for _, what := range disturbances {
		at := p.dice.between(len(all)/4, len(all)-1)
		before[at] = append(before[at], what)
	}
	for first := 0; first < len(all); {
		for _, what := range before[first] {
			p.disturb(what)
		}
		end := first + 1
		for end < len(all) && before[end] == nil && all[end].arrives.Equal(all[first].arrives) {
			end++
		}
		p.system.waitUntil(all[first].arrives)
		p.deliver(all[first:end])
		first = end
	}
	p.check()
	if slices.ContainsFunc(p.designs, func(g *design) bool { return g.timed }) {
		p.system.waitUntil(p.system.now().Add(10 * time.Second))
		p.check()
	}
	for _, a := range p.accounts {
		a.addCoverage(p.seen)
		p.deliver(a.audit(p.system.now()))
	}
	p.check()
}

func (p *play) accountOf(m *message) *account {
	return p.accounts[slices.IndexFunc(p.accounts, func(a *account) bool { return a.story == m.story })]
}

func (p *play) deliver(batch []*message) {
	var sent []*message
	for _, m := range batch {
		if a := p.accountOf(m); !a.erased {
			p.note(m)
			a.hear(m)
			sent = append(sent, m)
		}
	}
	p.system.send(sent)
}

func (p *play) disturb(what string) {
	p.note(what)
	switch what {
	case failover:
		p.system.failOver()
	case split:
		p.system.split()
	case restore:
		p.system.restore()
		for _, a := range p.accounts {
			a.restored = p.system.now()
		}
	case migration:
		for _, g := range p.designs {
			p.system.apply(g.version(p, len(p.diary)))
			p.system.migrate(g.name)
		}
		for _, a := range p.accounts {
			a.noteMigration()
		}
	case erasure:
		p.check()
		a := pick(p.dice, p.accounts...)
		p.note("of " + a.id)
		p.system.erase(a.id)
		a.erased = true
	case look:
		p.check()
	}
}

// check compares each instance with the oracle, and the counts with the sum over the instances. What an erased instance has counted stays.
func (p *play) check() {
	p.awaitCalm()
	p.note("check")
	for _, a := range p.accounts {
		if a.begun() && !a.erased {
			in, steps := p.system.read(a.id)
			a.check(p, in, steps, p.system.now())
		}
	}
	for _, g := range p.designs {
		got, places := p.system.counts(g.name)
		want := counts{}
		for _, a := range p.accounts {
			if a.design == g {
				want.addAll(a.counts)
				places = slices.DeleteFunc(places, func(place string) bool { return slices.Contains(a.unknownCounts, place) })
			}
		}
		if wrong := got.differences(want, places); len(wrong) > 0 {
			p.Fatalf("the counts of %s are wrong:\n%s", g.name, strings.Join(wrong, "\n"))
		}
	}
}

// awaitCalm waits for a moment at which no deadline is about to pass. Timers wait two seconds for a backlog, and a transition timeout
// may be reported a second late.
func (p *play) awaitCalm() {
	p.system.waitUntil(p.system.now().Add(3 * time.Second))
	for tries := 0; tries < 10 && slices.ContainsFunc(p.accounts, p.isDueSoon); tries++ {
		p.system.waitUntil(p.system.now().Add(2 * time.Second))
	}
}

func (p *play) isDueSoon(a *account) bool {
	if !a.begun() || a.erased {
		return false
	}
	in, _ := p.system.read(a.id)
	soon := p.system.now().Add(1500 * time.Millisecond)
	return slices.ContainsFunc(openDeadlines(in), func(d deadline) bool { return d.due.Before(soon) })
}
