package serve

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/server"
	"github.com/spexio/spex/spec"
)

const demoSpec = `name: order
model: specification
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

type demoStep struct{ action, state, amount string }

var (
	// demoRuns are runs that the specification allows.
	demoRuns = [][]demoStep{
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {"ship", "shipped", ""}, {"deliver", "delivered", ""}},
		{{"checkout", "pending", ""}, {"cancel", "cancelled", ""}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {"refund", "refunded", "100.00"}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {"ship", "shipped", ""}, {"return", "refunded", ""}},
	}
	// demoBugs are runs that the specification forbids, as a faulty release might produce them.
	demoBugs = [][]demoStep{
		{{"checkout", "pending", ""}, {"ship", "shipped", ""}, {"deliver", "delivered", ""}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {"pay", "paid", "100.00"}, {"ship", "shipped", ""}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {spec.Internal, "in_review", ""}, {"ship", "shipped", ""}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}, {"refund", "refunded", "60.00"}, {"refund", "refunded", "60.00"}},
		{{"checkout", "pending", ""}, {"pay", "paid", "100.00"}},
	}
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
	cli.Printf(a.Stdout, "\ndemo: orders run, one in five with a bug; what violates the specification \"order\" is printed here\n\n")
	printNextCommands(a, addrs[0])
	overdue, stop := watchOverdue(ctx, c)
	defer stop()
	for i := 0; ctx.Err() == nil; i++ {
		run := demoRuns[rand.N(len(demoRuns))]
		if i%5 == 1 {
			run = demoBugs[i/5%len(demoBugs)]
		}
		if err := demoOrder(ctx, a, c, run); err != nil {
			return err
		}
		timer := time.NewTimer(300 * time.Millisecond)
		select {
		case <-timer.C:
		case r := <-overdue:
			cli.Printf(a.Stdout, "%s  %s  in %s  overdue\n          %s\n", a.Now().Format("15:04:05"), r.GetInstance(), r.GetState(), r.GetExplanation())
		case <-ctx.Done():
			timer.Stop()
		}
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

func demoOrder(ctx context.Context, a *cli.App, c *client.Client, run []demoStep) error {
	id := "order-" + uuid.NewString()[:8]
	if _, err := c.Init(ctx, "order", id); err != nil {
		return err
	}
	for _, step := range run {
		data := map[string]string{}
		if step.amount != "" {
			data["amount"] = step.amount
		}
		resp, err := c.Transition(ctx, id, step.action, step.state, client.WithData(data), client.WithVerdictWait(5*time.Second))
		var deviation *client.DeviationError
		if err != nil && !errors.As(err, &deviation) {
			return err
		}
		if resp.GetConformance() != client.ConformanceOK {
			showDeviation(a, resp)
		}
	}
	return nil
}

func showDeviation(a *cli.App, r *spexv1.StepResponse) {
	cli.Printf(a.Stdout, "%s  %s  seq %d  %s --[%s]-> %s  %s\n", a.Now().Format("15:04:05"), r.GetId(), r.GetSeq(),
		r.GetFromState(), r.GetAction(), r.GetState(), r.GetConformance())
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
		{"spex deviations", "what deviated or violated a rule, and how often"},
		{"spex model get order", "how often each step happened"},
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
