package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	saleShips   = "transitions: [[new, pay, paid], [paid, ship, sent], [sent, sign, done]]\n"
	salePacks   = "transitions: [[new, pay, paid], [paid, pack, packed], [packed, ship, sent], [sent, sign, done]]\n"
	saleWeighs  = "transitions: [[new, pay, paid], [paid, pack, packed], [packed, ship, sent], [sent, sign, done], [sent, weigh, sent]]\n"
	saleReviews = "transitions: [[new, pay, review], [review, approve, paid], [paid, ship, sent], [sent, sign, done]]\n"

	beginSale, finishSale, abortSale = "spec apply --rollout -", "spec rollout finish sale", "spec rollout abort sale"
)

// rollingShop is a namespace with the specification sale.
type rollingShop struct {
	*testing.T
	sh *shell
}

// says runs a command line, which must print some texts.
func (s rollingShop) says(status int, line string, texts ...string) {
	s.Helper()
	got := s.sh.run(s.T, fields(line)...)
	out := s.sh.stdout.String() + s.sh.stderr.String()
	s.Logf("spex %s\n%s", line, out)
	if got != status {
		s.Fatalf("exit status %d, want %d", got, status)
	}
	for _, text := range texts {
		if !strings.Contains(strings.Join(strings.Fields(out), " "), text) {
			s.Fatalf("the output lacks %q", text)
		}
	}
}

// with makes a version of sale the input of the next commands.
func (s rollingShop) with(rest string) rollingShop {
	s.sh.stdin = "name: sale\nmodel: specification\n" + rest
	return s
}

// takes reports steps, which must be correct unless they begin with "!".
func (s rollingShop) takes(id string, steps ...string) {
	s.Helper()
	for _, step := range steps {
		switch rest, wrong := strings.CutPrefix(step, "!"); {
		case step == "init":
			s.says(cli.ExitOK, "instance init sale "+id)
		case wrong:
			s.says(cli.ExitNo, "instance transition "+id+" "+rest, "forbidden")
		default:
			s.says(cli.ExitOK, "instance transition "+id+" "+rest)
		}
	}
}

func (s rollingShop) client() *client.Client {
	c, err := client.Dial(s.Context(), client.Options{Addresses: []string{s.sh.env["SPEX_ADDR"]}, Namespace: s.sh.env["SPEX_NAMESPACE"]})
	s.must(c, err)
	s.Cleanup(func() { _ = c.Close() })
	return c
}

func (s rollingShop) must(_ any, err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func TestRollout(t *testing.T) {
	long.InGate(t)
	server, n := startServer(t), 0
	// Each case begins with the version saleShips, and a paid instance called old.
	run := func(name string, play func(rollingShop)) {
		t.Run(name, func(t *testing.T) {
			n++
			s := rollingShop{t, newShell(server)}
			s.sh.env["SPEX_NAMESPACE"] = fmt.Sprint("shop", n)
			s.with(saleShips).says(cli.ExitOK, beginSale, "version 1 applied: no rollout")
			s.takes("old", "init", "pay")
			play(s)
		})
	}
	run("both ways until the finish", func(s rollingShop) {
		s.with(salePacks+"rules: [{name: once, action: pack, require: count.pack == 0}]").says(cli.ExitOK, beginSale, "moved 1 instance")
		s.says(cli.ExitOK, "deviations --fail-on-deviation --fail-on-unchecked", "A rollout is open since", "spex spec rollout finish",
			"1 rollout open")
		s.takes("old", "pack", "ship")
		s.takes("young", "init", "pay", "ship")
		s.takes("unpaid", "init", "!ship")
		s.takes("waits", "init", "pay")
		s.says(cli.ExitOK, finishSale, "version 3 applied")
		s.takes("waits", "!ship")
		s.takes("young", "sign")
		s.says(cli.ExitOK, beginSale, "version 3 unchanged: no rollout")
		s.says(cli.ExitOK, finishSale, "version 3 unchanged")
		s.says(cli.ExitFailed, abortSale, "has no open rollout")
	})
	const apply, gate, twice = "spec apply -", "deviations --fail-on-deviation", "rules: [{name: twice, action: sign, require: count.pay == 2}]"
	run("a new rule is checked at once", func(s rollingShop) {
		s.with(saleShips+twice).says(cli.ExitOK, apply, "version 2 applied: every step is checked", "moved 1 instance")
		s.says(cli.ExitOK, gate)
		s.takes("old", "ship", "!sign")
		s.with(saleShips).says(cli.ExitOK, apply, "version 1 used again")
	})
	run("a new step needs no rollout", func(s rollingShop) {
		s.with(saleShips+"\n").says(cli.ExitOK, apply, "unchanged")
		s.with(strings.Replace(saleShips, "]]", "], [paid, refund, refunded]]", 1)).says(cli.ExitOK, apply, "every step is checked")
		s.takes("old", "refund")
		s.says(cli.ExitOK, gate)
	})
	run("a removed step opens a rollout, which checks a new rule", func(s rollingShop) {
		s.with(salePacks+twice).says(cli.ExitOK, apply, "a rollout is open", "- paid --[ship]-> sent", "spex spec rollout finish sale")
		s.takes("old", "pack", "ship")
		s.takes("young", "init", "pay", "ship")
		s.says(cli.ExitOK, gate)
		s.takes("young", "!sign")
		s.says(cli.ExitOK, finishSale, "moved 1 instance")
		s.takes("late", "init", "pay", "!ship")
	})
	run("a removed step is forbidden at once", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, "spec apply --rollout=false -", "version 2 applied: every step is checked")
		s.takes("old", "!ship")
		s.with(saleReviews).says(cli.ExitOK, apply, "a rollout is open")
		s.says(cli.ExitOK, "spec apply --rollout=false -", "every step is checked")
	})
	run("a third file keeps the ways of both others", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, apply)
		s.with(saleReviews).says(cli.ExitOK, apply, "version 3 applied: a rollout is open")
		s.takes("old", "pack")
		s.takes("a", "init", "pay", "ship")
		s.takes("b", "init", "pay", "approve")
		s.says(cli.ExitOK, finishSale, "1 running instance stayed")
		s.says(cli.ExitOK, gate)
		s.takes("old", "ship")
		s.takes("b", "!pack")
	})
	run("no rollout is possible", func(s rollingShop) {
		s.with(salePacks+"initial_state: paid").says(cli.ExitFailed, apply, "the initial state changes", "--rollout=false")
		s.says(cli.ExitOK, "spec apply --finish-after 1h -", "version 2 applied", "forbidden at once")
	})
	run("pruning needs a yes", func(s rollingShop) {
		const keeps = saleShips + "prunable_states: terminal\nprune_timeout: "
		s.takes("over", "init", "pay", "ship", "sign")
		s.with(keeps+"30d").says(cli.ExitOK, apply, "moved 2 instances")
		s.with(keeps+"1ms").says(cli.ExitFailed, apply, `such as "over"`, "--yes")
		s.says(cli.ExitOK, "spec list", "sale 2")
		s.says(cli.ExitOK, "spec apply --finish-after 1h -", "version 2 unchanged", "the retention stays", "--yes")
		s.says(cli.ExitOK, "spec apply --migrate=false -", "does not reach 2 instances", "--yes")
		s.says(cli.ExitOK, apply, "unchanged", "moved 1 instance", "does not reach 1 instance", "--yes")
		s.says(cli.ExitFailed, "spec migrate sale", "would prune 1 instance", "--yes")
		s.says(cli.ExitOK, `spec migrate sale --where 'meta.shop == "Bonn"'`, "moved 0 instances")
		s.says(cli.ExitOK, "instance get over")
		s.says(cli.ExitOK, "spec apply --yes -", "1 past the prune_timeout")
	})
	run("a migration prunes with a yes", func(s rollingShop) {
		s.takes("old", "ship", "sign")
		s.sh.stdin = "name: sale\nmodel: learned\n" + saleShips + "prunable_states: all\nprune_timeout: 1ms"
		s.says(cli.ExitOK, apply, "see 'spex spec migrate sale'")
		s.says(cli.ExitFailed, "spec migrate sale", "would prune 1 instance")
		s.says(cli.ExitOK, "spec migrate --yes sale", "1 past the prune_timeout")
	})
	run("the old file turns an unattended rollout around", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, "spec apply --finish-after 1h -", "ends by itself")
		s.with(saleShips).says(cli.ExitOK, "spec apply --finish-after 1h -", "a rollout is open", "+ paid --[ship]-> sent")
		s.takes("old", "pack")
		s.says(cli.ExitOK, finishSale, "version 1 applied")
	})
	run("a learned model keeps its instances", func(s rollingShop) {
		s.sh.stdin = "name: sale\nmodel: learned\n" + salePacks
		s.says(cli.ExitOK, apply, "version 2 applied")
		s.says(cli.ExitOK, "instance get old", "version 1")
	})
	run("abort", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, beginSale)
		s.takes("young", "init", "pay", "pack")
		s.says(cli.ExitOK, abortSale, "version 1 applied", "1 running instance stayed")
		s.says(cli.ExitOK, abortSale, "version 1 unchanged")
		s.takes("young", "ship")
		s.takes("old", "!pack")
		s.says(cli.ExitOK, beginSale, "version 2 applied: a rollout is open")
	})
	run("one action with two targets", func(s rollingShop) {
		s.with(saleReviews).says(cli.ExitOK, beginSale)
		s.takes("a", "init", "pay", "ship")
		s.takes("b", "init", "pay", "approve", "!approve")
		s.takes("c", "init", "pay review", "!ship")
		s.takes("d", "init", "pay", "ship sent --from-state paid")
		s.takes("e", "init", "pay")
		s.says(cli.ExitOK, finishSale)
		s.takes("e", "ship")
		s.takes("f", "init", "pay", "!ship")
	})
	run("a new rule does not judge the old way", func(s rollingShop) {
		const rules = "rules: [{name: packed, action: sign, require: count.pack == 1}]"
		s.with(salePacks+rules).says(cli.ExitOK, beginSale, `not checked meanwhile: rule "packed"`)
		s.says(cli.ExitOK, "deviations", `Not checked meanwhile: rule "packed"`)
		for _, id := range []string{"unchecked", "joins"} {
			s.takes(id, "init", "pay", "ship")
		}
		s.says(cli.ExitOK, finishSale, "moved 3 instances", "2 with unchecked rules")
		s.says(cli.ExitOK, "instance transition unchecked sign", "was not checked")
		s.with(saleWeighs+rules).says(cli.ExitOK, beginSale)
		s.takes("joins", "weigh", "sign")
	})
	run("a new rule does not judge an old way that stays allowed", func(s rollingShop) {
		const rules = "rules: [{name: packed, action: sign, require: count.pack == 1}]"
		s.with(strings.Replace(salePacks, "]]", "], [paid, ship, sent]]", 1)+rules).says(cli.ExitOK, apply, "a rollout is open")
		s.takes("stays", "init", "pay", "ship")
		s.says(cli.ExitOK, finishSale, "2 running instances stayed")
		s.says(cli.ExitOK, "deviations", `keep its version 2: rule "packed"`)
		s.says(cli.ExitNo, gate, "cannot move to the newest version")
		s.takes("stays", "sign")
	})
	run("an instance that lacks a step keeps both ways", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, beginSale)
		s.takes("a", "init", "pay")
		s.says(cli.ExitFailed, "instance transition a ship --data note="+oversized)
		s.says(cli.ExitOK, finishSale, "1 running instance stayed")
		s.says(cli.ExitOK, "instance transition a sign", "was not checked")
	})
	run("a mark that leaves the state known holds no instance back", func(s rollingShop) {
		s.takes("a", "init")
		s.says(cli.ExitFailed, "instance transition a pay --data note="+oversized)
		s.takes("a", "ship")
		s.with(strings.Replace(saleShips, "sign", "scan", 1)).says(cli.ExitOK, beginSale)
		s.says(cli.ExitOK, finishSale, "moved 2 instances")
		s.takes("a", "!sign")
	})
	run("a new previous value judges only the new code", func(s rollingShop) {
		const rules = "data: {kg: number}\nrules: [{name: same, action: weigh, require: data.kg == last.kg}]"
		s.with(saleWeighs+rules).says(cli.ExitOK, beginSale)
		s.takes("old", "pack --data kg=1", "ship")
		s.says(cli.ExitOK, finishSale, "moved 1 instance")
		s.takes("old", "weigh --data kg=2", "!weigh --data kg=3")
	})
	run("a new for_every does not judge the old way", func(s rollingShop) {
		const rules = "data: {box: text, open: bool}\nrules: [{name: shut, action: sign, for_every: [box], require: '!last.open'}]"
		s.with(salePacks+rules).says(cli.ExitOK, beginSale)
		s.takes("old", "pack --data box=b --data open=true", "ship")
		s.says(cli.ExitOK, finishSale, "1 running instance stayed")
		s.takes("old", "sign")
		s.takes("young", "init", "pay", "pack --data box=b --data open=true", "ship", "!sign")
	})
	run("totals go on", func(s rollingShop) {
		const limit = "rules: [{name: few, action: weigh, require: count.weigh < %d}]"
		s.with(saleWeighs+fmt.Sprintf(limit, 1)).says(cli.ExitOK, "spec apply -")
		s.takes("a", "init", "pay", "pack", "ship", "weigh")
		s.with(saleWeighs+fmt.Sprintf(limit, 2)).says(cli.ExitOK, beginSale)
		s.takes("a", "weigh", "!weigh")
	})
	run("shorter times accuse nobody, and delete only with a yes", func(s rollingShop) {
		s.takes("over", "init", "pay", "ship", "sign")
		s.takes("moves", "init")
		s.with(salePacks+"timeouts: {paid: 1ms}\nprune_timeout: 1ms\nprunable_states: terminal").says(cli.ExitFailed, beginSale, "--yes")
		s.says(cli.ExitOK, beginSale+" --yes", `the timeout in "paid"`)
		s.says(cli.ExitOK, "instance get over")
		s.takes("ends", "init", "pay", "ship", "sign")
		s.says(cli.ExitOK, finishSale, "moved 3 instances", "1 running instance stayed", "does not reach 1 instance")
	})
	run("other files meanwhile", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, beginSale)
		s.says(cli.ExitOK, beginSale, "version 2 unchanged: a rollout is open")
		s.says(cli.ExitOK, "spec apply -", "version 2 unchanged: a rollout is open")
		s.with(saleShips).says(cli.ExitOK, "spec apply -", "version 2 unchanged: a rollout is open")
		s.says(cli.ExitFailed, beginSale, "this is its old version")
		s.with(saleReviews).says(cli.ExitFailed, "spec apply --migrate=false -", "neither its old nor its new")
		s.with(saleWeighs).says(cli.ExitOK, beginSale, "version 3 applied")
		s.must(s.client().ApplyYAML(s.Context(), "restarted", []byte(s.with(salePacks).sh.stdin)))
		s.says(cli.ExitOK, "spec list", "sale 3")
		s.takes("old", "ship", "weigh")
		s.says(cli.ExitOK, abortSale, "version 1 applied")
	})
	run("after an apply without the instances", func(s rollingShop) {
		s.takes("second", "init")
		s.takes("past", "init", "pay", "ship")
		s.with(salePacks).says(cli.ExitOK, "spec apply --migrate=false -", "could accuse 2 running instances")
		s.takes("old", "!pack")
		s.says(cli.ExitOK, "deviations", "could still accuse 2 running instances", "spex spec migrate")
		s.takes("young", "init", "pay")
		s.says(cli.ExitOK, beginSale, "moved 4 instances")
		s.takes("second", "pay", "pack")
		s.takes("young", "ship")
	})
	run("commands that stopped half way", func(s rollingShop) {
		c := s.with(salePacks).client()
		s.must(c.ChangeRollout(s.Context(), &spexv1.ChangeRolloutRequest{Spec: "sale", Action: spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN, Document: s.sh.stdin}))
		s.says(cli.ExitOK, beginSale, "unchanged", "moved 1 instance")
		s.must(c.ChangeRollout(s.Context(), &spexv1.ChangeRolloutRequest{Spec: "sale", Action: spexv1.RolloutAction_ROLLOUT_ACTION_FINISH}))
		s.says(cli.ExitOK, finishSale, "unchanged", "moved 1 instance")
	})
	run("a held step", func(s rollingShop) {
		s.takes("old", "sign --after shipping")
		s.with(salePacks).says(cli.ExitNo, beginSale, "run the command again")
		s.takes("old", "ship --request-id shipping")
		s.says(cli.ExitOK, beginSale)
	})
	run("a source is behind", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, beginSale)
		s.must(s.client().SetWatermark(s.Context(), &spexv1.SetWatermarkRequest{Source: "log", Specs: []string{"sale"}}))
		s.says(cli.ExitNo, finishSale, "the rollout stays open")
	})
	run("a source has just stopped", func(s rollingShop) {
		s.with(salePacks).says(cli.ExitOK, beginSale)
		mark := &spexv1.SetWatermarkRequest{Source: "log", Specs: []string{"sale"}, ReadUntil: timestamppb.New(time.Now().Add(-time.Minute))}
		s.must(s.client().SetWatermark(s.Context(), mark))
		s.says(cli.ExitNo, finishSale, "the rollout stays open")
	})
	run("programs that apply their own file", func(s rollingShop) {
		old, next := s.client(), s.client()
		s.must(old.ApplyYAML(s.Context(), "old", []byte(s.sh.stdin)))
		s.with(salePacks).says(cli.ExitOK, beginSale)
		s.must(next.ApplyYAML(s.Context(), "new", []byte(s.sh.stdin)))
		s.must(old.Init(s.Context(), "sale", "a"))
		s.takes("a", "pay", "pack")
		s.says(cli.ExitOK, finishSale)
		s.must(next.Init(s.Context(), "sale", "b"))
		s.takes("b", "pay", "!ship")
	})
}
