package kafka

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"

	"github.com/spexio/spex/internal/ingest/source"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// The tests run on the real clock, at a quick pace: the client holds mutexes while it waits for
// the network, which would stop a fake clock.
const (
	testPace = 50 * time.Millisecond
	patience = time.Minute
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	tick, limit := time.NewTicker(10*time.Millisecond), time.After(patience)
	defer tick.Stop()
	for !holds() {
		select {
		case <-tick.C:
		case <-limit:
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// A broker is a fake Kafka with the topic jobs, whose network can be cut.
type broker struct {
	*kfake.Cluster
	t *testing.T

	// mu guards cut and conns.
	mu    sync.Mutex
	cut   bool
	conns []net.Conn
}

func newBroker(t *testing.T, partitions int32, opts ...kfake.Opt) *broker {
	t.Parallel()
	b := &broker{t: t}
	listen := func(network, address string) (net.Listener, error) {
		l, err := net.Listen(network, address)
		return gate{l, b}, err
	}
	var err error
	b.Cluster, err = kfake.NewCluster(append(opts, kfake.NumBrokers(1), kfake.SeedTopics(partitions, "jobs"), kfake.ListenFn(listen))...)
	must(t, err)
	t.Cleanup(b.Close)
	return b
}

type gate struct {
	net.Listener
	b *broker
}

func (g gate) Accept() (net.Conn, error) {
	conn, err := g.Listener.Accept()
	if err == nil {
		g.b.mu.Lock()
		defer g.b.mu.Unlock()
		if g.b.conns = append(g.b.conns, conn); g.b.cut {
			conn.Close()
		}
	}
	return conn, err
}

func (b *broker) setCut(cut bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cut = cut; cut {
		for _, conn := range b.conns {
			conn.Close()
		}
	}
}

func (b *broker) config() Config { return Config{Brokers: b.ListenAddrs(), Topics: []string{"jobs"}} }

func (b *broker) client(opts ...kgo.Opt) *kgo.Client {
	b.t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.ListenAddrs()...), kgo.DefaultProduceTopic("jobs"), kgo.ProducerLinger(0),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DisableClientMetrics()}, opts...)...)
	must(b.t, err)
	b.t.Cleanup(c.Close)
	return c
}

func (b *broker) produce(records ...*kgo.Record) {
	b.t.Helper()
	must(b.t, b.client().ProduceSync(b.t.Context(), records...).FirstErr())
}

// jobs returns n records for a partition.
func jobs(partition int32, n int) []*kgo.Record {
	var records []*kgo.Record
	for i := range n {
		records = append(records, &kgo.Record{Partition: partition, Key: []byte("j"), Value: fmt.Appendf(nil, `{"n":%d}`, i)})
	}
	return records
}

// committed returns the sum of the group's offsets.
func (b *broker) committed() (sum int64) {
	if g := b.GroupInfo("spex-test"); g != nil {
		for _, c := range g.Commits["jobs"] {
			sum += c.Offset
		}
	}
	return sum
}

func (b *broker) awaitCommitted(want int64) {
	b.t.Helper()
	eventually(b.t, fmt.Sprintf("%d offsets are committed", want), func() bool { return b.committed() == want })
}

// A consumer is a running source, with its sink and its log.
type consumer struct {
	t      *testing.T
	cancel context.CancelFunc
	// err is set when done is closed.
	done chan struct{}
	err  error

	// mu guards the fields below.
	mu      sync.Mutex
	reached time.Time
	records []source.Record
	status  source.Status
	reports int
	log     strings.Builder
	// room is nil, or open while Spex is away. Then Put takes records up to limit, and marks wait.
	room   chan struct{}
	limit  int
	marked func()
	// awayAfter, unless 0, is the number of records after whose mark Spex goes away.
	awayAfter int
	// deaf is set while Spex takes steps, and hears of no gap.
	deaf bool
	// refuse, if set, is the error for a bad record.
	refuse error
}

// prepare returns a consumer that does not read yet.
func prepare(t *testing.T) *consumer { return &consumer{t: t, done: make(chan struct{})} }

func consume(t *testing.T, config Config) *consumer {
	return prepare(t).start(config, source.Options{})
}

func (c *consumer) start(config Config, o source.Options) *consumer {
	c.t.Helper()
	o.Name, o.Log = "test", slog.New(slog.NewTextHandler(c, nil))
	s, err := New(config, o)
	must(c.t, err)
	s.(*reader).pace = testPace
	ctx, cancel := context.WithCancel(context.Background())
	c.cancel = cancel
	go func() {
		defer close(c.done)
		c.err = s.Read(ctx, c)
	}()
	c.t.Cleanup(func() {
		c.stop()
		if c.t.Failed() {
			c.t.Logf("%d records, %+v, ended by %v\n%s", len(c.records), c.status, c.err, &c.log)
		}
	})
	return c
}

func (c *consumer) stop() {
	c.cancel()
	<-c.done
}

// end waits until Read returns by itself.
func (c *consumer) end() error {
	c.t.Helper()
	select {
	case <-c.done:
	case <-time.After(patience):
		c.t.Fatal("the source goes on")
	}
	return c.err
}

// spexAway makes the sink store nothing, and take records only until it has limit of them.
func (c *consumer) spexAway(limit int) *consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.room, c.limit = make(chan struct{}), limit
	return c
}

func (c *consumer) spexBack() {
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.room)
	if c.room = nil; c.marked != nil {
		c.marked()
	}
}

func (c *consumer) Put(ctx context.Context, r source.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if room := c.room; room != nil && len(c.records) >= c.limit {
		c.mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if r.Err != nil && c.refuse != nil {
		return c.refuse
	}
	c.records = append(c.records, r)
	return nil
}

func (c *consumer) Mark(stored func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.marked = stored; c.room == nil {
		c.marked = nil
		stored()
		if c.awayAfter > 0 && len(c.records) >= c.awayAfter {
			c.room = make(chan struct{})
		}
	}
}

// Flush gives up at once while Spex is away.
func (c *consumer) Flush(context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.room != nil || c.deaf {
		return context.DeadlineExceeded
	}
	return nil
}

func (c *consumer) Report(s source.Status) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.status = s
	c.reports++
}

func (c *consumer) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(p)
}

// await waits for a condition on the fields of the consumer.
func (c *consumer) await(what string, holds func() bool) {
	c.t.Helper()
	eventually(c.t, what, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return holds()
	})
}

func (c *consumer) awaitRecords(n int) (records []source.Record) {
	c.t.Helper()
	c.await(fmt.Sprintf("%d records are read", n), func() bool {
		records = slices.Clone(c.records)
		return len(records) >= n
	})
	return records
}

// awaitOffsets waits for as many records as there are offsets, and compares them.
func (c *consumer) awaitOffsets(want ...uint64) []source.Record {
	c.t.Helper()
	records := c.awaitRecords(len(want))
	var got []uint64
	for _, r := range records {
		got = append(got, r.Position.Offset)
	}
	if !slices.Equal(got, want) {
		c.t.Fatalf("read the offsets %v, want %v", got, want)
	}
	return records
}

func (c *consumer) awaitStatus(want source.Status) {
	c.t.Helper()
	want.LagUnit = source.Records
	c.await(fmt.Sprintf("the status is %+v", want), func() bool {
		got := c.status
		got.GapReason = ""
		return got == want && (c.status.GapReason != "") == (got.Gaps > 0)
	})
}

func (c *consumer) awaitOutage(says string) {
	c.t.Helper()
	c.await("the status says "+says, func() bool { return c.status.Err != nil && strings.Contains(c.status.Err.Error(), says) })
}

func (c *consumer) awaitLog(says string) {
	c.t.Helper()
	c.await("the log says "+says, func() bool { return strings.Contains(c.log.String(), says) })
}

// awaitChecks waits until the source has had a few chances to commit.
func (c *consumer) awaitChecks() {
	c.t.Helper()
	c.mu.Lock()
	before := c.reports
	c.mu.Unlock()
	c.await("the source has reported again", func() bool { return c.reports >= before+4 })
}
