package ingest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/ingest/source"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// rig is a pipeline between a scripted source and a cluster that keeps the rule of a batch.
type rig struct {
	*testing.T
	*Pipeline
	// Cluster stands for the methods that no test calls.
	Cluster
	stop  context.CancelFunc
	ended chan error
	// confirmed is the number of records that the last mark covered.
	confirmed atomic.Int64

	mu  sync.Mutex // guards the fields below
	log strings.Builder
	// fails decides about each step. noSpec makes the specification missing.
	fails  func(*spexv1.TransitionRequest) typesv1.Reason
	noSpec bool
	// id is the id of the cluster.
	id string
	// stored has the offsets of each instance.
	stored map[string][]uint64
	// marks counts the offsets in stored that are marks for skipped records.
	marks int
}

type readFunc func(context.Context, source.Sink) error

func (f readFunc) Read(ctx context.Context, s source.Sink) error { return f(ctx, s) }

func newRig(t *testing.T, settings string) *rig {
	return rigOf(t, "name: m\nsource: {jsonl: {file: f}}\nsteps: [{spec: job, when: has(e.id), id: e.id, state: e.s}]\n"+settings)
}

func rigOf(t *testing.T, text string) *rig {
	m, err := mapping.Parse("m.yaml", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	r := &rig{T: t, id: "first", ended: make(chan error, 1), stored: map[string][]uint64{}}
	r.failWith(0)
	database := func(string) string { return "postgres://127.0.0.1/unused" }
	if r.Pipeline, err = New(Options{Mapping: m, Getenv: database, Cluster: r, Log: slog.New(slog.NewTextHandler(r, nil))}); err != nil {
		t.Fatal(err)
	}
	return r
}

// start reads n records, and then ends, or with follow waits for more.
func (r *rig) start(n int, follow bool, record func(int) string) {
	r.source = readFunc(func(ctx context.Context, s source.Sink) error {
		s.Report(source.Status{Lag: 7, LagUnit: source.Records})
		for i := range n {
			if err := s.Put(ctx, source.Record{JSON: record(i), Place: source.Place{Prefix: "f:", Number: int64(i + 1)}, Position: source.Position{Stream: "s", Offset: uint64(i)}}); err != nil {
				return err
			}
			s.Mark(func() { r.confirmed.Store(int64(i + 1)) })
		}
		if follow {
			<-ctx.Done()
		}
		return ctx.Err()
	})
	var ctx context.Context
	ctx, r.stop = context.WithCancel(r.Context())
	go func() { r.ended <- r.Pipeline.Run(ctx) }()
}

func ofTwenty(i int) string { return fmt.Sprintf(`{"id":%d,"s":"a"}`, i%20) }

func (r *rig) with(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *rig) failWith(reason typesv1.Reason) {
	r.with(func() { r.fails = func(*spexv1.TransitionRequest) typesv1.Reason { return reason } })
}

func (r *rig) Write(p []byte) (int, error) {
	r.with(func() { r.log.Write(p) })
	return len(p), nil
}

func (r *rig) logged(text string) (n int) {
	r.with(func() { n = strings.Count(r.log.String(), text) })
	return n
}

func (r *rig) Version(context.Context) (v *spexv1.GetVersionResponse, _ error) {
	r.with(func() { v = &spexv1.GetVersionResponse{ClusterId: r.id} })
	return v, nil
}

func (r *rig) GetSpecification(context.Context, string, uint64) (_ *typesv1.Specification, _ uint64, err error) {
	r.with(func() {
		if r.noSpec {
			err = &client.Error{Reason: typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND, Message: "there is no job"}
		}
	})
	return nil, 0, err
}

func (r *rig) TransitionBatch(_ context.Context, steps []*spexv1.TransitionRequest) (results []*spexv1.TransitionResult, _ error) {
	<-time.After(time.Millisecond)
	r.mu.Lock()
	defer r.mu.Unlock()
	failed := map[string]typesv1.Reason{}
	for _, s := range steps {
		if failed[s.Id] == 0 {
			failed[s.Id] = r.fails(s)
		}
		if reason := failed[s.Id]; reason != 0 {
			results = append(results, &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Error{Error: &typesv1.ErrorDetail{Reason: reason, Message: "no"}}})
			continue
		}
		if s.Position != nil && int64(s.Position.Major) < r.confirmed.Load() {
			r.Errorf("record %d was confirmed before it was stored", s.Position.Major)
		}
		r.stored[s.Id] = append(r.stored[s.Id], s.Position.GetMajor())
		if s.Reading.GetSkipped() {
			r.marks++
		}
		results = append(results, &spexv1.TransitionResult{Outcome: &spexv1.TransitionResult_Response{Response: &spexv1.StepResponse{Conformance: s.ToState}}})
	}
	return results, nil
}

func (r *rig) metric(name string) (sum float64) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(r.Collector())
	families, err := registry.Gather()
	for _, f := range families {
		if f.GetName() == "spex_ingest_"+name {
			for _, m := range f.Metric {
				sum += m.GetCounter().GetValue() + m.GetGauge().GetValue()
			}
			return sum
		}
	}
	r.Fatalf("there is no metric %s: %v", name, err)
	return 0
}

func pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func TestInstancesKeepTheirOrderThroughFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const n, poison = 3000, 1007
		r, random := newRig(t, ""), rand.New(rand.NewPCG(1, 2))
		passing := []typesv1.Reason{typesv1.Reason_REASON_NO_LEADER, typesv1.Reason_REASON_OUTCOME_UNKNOWN, typesv1.Reason_REASON_DISK_SPACE}
		r.fails = func(s *spexv1.TransitionRequest) typesv1.Reason {
			if i := random.IntN(100); i < len(passing) {
				return passing[i]
			} else if s.Position.Major == poison {
				return typesv1.Reason_REASON_INVALID_ARGUMENT
			}
			return 0
		}
		r.start(n, false, ofTwenty)
		if err := <-r.ended; err != nil {
			t.Fatal(err)
		}
		for i := range uint64(n) {
			if id := fmt.Sprint(i % 20); i != poison {
				if len(r.stored[id]) == 0 || r.stored[id][0] != i {
					t.Fatalf("instance %s has %v in the place of %d", id, r.stored[id], i)
				}
				r.stored[id] = r.stored[id][1:]
			}
		}
		if c := r.Counts(); c.Refused != 1 || c.Waiting != 0 || r.confirmed.Load() != n || r.logged("place=f:1008") != 1 {
			t.Errorf("%+v, %d confirmed\n%s", c, r.confirmed.Load(), r.log.String())
		}
	})
}

func TestOutagesAreWaitedOutInBoundedMemory(t *testing.T) {
	large := `{"id":1,"s":"a","rest":"` + strings.Repeat("x", 1<<20) + `"}`
	for reason, c := range map[typesv1.Reason]struct {
		record func(int) string
		most   int64
	}{
		typesv1.Reason_REASON_UNAVAILABLE:             {ofTwenty, MaxWaitingSteps},
		typesv1.Reason_REASON_UNAUTHENTICATED:         {func(int) string { return large }, 32},
		typesv1.Reason_REASON_FEATURE_LEVEL:           {func(int) string { return large }, 32},
		typesv1.Reason_REASON_SPECIFICATION_NOT_FOUND: {func(int) string { return large }, 32},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			r.failWith(reason)
			r.start(int(c.most)+10, false, c.record)
			pass(5 * time.Second)
			if got := r.Counts(); got.Records != c.most || r.metric("waiting_steps") != float64(c.most) || r.metric("spex_up") != 0 || r.confirmed.Load() != 0 {
				t.Errorf("%s: %+v, %d confirmed", reason, got, r.confirmed.Load())
			}
			if why := r.Ready(); !strings.Contains(why, strings.TrimPrefix(reason.String(), "REASON_")) || r.logged(`"waiting for Spex"`) != 1 {
				t.Errorf("%q\n%s", why, r.log.String())
			}
			r.failWith(0)
			if err := <-r.ended; err != nil || r.confirmed.Load() != c.most+10 || r.Ready() != "" || r.logged("no longer waiting") != 1 || r.metric("skipped_records_total") != 0 {
				t.Errorf("%s: %v, %+v\n%s", reason, err, r.Counts(), r.log.String())
			}
		})
	}
}

func TestSourceWaitsForTheSpecification(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.noSpec = true
		r.start(3, false, ofTwenty)
		if pass(90 * time.Second); r.Counts().Records > 0 || r.logged("there is no job") != 2 || !strings.Contains(r.Ready(), "there is no job") {
			t.Errorf("%+v\n%s", r.Counts(), r.log.String())
		}
		r.with(func() { r.noSpec = false })
		if err := <-r.ended; err != nil || r.confirmed.Load() != 3 {
			t.Error(err, r.Counts())
		}
	})
}

func TestStopStoresWhatIsRead(t *testing.T) {
	for _, outage := range []time.Duration{2 * time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "")
			r.failWith(typesv1.Reason_REASON_NO_LEADER)
			r.start(30, true, ofTwenty)
			synctest.Wait()
			r.stop()
			pass(outage)
			r.failWith(0)
			if err := <-r.ended; outage < stopPatience && (err != nil || r.confirmed.Load() != 30) {
				t.Error(err, r.Counts())
			} else if outage > stopPatience && (err == nil || !strings.Contains(err.Error(), "30 steps") || r.confirmed.Load() != 0) {
				t.Error(err, r.Counts())
			}
		})
	}
}

func TestBadRecordsAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.start(500, true, func(int) string { return `{"id":1}` })
		pass(time.Minute)
		if r.logged("skipped a bad record") != badBurst || r.logged("place=f:10 ") != 1 || r.logged("matches nothing") != 1 || r.logged("msg=progress records=500") != 1 {
			t.Error(r.log.String())
		}
		if r.metric("skipped_records_total") != 500 || r.metric("lag_records") != 7 || r.confirmed.Load() != 500 {
			t.Error(r.Counts())
		}
		r.stop()
		if err := <-r.ended; err != nil || r.logged("matches nothing") != 1 {
			t.Error(err, r.log.String())
		}
	})
}

func TestBadRecordStopsTheRunUnconfirmed(t *testing.T) {
	for bad, want := range map[string]string{`{"id":5}`: "f:6: state (m.yaml:3): e.s is missing", `{"id":5,"s":"refused"}`: "f:6: the step is refused: no"} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t, "on_bad_record: stop")
			r.fails = func(s *spexv1.TransitionRequest) typesv1.Reason {
				return map[string]typesv1.Reason{"refused": typesv1.Reason_REASON_LIMIT_EXCEEDED}[s.ToState]
			}
			r.start(40, true, func(i int) string {
				if i == 5 {
					return bad
				}
				return ofTwenty(i)
			})
			if err := <-r.ended; err == nil || !strings.Contains(err.Error(), want) || r.confirmed.Load() > 5 || len(r.stored["5"]) > 0 {
				t.Errorf("%v; %d confirmed, %v", err, r.confirmed.Load(), r.stored)
			}
		})
	}
}

func TestOutageOfTheSourceIsShown(t *testing.T) {
	r := newRig(t, "")
	for _, c := range []struct {
		status source.Status
		ready  string
	}{{source.Status{Err: errors.New("down")}, "waiting for the source: down"}, {source.Status{Err: errors.New("out")}, "waiting for the source: out"}, {source.Status{Standby: true}, ""}} {
		if (sink{r.Pipeline}).Report(c.status); r.Ready() != c.ready || (r.metric("source_up") == 1) != (c.ready == "") {
			t.Errorf("%+v: %q", c.status, r.Ready())
		}
	}
	if r.logged("waiting for the source") != 1 || r.logged("can be read again") != 1 || r.metric("standby") != 1 || r.logged("standing by") != 1 {
		t.Error(r.log.String())
	}
}

func TestAnotherClusterGetsNoStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.failWith(typesv1.Reason_REASON_UNAVAILABLE)
		r.start(30, true, ofTwenty)
		pass(5100 * time.Millisecond)
		r.with(func() { r.id = "restored" })
		r.failWith(0)
		if err := <-r.ended; !errors.Is(err, errOtherCluster) || !strings.Contains(err.Error(), "start again") || len(r.stored) > 0 || r.confirmed.Load() > 0 {
			t.Errorf("%v; stored %v", err, r.stored)
		}
	})
}

func TestSkippedEntitiesAreNotGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, "")
		r.fails = func(s *spexv1.TransitionRequest) typesv1.Reason {
			return map[string]typesv1.Reason{"refused": typesv1.Reason_REASON_LIMIT_EXCEEDED}[s.ToState]
		}
		records := []string{`{"id":"early"}`, `{"id":"bad"}`, `{"id":"refused","s":"refused"}`, `{"id":"good","s":"a"}`}
		r.start(len(records), false, func(i int) string { return records[i] })
		if err := <-r.ended; err != nil {
			t.Fatal(err)
		}
		gone := source.Gone{Before: []source.Position{{Stream: "s", Offset: 1}}}
		for id, want := range map[string]bool{"early": false, "bad": true, "refused": true, "good": false, "": false} {
			if r.skipped.has(id, gone) != want {
				t.Errorf("%q: want %v", id, want)
			}
		}
		for i := range maxSkipped {
			r.skipped.add(source.Position{Stream: "s"}, fmt.Sprint(i))
		}
		if !r.skipped.has("", gone) || len(r.skipped.last) > maxSkipped {
			t.Errorf("with %d ids, the dropped ones do not count as unknown", len(r.skipped.last))
		}
	})
}
