//go:build unix

package inproc

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var affectedEvery = flag.Int("list.affected-every", 100, "one in so many instances of BenchmarkPageOfADeviation is affected")

func usedProcessorTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

func randomTrace(context.Context) string {
	var id [16]byte
	binary.BigEndian.PutUint64(id[:], rand.Uint64())
	binary.BigEndian.PutUint64(id[8:], rand.Uint64())
	return hex.EncodeToString(id[:])
}

// BenchmarkStepsWithSenders reports the processor time of three servers and their client for a step, and the factor for a step with a
// sender and a trace. Each kind has its own cluster, and the two take turns, since the speed of a machine varies.
func BenchmarkStepsWithSenders(b *testing.B) {
	const callers, sales = 256, 8
	actions := []string{"pay", "ship", "track", "track", "track", "track", "close"}
	stamped := client.Options{
		Sender:  &client.Sender{Service: "checkout", Release: "2.14.3", Replica: "checkout-7d9f8b6c5d-x2k4p"},
		TraceID: randomTrace,
	}
	var clients []*client.Client
	for _, opts := range []client.Options{{Sender: &client.Sender{}}, stamped} {
		cl := Start(b, Options{Loopback: true}).ClientWith(opts)
		tracedShop{b, cl}.apply("")
		clients = append(clients, cl)
	}
	sell := func(cl *client.Client) error {
		id := requestID()
		_, err := cl.Init(b.Context(), "sale", id)
		for i := 0; i < len(actions) && err == nil; i++ {
			_, err = cl.Transition(b.Context(), id, actions[i], "")
		}
		return err
	}
	var used [2]time.Duration
	for b.Loop() {
		for _, kind := range rand.Perm(len(clients)) {
			before := usedProcessorTime(b)
			var programs sync.WaitGroup
			for range callers {
				programs.Go(func() {
					for range sales {
						if err := sell(clients[kind]); err != nil {
							b.Error(err)
						}
					}
				})
			}
			programs.Wait()
			used[kind] += usedProcessorTime(b) - before
		}
	}
	b.ReportMetric(float64(used[0])/float64(b.N*callers*sales*(1+len(actions))), "cpu-ns/plain-step")
	b.ReportMetric(float64(used[1])/float64(used[0]), "factor")
}

// BenchmarkPageOfADeviation makes the calls for the page of a deviation one after the other, on a server with eight shards.
func BenchmarkPageOfADeviation(b *testing.B) {
	ctx := b.Context()
	s := tracedShop{b, Start(b, Options{Nodes: 1, Replicas: 1, Shards: 8, Loopback: true}).Client()}
	s.apply("")
	var steps []*spexv1.TransitionRequest
	for i := range *listedInstances {
		begin := &spexv1.TransitionRequest{Id: fmt.Sprint("sale-", i), Spec: "sale", Begins: true, Meta: map[string]string{"provider": fmt.Sprint("p", i%10)}}
		if i%*affectedEvery != 0 {
			begin.Action = "pay"
		}
		steps = append(steps, begin, &spexv1.TransitionRequest{Id: begin.Id, Action: "ship", ToState: "shipped", Sender: &client.Sender{Release: fmt.Sprint(i % 7)}})
		if len(steps) == client.MaxBatch {
			s.must(s.cl.TransitionBatch(ctx, steps))
			steps = nil
		}
	}
	var took []time.Duration
	before := usedProcessorTime(b)
	for b.Loop() {
		began := time.Now()
		for _, occurrences := range []uint32{0, 10} {
			s.must(s.cl.FindDeviations(ctx, &spexv1.ListDeviationsRequest{Ids: []string{unpaidShipment}, OnlyList: true, Occurrences: occurrences}))
		}
		if d := s.diagnose(); len(d.Differences) == 0 || int(d.Affected.Instances) != *listedInstances / *affectedEvery {
			b.Fatal(d)
		}
		page, err := s.cl.ListAffected(ctx, &spexv1.ListAffectedRequest{Id: unpaidShipment, PageSize: 21})
		s.must(page, err)
		history(b, s.cl, page.Instances[0].Id)
		took = append(took, time.Since(began))
	}
	b.ReportMetric(float64((usedProcessorTime(b)-before).Milliseconds())/float64(b.N), "cpu-ms/op")
	b.ReportMetric(float64(slices.Max(took).Milliseconds()), "slowest-ms")
}
