package serve

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/server"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const demoSpec = `name: order
transitions:
  - {from: cart, action: checkout, to: pending}
  - {from: pending, action: pay, to: paid}
  - {from: pending, action: cancel, to: cancelled}
  - {from: paid, action: ship, to: shipped}
  - {from: paid, action: refund, to: refunded}
  - {from: shipped, action: deliver, to: delivered}
  - {from: shipped, action: return, to: refunded}
  - {from: refunded, action: refund, to: refunded}
data: {amount: number}
rules:
  - name: refunds-covered
    description: Refunds never exceed the payment.
    action: refund
    require: sum.refund.amount + data.amount <= sum.pay.amount
  - name: ship-or-refund
    description: No paid order is forgotten.
    action: pay
    expect: [ship, refund]
    within: 5s
`

// The demo counts in orders. A round has each bug once, and demoPaysTwice is the order with the second one.
const (
	demoRound     = 25
	demoPaysTwice = 6
)

// runDemo runs orders until ctx ends, some of them with a bug.
func runDemo(ctx context.Context, a *cli.App, nodes []*server.Server, files *client.TLSFiles) error {
	var addrs []string
	for _, s := range nodes {
		addrs = append(addrs, s.Addr())
	}
	c, err := client.Dial(ctx, client.Options{Addresses: addrs, Namespace: a.Namespace(), Timeout: a.Options.Timeout, TLSFiles: files})
	if err != nil {
		return err
	}
	defer c.Close()
	if _, err := c.ApplyYAML(ctx, "order.yaml", []byte(demoSpec)); err != nil {
		return err
	}
	if err := demoPast(ctx, c); err != nil {
		return err
	}
	cli.Printf(a.Stdout, "\ndemo: orders run, one in five with a bug; every new deviation from the specification \"order\" is printed here\n\n")
	printNextCommands(a, addrs[0])
	overdue, stop := watchOverdue(ctx, c)
	defer stop()
	random := rand.New(rand.NewPCG(rand.Uint64(), 0))
	for i := 0; ctx.Err() == nil; i++ {
		run := demoRuns[random.IntN(len(demoRuns))]
		if i%5 == 1 && i != demoPaysTwice+demoRound {
			run = demoBugs[i/5%len(demoBugs)]
		}
		if err := demoOrder(ctx, a, c, run.order(random)); err != nil {
			return err
		}
		if err := demoFix(ctx, a, c, i); err != nil {
			return err
		}
		timer := time.NewTimer(300 * time.Millisecond)
		select {
		case <-timer.C:
		case r := <-overdue:
			cli.Printf(a.Stdout, "%s  %s  in %s  %s\n          %s\n", a.Now().Format("15:04:05"), r.GetInstance(), r.GetState(), triage.FindingCaption(r.GetFinding()), r.GetExplanation())
		case <-ctx.Done():
			timer.Stop()
		}
	}
	return nil
}

// demoFix tells the story of a bug that comes back, after the order with this number. The shop marks the double payment
// as fixed after the first round. The second round lacks it, and the third has it again. A decision of the user stays.
func demoFix(ctx context.Context, a *cli.App, c *client.Client, order int) error {
	fixes := order == demoRound
	if !fixes && order != demoPaysTwice+2*demoRound {
		return nil
	}
	resp, err := c.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Spec: "order", Kinds: []string{triage.Step}})
	if err != nil {
		return err
	}
	for _, d := range resp.GetList() {
		if t := d.GetTransition(); t.GetFrom() != "paid" || t.GetAction() != "pay" || t.GetTo() != "paid" {
			continue
		}
		var what string
		switch state := d.GetState(); {
		case fixes && (state == triage.Open || state == triage.Back):
			mark := &spexv1.MarkDeviationsRequest{Ids: []string{d.GetId()}, State: triage.Fixed, Owner: "shop team", Note: "longer timeout"}
			if _, err := c.MarkDeviations(ctx, mark); err != nil {
				return err
			}
			what = "fixed\n          The shop team believes that a longer timeout ends the double payments: spex deviations mark fixed " + d.GetId()
		case !fixes && state == triage.Back:
			what = "back\n          It has happened again after it was marked as fixed, and now stands first in 'spex deviations'."
		default:
			continue
		}
		cli.Printf(a.Stdout, "%s  deviation %s  %s  %s\n", a.Now().Format("15:04:05"), d.GetId(), triage.Caption(d), cli.Painted(what))
	}
	return nil
}

// watchOverdue follows the deadlines that pass: no response has them, since the step is missing. The watch fails only if the
// cluster does, which the orders report.
func watchOverdue(ctx context.Context, c *client.Client) (reports <-chan client.Report, stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	out := make(chan client.Report)
	var watching sync.WaitGroup
	watching.Go(func() {
		for r, err := range c.Watch(ctx, client.WatchOptions{Specs: []string{"order"}, Kinds: []typesv1.ReportKind{client.ReportRuleOverdue}}) {
			if err != nil {
				continue
			}
			select {
			case out <- r:
			case <-ctx.Done():
			}
		}
	})
	return out, func() { cancel(); watching.Wait() }
}

// demoPast stores the orders with which the demo begins, so that each cause can be told from chance at once.
func demoPast(ctx context.Context, c *client.Client) error {
	before, steps := pastOrders()
	if _, err := demoSteps(ctx, c, before); err != nil {
		return err
	}
	for part := range slices.Chunk(steps, client.MaxBatch) {
		if _, err := demoSteps(ctx, c, part); err != nil {
			return err
		}
	}
	return nil
}

// demoSteps stores steps, and returns the responses for those that deviate.
func demoSteps(ctx context.Context, c *client.Client, steps []*spexv1.TransitionRequest) (deviating []*spexv1.StepResponse, err error) {
	results, err := c.TransitionBatch(ctx, steps)
	if err != nil {
		return nil, err
	}
	for _, r := range results {
		if r.GetError() != nil {
			return nil, client.ResultError(r)
		}
		if r.GetResponse().GetConformance() == client.ConformanceForbidden {
			deviating = append(deviating, r.GetResponse())
		}
	}
	return deviating, nil
}

// demoThread names the one thread in which each replica of the demo takes the steps of an order.
const demoThread = "shop#1"

func demoOrder(ctx context.Context, a *cli.App, c *client.Client, steps []*spexv1.TransitionRequest) error {
	for _, step := range steps {
		step.Process = demoThread
	}
	for len(steps) > 0 {
		// Each step has its own time. Only the steps of a race go together, since a slow machine could part them by over a second.
		together := 1
		if len(steps) > 1 && isRace(steps[0], steps[1]) {
			together = 2
		}
		deviating, err := demoSteps(ctx, c, steps[:together])
		if err != nil {
			return err
		}
		steps = steps[together:]
		for _, resp := range deviating {
			showDeviation(a, resp)
		}
	}
	return nil
}

func showDeviation(a *cli.App, r *spexv1.StepResponse) {
	title := triage.StepCaption(r.GetConformance(), model.Transition{From: r.GetFromState(), Action: r.GetAction(), To: r.GetState()})
	for _, f := range r.GetFindings() {
		if f.GetKind() == client.ReportRuleBroken {
			title = triage.FindingCaption(f)
		}
	}
	cli.Printf(a.Stdout, "%s  %s  seq %d  %s\n", a.Now().Format("15:04:05"), r.GetId(), r.GetSeq(), title)
	if text := r.GetExplanation(); text != "" {
		cli.Printf(a.Stdout, "          %s\n", text)
	}
}

// printNextCommands prints commands to try from another terminal.
func printNextCommands(a *cli.App, addr string) {
	cli.Println(a.Stdout, "Try from another terminal (spex is `go run ./cmd/spex` in a checkout):")
	if addr != cli.DefaultAddr {
		cli.Printf(a.Stdout, "  export SPEX_ADDR=%s\n", addr)
	}
	for _, line := range [][2]string{
		{"spex deviations", "what is wrong, and how often"},
		{"spex deviations ID", "its cause: a release, a provider, or a race"},
		{"spex spec get order", "the specification with its rules"},
		{"spex instance list --limit 5", "some orders"},
		{"spex instance get ID", "one order with its history"},
		{"spex cluster status", "nodes, shards, leaders, lag"},
		{"spex bench --duration 5s", "how fast this machine is"},
	} {
		cli.Printf(a.Stdout, "  %-34s %s\n", line[0], line[1])
	}
	cli.Println(a.Stdout, "Stop with Ctrl-C.")
	cli.Println(a.Stdout, "")
}
