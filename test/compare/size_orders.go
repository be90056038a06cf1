//go:build linux

package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"maps"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

const (
	// orderSteps is the number of steps of a finished order, its beginning included, and stuckSteps that of one that waits.
	orderSteps, stuckSteps = 8, 4
	// stuckEvery says that one order in so many waits.
	stuckEvery = 1000
	// inFlight is the number of concurrent steps of a load.
	inFlight = 256
)

// An order goes through orderStates; orderActions[i] leads to the state i. At the end it takes lateAction any number of times.
var (
	orderStates  = [orderSteps]string{"basket", "placed", "reserved", "paid", "picked", "packed", "shipped", "delivered"}
	orderActions = [orderSteps]string{"", "place", "reserve", "pay", "pick", "pack", "ship", "deliver"}
)

const lateAction, orderSpecName = "review", "order"

func orderSpec() *typesv1.Specification {
	last := orderStates[orderSteps-1]
	s := &typesv1.Specification{Name: orderSpecName, FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION}
	for i := 1; i < orderSteps; i++ {
		s.Transitions = append(s.Transitions, &typesv1.Transition{From: orderStates[i-1], Action: orderActions[i], To: orderStates[i]})
	}
	s.Transitions = append(s.Transitions, &typesv1.Transition{From: last, Action: lateAction, To: last})
	return s
}

// order is one of the orders that fill a server. All about it follows from its number, so nobody needs a list of them.
type order struct {
	id    string
	steps int
	// random goes on to give its metadata, and then the rest.
	random *rand.Rand
}

// orderOf returns the order with a number below total. Its id is a random UUID in the number's share of all UUIDs, so
// numbers and ids have the same order.
func orderOf(number, total int) order {
	o := order{steps: orderSteps, random: rand.New(rand.NewPCG(scramble(uint64(number)), uint64(total)))}
	if number%stuckEvery == stuckEvery-1 {
		o.steps = stuckSteps
	}
	share := uint64(1<<48) / uint64(total)
	o.id = makeUUID(4, uint64(number)*share+o.random.Uint64N(share), o.random)
	return o
}

// scramble makes unlike seeds of neighbouring numbers.
func scramble(n uint64) uint64 {
	high, low := bits.Mul64(n+1, 0x9e3779b97f4a7c15)
	return high ^ low
}

// makeUUID returns a UUID of a version that begins with 48 given bits, and is random otherwise.
func makeUUID(version byte, first uint64, random *rand.Rand) string {
	var id uuid.UUID
	binary.BigEndian.PutUint64(id[:], first<<16|random.Uint64()>>48)
	binary.BigEndian.PutUint64(id[8:], random.Uint64())
	id[6], id[8] = id[6]&0x0f|version<<4, id[8]&0x3f|0x80
	return id.String()
}

// metaKeys are the keys of an order's metadata, sorted.
var metaKeys = [...]string{"amount", "channel", "currency", "customer_id", "email", "payment_ref", "postcode", "trace_id"}

// metaValues returns a value for each of metaKeys. Keys and values have 200 bytes together, most of them random.
func metaValues(random *rand.Rand) [len(metaKeys)]string {
	const letters = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
	word := func(n int, from string) string {
		text := make([]byte, n)
		for i := range text {
			text[i] = from[random.IntN(len(from))]
		}
		return string(text)
	}
	trace := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, random.Uint64()), random.Uint64())
	return [...]string{
		strconv.Itoa(10_000 + random.IntN(90_000)), [...]string{"web", "app", "pos"}[random.IntN(3)], "EUR", makeUUID(4, random.Uint64(), random),
		word(13, letters[:26]) + "@example.com", "pay_" + word(23, letters), strconv.Itoa(10_000 + random.IntN(90_000)), hex.EncodeToString(trace),
	}
}

func metaOf(random *rand.Rand) map[string]string {
	meta := map[string]string{}
	for i, value := range metaValues(random) {
		meta[metaKeys[i]] = value
	}
	return meta
}

// sendStep sends a step of an order; step 0 begins it. The client gives it a request id.
func sendStep(ctx context.Context, c *client.Client, id string, step int, random *rand.Rand) (err error) {
	if step == 0 {
		_, err = c.Init(ctx, orderSpecName, id, client.WithMeta(metaOf(random)))
	} else {
		_, err = c.Transition(ctx, id, orderActions[step], orderStates[step])
	}
	return err
}

// sendOrders takes about count new orders to their end, and adds the acknowledged steps to sent. Some thousand orders are
// under way at a time, so each rests between its steps.
func sendOrders(ctx context.Context, c *client.Client, count int, sent *atomic.Int64) error {
	together := min(16, max(1, count/inFlight))
	return inParallel(ctx, max(1, count/together), func(ctx context.Context, _ int) error {
		random, ids := rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())), make([]string, together)
		for i := range ids {
			ids[i] = uuid.NewString()
		}
		for step := range orderSteps {
			for _, id := range ids {
				if err := sendStep(ctx, c, id, step, random); err != nil {
					return err
				}
				sent.Add(1)
			}
		}
		return nil
	})
}

// sendLateSteps sends one step each to about count finished orders of a filled server, in a random order.
func sendLateSteps(ctx context.Context, c *client.Client, count, total int, sent *atomic.Int64) error {
	share, turns := total/count, rand.Perm(count)
	return inParallel(ctx, count, func(ctx context.Context, i int) error {
		o := orderOf(turns[i]*share+rand.IntN(share), total)
		if o.steps < orderSteps {
			return nil
		}
		_, err := c.Transition(ctx, o.id, lateAction, orderStates[orderSteps-1])
		if err == nil {
			sent.Add(1)
		}
		return err
	})
}

// checkOrders reads samples of the orders of a filled server, the first and the last among them.
func checkOrders(ctx context.Context, c *client.Client, total int) error {
	numbers := []int{0, min(stuckEvery, total) - 1, total - 1}
	for range 200 {
		numbers = append(numbers, rand.IntN(total))
	}
	slices.Sort(numbers)
	return inParallel(ctx, len(numbers), func(ctx context.Context, i int) error {
		o := orderOf(numbers[i], total)
		got, err := c.Get(ctx, o.id)
		if err != nil {
			return fmt.Errorf("order %d: %w", numbers[i], err)
		}
		in := got.GetInstance()
		if in.GetSeq() != uint64(o.steps) || in.GetState() != orderStates[o.steps-1] || !maps.Equal(in.GetMeta(), metaOf(o.random)) {
			return fmt.Errorf("order %d is not as it was written: %v", numbers[i], in)
		}
		return nil
	})
}

// inParallel calls do for the numbers below n, inFlight at a time, until the first error.
func inParallel(ctx context.Context, n int, do func(context.Context, int) error) error {
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var next atomic.Int64
	var work sync.WaitGroup
	for range min(n, inFlight) {
		work.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				if err := do(ctx, i); err != nil {
					fail(err)
				}
			}
		})
	}
	work.Wait()
	return context.Cause(ctx)
}
