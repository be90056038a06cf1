//go:build linux

package main

import (
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/sys/signal"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// A paced load has pace steps a second in total, from pacedClients clients with pacedOrders orders under way in total.
	pace, pacedClients, pacedOrders = 400, 10, 250
	// A load of batches has batchCount batches of batchSteps steps.
	batchCount, batchSteps = 200, 480
)

// countedLoad sends a fixed amount of work from this process, so that its counts repeat.
type countedLoad func(ctx context.Context, c *cluster, duration time.Duration) (figures, error)

// dialForOrders returns a client of a settled cluster that has sent steps to all shards. It is closed when ctx ends.
func (c *cluster) dialForOrders(ctx context.Context) (*client.Client, error) {
	api, err := client.Dial(ctx, client.Options{Addresses: c.ports.client, Spread: true})
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = api.Close() })
	if err := (&grower{cluster: c, api: api}).awaitSettled(ctx); err != nil {
		return nil, err
	}
	if _, err := api.ApplySpecification(ctx, orderSpec()); err != nil {
		return nil, err
	}
	return api, sendOrders(ctx, api, 128, new(atomic.Int64))
}

// inBatches sends one batch at a time, so that none share a log entry by chance. So many orders take turns: with 1, a batch has whole orders.
// With timed, the steps have event times.
func inBatches(orders int, timed bool) countedLoad {
	return func(ctx context.Context, c *cluster, _ time.Duration) (figures, error) {
		api, err := c.dialForOrders(ctx)
		if err != nil {
			return figures{}, err
		}
		random := rand.New(rand.NewPCG(1, 1))
		steps := make([]*spexv1.TransitionRequest, batchCount*batchSteps)
		for i := range steps {
			if step := i / orders % orderSteps; step == 0 {
				steps[i] = &spexv1.TransitionRequest{Id: uuid.NewString(), Begins: true, Spec: orderSpecName, Meta: metaOf(random)}
			} else {
				steps[i] = &spexv1.TransitionRequest{Id: steps[i-orders].Id, Action: orderActions[step], ToState: orderStates[step]}
			}
			if timed {
				steps[i].EventTime = timestamppb.Now()
			}
		}
		return c.count(ctx, float64(len(steps)), func() (took []time.Duration, _ error) {
			for batch := range slices.Chunk(steps, batchSteps) {
				began := time.Now()
				results, err := api.TransitionBatch(ctx, batch)
				took = append(took, time.Since(began))
				for _, r := range results {
					if err == nil {
						err = client.ResultError(r)
					}
				}
				if err != nil {
					return nil, err
				}
			}
			return took, nil
		})
	}
}

// sender is a client of a paced load. Step 0 begins an order.
type sender func(ctx context.Context, id string, step int, random *rand.Rand) error

// arrivals returns random times for the steps of a paced load, the same in each run. It rounds the duration up, so that all orders end.
func arrivals(duration time.Duration) []time.Duration {
	const round = pacedOrders * orderSteps
	times := make([]time.Duration, round*int(math.Ceil(duration.Seconds()*pace/round)))
	random := rand.New(rand.NewPCG(1, 1))
	for i := range times {
		times[i] = time.Duration(random.Int64N(int64(len(times)) * int64(time.Second/pace)))
	}
	for ofClient := range slices.Chunk(times, len(times)/pacedClients) {
		slices.Sort(ofClient)
	}
	return times
}

// sendPaced gives each sender its share of the arrivals, at which its orders take turns. A slow call delays only its own order.
func sendPaced(ctx context.Context, senders []sender, times []time.Duration) ([]time.Duration, error) {
	const ordersEach = pacedOrders / pacedClients
	took, began := make([]time.Duration, len(times)), time.Now()
	return took, inParallel(ctx, pacedOrders, func(ctx context.Context, lane int) error {
		who := lane / ordersEach
		first := who*len(times)/pacedClients + lane%ordersEach
		random := rand.New(rand.NewPCG(1, uint64(lane)))
		var id string
		for n := range len(times) / pacedOrders {
			if n%orderSteps == 0 {
				id = uuid.NewString()
			}
			i := first + n*ordersEach
			if err := signal.Sleep(ctx, times[i]-time.Since(began)); err != nil {
				return err
			}
			called := time.Now()
			if err := senders[who](ctx, id, n%orderSteps, random); err != nil {
				return err
			}
			took[i] = time.Since(called)
		}
		return nil
	})
}

// pacedCalls is the paced load of calls that wait for their responses.
func pacedCalls(ctx context.Context, c *cluster, duration time.Duration) (f figures, err error) {
	senders := make([]sender, pacedClients)
	for i := range senders {
		if senders[i], err = c.dialCaller(ctx, i); err != nil {
			return f, err
		}
	}
	times := arrivals(duration)
	return c.count(ctx, float64(len(times)), func() ([]time.Duration, error) { return sendPaced(ctx, senders, times) })
}

// dialCaller returns a sender of pacedCalls, which is closed when ctx ends. etcd gets puts of 256 bytes, as from 'spex bench'.
func (c *cluster) dialCaller(ctx context.Context, i int) (sender, error) {
	if !c.isEtcd {
		api, err := c.dialForOrders(ctx)
		return func(ctx context.Context, id string, step int, random *rand.Rand) error {
			return sendStep(ctx, api, id, step, random)
		}, err
	}
	conn, err := grpc.NewClient("passthrough:///"+c.ports.client[i%members], grpc.WithNoProxy(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	conn.Connect()
	value := protowire.AppendBytes(protowire.AppendTag(nil, 2, protowire.BytesType), make([]byte, 256))
	return func(ctx context.Context, id string, _ int, _ *rand.Rand) error {
		put := wrapperspb.String(id) // a PutRequest has its key in field 1, and its value in field 2
		put.ProtoReflect().SetUnknown(value)
		return conn.Invoke(ctx, "/etcdserverpb.KV/Put", put, &emptypb.Empty{})
	}, nil
}

// pacedAsync is the paced load of asynchronous calls. etcd has none, and gets those of pacedCalls.
func pacedAsync(ctx context.Context, c *cluster, duration time.Duration) (figures, error) {
	if c.isEtcd {
		return pacedCalls(ctx, c, duration)
	}
	var clients []*client.Client
	var senders []sender
	var waiting atomic.Int64
	for range pacedClients {
		api, err := c.dialForOrders(ctx)
		if err != nil {
			return figures{}, err
		}
		clients = append(clients, api)
		senders = append(senders, func(ctx context.Context, id string, step int, random *rand.Rand) error {
			waiting.Add(int64(api.AsyncStats().Waiting))
			if step == 0 {
				return api.InitAsync(ctx, orderSpecName, id, client.WithMeta(metaOf(random)))
			}
			return api.TransitionAsync(ctx, id, orderActions[step], orderStates[step])
		})
	}
	times := arrivals(duration)
	f, err := c.count(ctx, float64(len(times)), func() ([]time.Duration, error) {
		took, err := sendPaced(ctx, senders, times)
		for _, api := range clients {
			err = errors.Join(err, api.Flush(ctx))
			if api.AsyncStats().Failed > 0 {
				return nil, errors.Join(err, errors.New("asynchronous calls have failed"))
			}
		}
		return took, err
	})
	// The client does not tell when a call is answered. By Little's law, the mean wait is the mean queue over the rate.
	queue := float64(waiting.Load()) / float64(len(times))
	f.queued = 1000 * queue / (pace / pacedClients)
	return f, err
}
