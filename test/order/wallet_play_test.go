package order

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// What can become of a rule in a play.
const (
	held        = "held"
	found       = "found"
	foundAnyway = "found in spite of trouble"
	notChecked  = "unchecked"
	acquitted   = "withdrawn"
)

// The disturbances that only wallets have. A rebuild is a migration that renames all rules.
const rebuild, dryRun = "rebuild", "dry run"

// Whatever happens to its reports, a wallet stays accused of nothing but its one mistake, and that mistake never passes for checked.
func TestWalletsAreJudgedByWhatTheyDid(t *testing.T) {
	tellers, usual := []teller{byService, byLearner, bySource, byBoth, byRow}, long.Pick(16, 120)
	seen, played := coverage{}, 0
	for _, by := range tellers {
		for seed := range seeds(usual) {
			t.Run(fmt.Sprint(by, "/", seed), func(t *testing.T) {
				played++
				newWalletPlay(t, newDice(seed), by, seen).run()
			})
		}
	}
	t.Log(seen)
	if !seed.IsDefault() || played < usual*len(tellers) {
		return
	}
	results := long.Pick([]string{held, foundAnyway, notChecked}, []string{held, foundAnyway, notChecked, found, acquitted})
	for _, rule := range walletRules {
		for _, result := range results {
			if seen[rule+" "+result] == 0 {
				t.Errorf("no seed has met the case %q", rule+" "+result)
			}
		}
	}
}

type walletPlay struct {
	*play
	*telling
	machines *machines
	// versions counts those of the specification, and names how often its rules were renamed.
	versions, names int
}

func newWalletPlay(t *testing.T, d dice, by teller, seen coverage) *walletPlay {
	m := newMachines(t, d)
	return &walletPlay{play: newPlay(t, d, m, seen), telling: drawTelling(d, by, m.now()), machines: m}
}

func (p *walletPlay) key() machine.Key { return machine.Key{Namespace: namespace, ID: p.story.id} }

func (p *walletPlay) shard() *fsm.Shard { return p.machines.groupOf(p.story.id).leader }

func (p *walletPlay) run() {
	d := p.play.dice
	p.note(fmt.Sprintf("troubles %q; %v breaks %v", p.troubles, p.wrong, p.broken))
	p.deploy()
	for _, r := range p.reports {
		p.machines.waitUntil(r.arrives)
		p.send(r)
		if d.oneIn(12) {
			p.disturb(pick(d, failover, failover, split, split, restore, migration, migration, rebuild, rebuild, rebuild))
		}
	}
	p.judge()
	p.disturb(dryRun)
	p.disturb(erasure)
}

func (p *walletPlay) deploy() {
	p.versions++
	p.machines.apply(walletVersion(p, p.teller == byLearner, p.versions, p.names))
}

func (p *walletPlay) send(r *report) {
	p.note(r)
	m := p.machines
	switch {
	case r.lost:
		m.restoreFrom(false)
	case r.missing != "":
		refusal := &statev1.RefuseStep{Step: api.StepCommand(r.request, nil).GetStep(), Missing: r.missing}
		m.value(m.propose(m.groupOf(p.story.id), &statev1.Command{Kind: &statev1.Command_RefuseStep{RefuseStep: refusal}})[0])
	default:
		m.send([]*message{r.message})
	}
}

func (p *walletPlay) disturb(what string) {
	p.note(what)
	switch what {
	case failover:
		p.machines.failOver()
	case split:
		p.machines.split()
	case restore:
		p.machines.restore()
	case rebuild, migration:
		if what == rebuild {
			p.names++
		}
		p.deploy()
		p.machines.migrate("wallet")
	case dryRun:
		p.tryRenamedRules()
	case erasure:
		p.erase()
	}
}

// mustBeChecked reports whether the manual leaves no excuse for an unchecked rule.
func (p *walletPlay) mustBeChecked() bool {
	hasRecords := p.teller == bySource || p.teller == byBoth
	if p.teller == byRow || hasRecords && p.names > 0 {
		return false
	}
	adjusts := slices.ContainsFunc(p.log, isAdjustment)
	if p.teller == byBoth && adjusts {
		return false
	}
	places := p.teller != byLearner && p.versions == 1 && !adjusts
	stays := func(trouble string) bool { return !places || trouble != late && trouble != resent }
	return !slices.ContainsFunc(p.troubles, stays)
}

// ruleOf returns the name that a rule has in all versions.
func ruleOf(name string) string {
	rule, _, _ := strings.Cut(name, "-")
	return rule
}

// judge compares what stands against the wallet with what the wallet did.
func (p *walletPlay) judge() {
	_, steps := p.machines.read(p.story.id)
	var got verdict
	for place, st := range steps {
		got = append(got, remarksOn(st, place)...)
	}
	p.note(fmt.Sprintf("remarks %q", got.lines()))
	for _, r := range got {
		rule := ruleOf(r.subject)
		switch {
		case !r.deviates() && p.mustBeChecked():
			p.Fatalf("nothing excuses %v", r)
		case !r.deviates():
			p.seen[rule+" "+notChecked]++
		case !p.breaks(r.event, rule):
			p.Fatalf("a correct step is accused: %v", r)
		}
	}
	for _, rule := range p.broken {
		stored := slices.ContainsFunc(steps, func(st *spexv1.Step) bool { return eventOf(st) == p.wrong.number && st.GetAction() == p.wrong.action })
		p.judgeMistake(rule, got, stored)
	}
	p.judgeCounts(got)
}

// judgeMistake checks that the wrong step breaks a rule, or is visibly unchecked. stored is set if the history has that step.
func (p *walletPlay) judgeMistake(rule string, got verdict, stored bool) {
	about := slices.DeleteFunc(slices.Clone(got), func(r remark) bool { return r.event != p.wrong.number || ruleOf(r.subject) != rule })
	v, _ := p.shard().Instance(p.key())
	unseen := v.LacksStep || slices.Contains(p.troubles, adopted) || slices.Contains(p.troubles, gap)
	switch {
	case about.deviates() && p.mustBeChecked():
		p.seen[rule+" "+found]++
	case about.deviates():
		p.seen[rule+" "+foundAnyway]++
	case p.mustBeChecked():
		p.Fatalf("the mistake is not found by %s", rule)
	case len(about) > 0, !stored && unseen:
	case v.LacksStep && slices.Contains(p.troubles, lostInRestore): // a step that only may be lost puts no pass in doubt
	case p.wrong.action == "sign" && p.listsUnplaced(): // the late step may be the review that was open
	default:
		p.Fatalf("the mistake passes %s", rule)
	}
}

// listsUnplaced reports whether the list of what was not checked has a step that could not take its place.
func (p *walletPlay) listsUnplaced() bool {
	for _, g := range p.machines.groups {
		entries, _ := g.leader.Ledger(namespace, "wallet")
		for _, e := range entries {
			if ledgerCounter(e.Key) == (counter{unplaced, outOfOrder}) {
				return true
			}
		}
	}
	return false
}

// judgeCounts checks that each remark that stands is counted and reported once, and that all others are withdrawn.
func (p *walletPlay) judgeCounts(got verdict) {
	var want, counted, told int64
	for _, r := range got {
		if r.deviates() {
			want++
		}
	}
	for _, g := range p.machines.groups {
		p.machines.compareReplicas(g)
		for _, r := range g.leader.Rules(namespace, "wallet") {
			rule := ruleOf(r.Rule.GetName())
			counted += int64(r.Counts.GetBroken()) - int64(r.Counts.GetWithdrawn())
			p.seen[rule+" "+held] += int(r.Counts.GetPassed())
			p.seen[rule+" "+acquitted] += int(r.Counts.GetWithdrawn())
		}
	}
	for _, n := range p.machines.reports["wallet"] {
		told += n
	}
	if counted != want || told != want {
		p.Fatalf("%d findings stand, but %d are counted and %d reported", want, counted, told)
	}
}

// tryRenamedRules checks that a dry run, which has only the history, accuses no correct step.
func (p *walletPlay) tryRenamedRules() {
	m := p.machines
	def := walletVersion(p, p.teller == byLearner, p.versions+1, p.names+1)
	trial, err := fsm.NewDryRun(m.catalog, namespace, &statev1.Introduction{Specification: def, FromVersion: m.newest["wallet"].Version})
	m.must(err)
	trial.Stop = func() bool { return false }
	v, _ := p.shard().Instance(p.key())
	_, err = trial.Run(p.shard(), "", 1, m.now(), func(tried fsm.Tried) bool {
		for _, d := range tried.Differences {
			st, _ := v.Step(d.Seq)
			isWrong := p.wrong != nil && eventOf(api.Step(st)) == p.wrong.number
			if d.Kind == forbidden && !isWrong {
				p.Fatalf("a dry run accuses a correct step: %+v", d)
			}
		}
		return true
	})
	m.must(err)
}

func (p *walletPlay) erase() {
	p.machines.erase(p.story.id)
	for _, g := range p.machines.groups {
		if bytes.Contains(p.machines.snapshotOf(g.leader), []byte(personal)) {
			p.Fatal("a shard keeps a value of the erased wallet")
		}
	}
}
