package local

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/verdict/rules/compile"
)

const sale = `name: sale
model: specification
transitions: [[open, pay, paid], [paid, ship, sent], {in: any, action: [approve, refund]}]
rules: [{name: approved, action: refund, require: count.approve > 0}]
`

func TestHandlerHearsOfLateSteps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var heard []string
		handler := func(_ context.Context, e *client.Event) error {
			mu.Lock()
			defer mu.Unlock()
			text := fmt.Sprint(e.Operation, " ", e.ID, " ", e.Action)
			if e.Operation == "Withdrawn" {
				text += fmt.Sprint(" ", e.Response.GetSeq(), " ", e.Response.GetFindings()[0].GetKind(), " ", e.Err)
			}
			heard = append(heard, text)
			return nil
		}
		ctx, m := context.Background(), open(t, Options{ManagerOptions: client.ManagerOptions{Handler: handler}})
		defer closed(t, m)
		must(m.ApplySpecification(ctx, must(compile.Parse("sale.yaml", []byte(sale)))(t).Proto()))(t)
		synctest.Wait()
		ago := func(seconds time.Duration) client.StepOrInitOption {
			return client.WithEventTime(time.Now().Add(-seconds * time.Second))
		}
		for id, actions := range map[string][2]string{"a": {"pay", "ship"}, "b": {"approve", "refund"}} {
			must(m.Init(ctx, "sale", id, ago(30)))(t)
			must(m.Transition(ctx, id, actions[1], "", ago(10)))(t)
			must(m.Transition(ctx, id, actions[0], "", ago(20)))(t)
		}
		// Nothing passes a step with an expected number.
		must(m.Init(ctx, "sale", "c", ago(30)))(t)
		must(m.Transition(ctx, "c", "pay", "", ago(10), client.WithExpectedSeq(2)))(t)
		if err := m.TransitionAsync(ctx, "c", "pay", "", ago(20)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		synctest.Wait()
		mu.Lock()
		defer mu.Unlock()
		want := []string{
			"Dropped c pay", "Transition a ship", "Transition b refund",
			"Withdrawn a ship 2 REPORT_KIND_DEVIATION <nil>", "Withdrawn b refund 2 REPORT_KIND_RULE_BROKEN <nil>",
		}
		if slices.Sort(heard); !slices.Equal(heard, want) {
			t.Errorf("heard %q\nwant  %q", heard, want)
		}
	})
}
