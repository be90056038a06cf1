// Package longlived gives tests instances whose histories are so long that a store keeps them in pieces.
package longlived

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/spexio/spex/client"
)

const (
	// Count is the number of instances of a Set.
	Count = 4
	// firstSteps is how many steps an instance has after Begin.
	firstSteps = 200
	// remembered is a little less than the number of request ids that an instance keeps.
	remembered = 1000
	// retryEvery is the distance of the requests that Check repeats. It is a prime, so they have different places in their pieces.
	retryEvery = 73
	// patience is for a single call.
	patience = time.Minute
)

// ErrWrong marks a response that contradicts what was acknowledged. Other errors are those of failed calls.
var ErrWrong = errors.New("wrong response")

// Options describe a Set.
type Options struct {
	// Name begins the identifiers.
	Name string
	// Mark begins the data, "MARK-note-INSTANCE-SEQ.", and every other request id, "MARK-request-INSTANCE-SEQ.". The rest are UUIDs.
	// Without a mark, steps have no data and only UUIDs, which all releases accept.
	Mark string
	// Heavy adds about 500 bytes to the data of each step.
	Heavy bool
}

// Set is some instances, and what was acknowledged of them. Those with odd numbers are trimmed by their history_limit. A Set is not safe
// for concurrent use.
type Set struct{ instances []*instance }

type instance struct {
	id, mark      string
	number, limit int
	heavy         bool
	// acked is the sequence number of the last acknowledged step.
	acked int
	// requests has the options of the steps by sequence number, also of a step whose call has failed.
	requests map[int][]client.StepOption
}

// Begin applies the specifications, and begins instances that are long when it returns.
func Begin(t testing.TB, m client.Manager, o Options) *Set {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s := &Set{}
	for i := range Count {
		in := &instance{id: fmt.Sprint(o.Name, "-", i), mark: o.Mark, heavy: o.Heavy, number: i, limit: 100_000, acked: 1, requests: map[int][]client.StepOption{}}
		if i%2 == 1 {
			in.limit = 150
		}
		spec := fmt.Sprint("diary-", in.limit)
		text := fmt.Sprintf("name: %s\nhistory_limit: %d\ntransitions: [{from: open, action: write, to: open}]\n", spec, in.limit)
		if o.Mark != "" {
			text += "data: {note: text, left: text, right: text}\n"
		} else {
			text += "model: learned\n"
		}
		if _, err := m.ApplyYAML(ctx, "diary.yaml", []byte(text)); err != nil {
			t.Fatal(err)
		}
		if _, err := m.Init(ctx, spec, in.id); err != nil {
			t.Fatal(err)
		}
		s.instances = append(s.instances, in)
	}
	s.Step(t, m, firstSteps-1)
	return s
}

// IDs returns the identifiers of the instances.
func (s *Set) IDs() (ids []string) {
	for _, in := range s.instances {
		ids = append(ids, in.id)
	}
	return ids
}

// each calls do for all instances concurrently.
func (s *Set) each(do func(*instance) error) error {
	errs := make([]error, len(s.instances))
	var work sync.WaitGroup
	for i, in := range s.instances {
		work.Go(func() {
			if err := do(in); err != nil {
				errs[i] = fmt.Errorf("the long instance %s, with %d acknowledged steps: %w", in.id, in.acked, err)
			}
		})
	}
	work.Wait()
	return errors.Join(errs...)
}

// Step has each instance take n steps. To be fast, it queues all but the last, whose sequence number acknowledges them.
func (s *Set) Step(t testing.TB, m client.Manager, n int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for _, in := range s.instances {
		for range n - 1 {
			in.acked++
			must(t, m.TransitionAsync(ctx, in.id, "write", "open", in.options(in.acked)...))
		}
	}
	must(t, m.Flush(ctx))
	must(t, s.each(func(in *instance) error { return in.step(ctx, m) }))
}

// KeepStepping has each instance take up to 20 steps a second, and repeat those that fail, until stop is called. No other method but
// InPieces may be called meanwhile. stop takes a last step, which must succeed, so no outcome stays unknown.
func (s *Set) KeepStepping(t testing.TB, m client.Manager) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var work sync.WaitGroup
	work.Go(func() {
		if err := s.each(func(in *instance) error { return in.stepUntilDone(ctx, m) }); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(work.Wait)
	return func() {
		t.Helper()
		cancel()
		work.Wait()
		if err := s.each(func(in *instance) error { return in.step(t.Context(), m) }); err != nil {
			t.Error(err)
		}
	}
}

func (in *instance) stepUntilDone(ctx context.Context, m client.Manager) error {
	for {
		err := in.step(ctx, m)
		if errors.Is(err, ErrWrong) {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(50 * time.Millisecond):
		}
	}
}

// step sends the step after the last acknowledged one.
func (in *instance) step(ctx context.Context, m client.Manager) error {
	seq := in.acked + 1
	if _, err := in.send(ctx, m, seq); err != nil {
		return err
	}
	in.acked = seq
	return nil
}

func (in *instance) newRequestID(seq int) string {
	if in.mark != "" && seq%2 == 0 {
		return fmt.Sprintf("%s-request-%d-%d.", in.mark, in.number, seq)
	}
	// uuid.NewV7 never goes back in time, as the clock of a test does.
	now := fmt.Sprintf("%012x", time.Now().UnixMilli())
	return now[:8] + "-" + now[8:] + "-7" + uuid.NewString()[15:]
}

func (in *instance) data(seq int) map[string]string {
	if in.mark == "" || seq == 1 {
		return nil
	}
	data := map[string]string{"note": fmt.Sprintf("%s-note-%d-%d.", in.mark, in.number, seq)}
	if in.heavy {
		data["left"] = fmt.Sprintf("l%0249d", seq)
		data["right"] = fmt.Sprintf("r%0249d", seq)
	}
	return data
}

// options has no expected sequence number, by which a shard would recognise a retry without its request id.
func (in *instance) options(seq int) []client.StepOption {
	if in.requests[seq] == nil {
		in.requests[seq] = []client.StepOption{
			client.WithRequestID(in.newRequestID(seq)),
			client.WithData(in.data(seq)),
			client.WithEventTime(time.Now()), // a queued step would get one, and the first release wants the same in a retry
		}
	}
	return in.requests[seq]
}

func (in *instance) send(ctx context.Context, m client.Manager, seq int) (duplicate bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	resp, err := m.Transition(ctx, in.id, "write", "open", in.options(seq)...)
	if err != nil {
		return false, judge(err)
	}
	if resp.GetSeq() != uint64(seq) {
		return false, fmt.Errorf("%w to step %d: %v", ErrWrong, seq, resp)
	}
	return resp.GetDuplicate(), nil
}

// judge marks the errors that no fault excuses.
func judge(err error) error {
	if errors.Is(err, client.ErrInstanceNotFound) || errors.As(err, new(*client.DeviationError)) {
		return fmt.Errorf("%w: %w", ErrWrong, err)
	}
	return err
}

// Check checks that retries of old requests are duplicates, and that the histories are what was acknowledged.
func (s *Set) Check(t testing.TB, m client.Manager) {
	t.Helper()
	if err := s.Retry(t.Context(), m); err != nil {
		t.Error(err)
	}
	if err := s.Compare(t.Context(), m); err != nil {
		t.Error(err)
	}
}

// Retry repeats requests of all ages that an instance must remember. Each must be a duplicate.
func (s *Set) Retry(ctx context.Context, m client.Manager) error {
	return s.each(func(in *instance) error {
		for seq := max(2, in.acked-remembered); seq <= in.acked; seq += retryEvery {
			duplicate, err := in.send(ctx, m, seq)
			if err != nil {
				return err
			}
			if !duplicate {
				return fmt.Errorf("%w: the retry of step %d is no duplicate", ErrWrong, seq)
			}
		}
		return nil
	})
}

// Compare compares the whole histories with what was acknowledged.
func (s *Set) Compare(ctx context.Context, m client.Manager, opts ...client.ReadOption) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return s.each(func(in *instance) error {
		seq := max(0, in.acked-in.limit)
		for step, err := range m.History(ctx, in.id, opts...) {
			if err != nil {
				return judge(err)
			}
			seq++
			same := step.GetSeq() == uint64(seq) && maps.Equal(step.GetData(), in.data(seq))
			if !same || step.GetVerdict() != client.VerdictOK {
				return fmt.Errorf("%w: in the place of step %d, the history has %v", ErrWrong, seq, step)
			}
		}
		if seq != in.acked {
			return fmt.Errorf("%w: the history ends at step %d", ErrWrong, seq)
		}
		return nil
	})
}
