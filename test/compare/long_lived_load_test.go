//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/testkit/busy"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// headBytes is about the size of the head of a long record.
	headBytes = 4_000
	// recordsShare says which part of --instance-cache bounds the records: a third.
	recordsShare = 3
	// A wallet begins with 1 to 2 times extraSteps beyond its history. So the wallets do not complete their pieces together.
	extraSteps = 32
	// bankBatch is the number of measured steps in a request.
	bankBatch = 20
)

// longWallet makes the correct steps of one wallet, in order and about a minute apart.
type longWallet struct {
	id           string
	at           time.Time
	cents, steps int
}

func (w *longWallet) next(random *rand.Rand) *spexv1.TransitionRequest {
	w.steps++
	w.at = w.at.Add(30*time.Second + time.Duration(random.IntN(60e6))*time.Microsecond)
	step := &spexv1.TransitionRequest{
		Id: w.id, RequestId: uuid.Must(uuid.NewV7()).String(), EventTime: timestamppb.New(w.at),
		Sender:  &typesv1.Sender{Service: "payments", Release: "1.0.0", Replica: fmt.Sprint("payments-", random.IntN(8))},
		TraceId: fmt.Sprintf("%016x%016x", random.Uint64(), random.Uint64()),
	}
	amount := 1 + random.IntN(100_000)
	switch {
	case w.steps == 1:
		step.Action = "open"
	case random.IntN(2) == 0:
		step.Action = "deposit"
		w.cents += amount
	default:
		step.Action = "withdraw"
		w.cents -= amount
	}
	step.Data = map[string]string{"amount": strconv.Itoa(amount), "balance": strconv.Itoa(w.cents)}
	return step
}

// bank is a server with one shard, whose wallets all have full histories.
type bank struct {
	node    *node
	history int
	wallets []longWallet
	random  *rand.Rand
}

// newBank starts an empty server. Call fill, then shrinkCache, then measure.
func newBank(b *testing.B, s *system, wallets, history int) *bank {
	n, err := s.newNode(filepath.Join(b.TempDir(), "node"), 0)
	b.Cleanup(n.kill)
	check(b, err)
	_, err = n.start(b.Context(), "--shards", "1")
	check(b, err)
	_, err = n.api.ApplyYAML(b.Context(), "wallet.yaml", fmt.Appendf(nil, "%shistory_limit: %d\n", busy.Balances, history))
	check(b, err)
	return &bank{node: n, history: history, wallets: make([]longWallet, wallets), random: rand.New(rand.NewPCG(1, 0))}
}

// fill sends the histories wallet by wallet, which is cheap for every build.
func (k *bank) fill(ctx context.Context) error {
	began := time.Now().AddDate(-1, 0, 0)
	for i := range k.wallets {
		w := &k.wallets[i]
		*w = longWallet{id: fmt.Sprintf("wallet-%07d", i), at: began, cents: 100_000_000}
		if _, err := k.node.api.Init(ctx, busy.Spec, w.id, client.WithEventTime(began)); err != nil {
			return err
		}
		// Each batch gets its request ids just before it is sent. Once Spex has forgotten an id, it refuses all of the same millisecond.
		for left := k.history + extraSteps + k.random.IntN(extraSteps); left > 0; left -= client.MaxBatch {
			steps := make([]*spexv1.TransitionRequest, min(left, client.MaxBatch))
			for n := range steps {
				steps[n] = w.next(k.random)
			}
			if _, err := k.send(ctx, steps, client.MaxBatch); err != nil {
				return err
			}
		}
	}
	return k.node.awaitCalm(ctx)
}

// shrinkCache restarts the server with a cache that holds the heads of a tenth of the wallets.
func (k *bank) shrinkCache(ctx context.Context) error {
	server := k.node.servers[0]
	if err := server.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-server.Done():
	case <-time.After(startPatience):
		return errors.New("the filled server does not stop")
	}
	k.node.kill()
	cache := len(k.wallets) / 10 * headBytes * recordsShare
	_, err := k.node.start(ctx, "--shards", "1", "--instance-cache", strconv.Itoa(cache))
	return err
}

// send sends steps, one batch at a time, and returns how long each batch took.
func (k *bank) send(ctx context.Context, steps []*spexv1.TransitionRequest, batch int) (took []time.Duration, err error) {
	for some := range slices.Chunk(steps, batch) {
		began := time.Now()
		results, err := k.node.api.TransitionBatch(ctx, some)
		if err != nil {
			return nil, err
		}
		took = append(took, time.Since(began))
		for _, result := range results {
			if err := client.ResultError(result); err != nil {
				return nil, err
			}
		}
	}
	return took, nil
}

// measure sends steps to random wallets. It returns the cost of one, with the checkpoints and compactions that follow.
func (k *bank) measure(ctx context.Context, count int) (figures, error) {
	steps := make([]*spexv1.TransitionRequest, count)
	for n := range steps {
		steps[n] = k.wallets[k.random.IntN(len(k.wallets))].next(k.random)
	}
	return k.node.cluster.count(ctx, float64(count), func() ([]time.Duration, error) {
		took, err := k.send(ctx, steps, bankBatch)
		return took, errors.Join(err, k.node.awaitCalm(ctx))
	})
}

// verify returns an error if a saving may come from a lost step, a short history or a rule that is not checked.
func (k *bank) verify(ctx context.Context) error {
	for _, w := range k.wallets {
		if err := k.expect(ctx, w, "ok"); err != nil {
			return err
		}
	}
	w := &k.wallets[0]
	kept := 0
	for _, err := range k.node.api.History(ctx, w.id) {
		if err != nil {
			return err
		}
		kept++
	}
	if kept != k.history {
		return fmt.Errorf("%s keeps %d steps, want %d", w.id, kept, k.history)
	}
	w.cents++
	if _, err := k.node.api.TransitionBatch(ctx, []*spexv1.TransitionRequest{w.next(k.random)}); err != nil {
		return err
	}
	return k.expect(ctx, *w, "forbidden")
}

func (k *bank) expect(ctx context.Context, w longWallet, conformance string) error {
	resp, err := k.node.api.Get(ctx, w.id)
	if err != nil {
		return err
	}
	in, seq := resp.GetInstance(), uint64(1+w.steps)
	if in.GetSeq() != seq || in.GetConformance() != conformance {
		return fmt.Errorf("%s is %q at step %d, want %q at step %d", w.id, in.GetConformance(), in.GetSeq(), conformance, seq)
	}
	return nil
}
