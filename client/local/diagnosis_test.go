package local_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/internal/testkit/long"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const plantedSpec = `
name: order
model: specification
transitions: [[cart, buy, open], [cart, reorder, open], [cart, gift, open], [cart, quote, open], [open, pay, paid], [paid, ship, shipped]]
`

// plantedOrder has what may or may not be the cause of an unpaid shipment.
type plantedOrder struct {
	service, release, replica, provider, carrier, grams, opening, releaseBefore int
}

// plantedCauses says, by the beginning of the difference that should be found, which orders have the cause.
var plantedCauses = map[string]func(plantedOrder) bool{
	"service  = s0":        func(o plantedOrder) bool { return o.service == 0 },
	"release  = v0":        func(o plantedOrder) bool { return o.release == 0 },
	"replica  = v1-0":      func(o plantedOrder) bool { return o.release == 1 && o.replica == 0 },
	"meta provider = p0":   func(o plantedOrder) bool { return o.provider == 0 },
	"data carrier = c0":    func(o plantedOrder) bool { return o.carrier == 0 },
	"data grams >=":        func(o plantedOrder) bool { return o.grams > 8500 },
	"step_before  = gift":  func(o plantedOrder) bool { return o.opening == 2 },
	"release_before  = v0": func(o plantedOrder) bool { return o.releaseBefore == 0 },
}

// diagnosePlanted runs 300 orders. 30 of them are shipped unpaid, and 24 of these are drawn from the orders with a cause.
func diagnosePlanted(t *testing.T, seed uint64, hasCause func(plantedOrder) bool) *spexv1.DiagnoseResponse {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil && !errors.As(err, new(*client.DeviationError)) {
			t.Fatal(err)
		}
	}
	m, err := local.Open(ctx, local.Options{})
	must(m, err)
	defer m.Close()
	must(m.ApplyYAML(ctx, "order.yaml", []byte(plantedSpec)))
	random := rand.New(rand.NewPCG(seed, 0))
	draw := func() plantedOrder {
		return plantedOrder{random.IntN(4), random.IntN(4), random.IntN(3), random.IntN(9), random.IntN(5), random.IntN(10_000), random.IntN(4), random.IntN(4)}
	}
	senderOf := func(o plantedOrder) client.StepOption {
		return client.WithSender(&client.Sender{Service: fmt.Sprint("s", o.service), Release: fmt.Sprint("v", o.release), Replica: fmt.Sprint("v", o.release, "-", o.replica)})
	}
	for i, n := range random.Perm(300) {
		id, o := fmt.Sprint("order-", i), draw()
		for n < 24 && !hasCause(o) {
			o = draw()
		}
		meta := map[string]string{"provider": fmt.Sprint("p", o.provider), "number": fmt.Sprint(i)}
		for _, values := range []int{2, 3, 10, 50} {
			meta[fmt.Sprint("noise", values)] = fmt.Sprint("n", random.IntN(values))
		}
		must(m.Init(ctx, "order", id, client.WithMeta(meta)))
		opener := draw()
		opener.release = o.releaseBefore
		must(m.Transition(ctx, id, []string{"buy", "reorder", "gift", "quote"}[o.opening], "open", senderOf(opener)))
		if n >= 30 {
			must(m.Transition(ctx, id, "pay", "paid", senderOf(draw())))
		}
		data := map[string]string{"carrier": fmt.Sprint("c", o.carrier), "grams": fmt.Sprint(o.grams)}
		must(m.Transition(ctx, id, "ship", "shipped", senderOf(o), client.WithData(data)))
	}
	list, err := m.Deviations(ctx, "order", 0)
	must(list, err)
	resp, err := m.Diagnose(ctx, &spexv1.DiagnoseRequest{Id: list.GetList()[0].GetId()})
	if err != nil || resp.GetAffected().GetInstances() != 30 {
		t.Fatalf("%v, %v", resp, err)
	}
	return resp
}

func TestAPlantedCauseStandsFirst(t *testing.T) {
	long.OnlyOnce(t)
	for want, hasCause := range plantedCauses {
		first, alone := 0, 0
		for seed := range uint64(20) {
			found := diagnosePlanted(t, seed, hasCause).GetDifferences()
			if len(found) > 0 && strings.HasPrefix(fmt.Sprintln(found[0].Kind, found[0].Field, found[0].Relation, found[0].Value), want) {
				first++
			}
			if len(found) == 1 {
				alone++
			}
		}
		t.Logf("%s: first in %d of 20 seeds, alone in %d", want, first, alone)
		if first < 19 || alone < 19 {
			t.Fail()
		}
	}
}

func TestNoCauseIsMadeUp(t *testing.T) {
	long.InGate(t)
	claims := 0
	for seed := range uint64(20) {
		resp := diagnosePlanted(t, seed, func(plantedOrder) bool { return true })
		if !strings.Contains(resp.GetLines()[0], "nothing stands out") {
			claims++
		}
	}
	t.Logf("something is claimed in %d of 20 seeds", claims)
	if claims > 1 {
		t.Fail()
	}
}
