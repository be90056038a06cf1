//go:build e2e

package e2e

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/client"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var (
	producersPace   = flag.Float64("producers.pace", 0.1, "length of TestStepsOfManyPrograms: 1 is the full one, 90 seconds for each seed")
	producersOrders = flag.Int("producers.orders", 30, "orders in each row of TestStepsOfManyPrograms")
	producersSeed   = flag.Uint64("producers.seed", runSeed, "first seed of TestStepsOfManyPrograms")
	producersSeeds  = flag.Int("producers.seeds", 1, "number of seeds of TestStepsOfManyPrograms")
)

const (
	producerReplicas = 3
	// grace is how long a step waits for its cause.
	grace = 90 * time.Second
	// minGrace is the least value of grace. Even a busy machine restarts a server faster.
	minGrace = 30 * time.Second
	// The times of the troubles and of the kills, counted from the first order.
	ordersCome           = 30 * time.Second
	silentFrom, silentTo = 5 * time.Second, 65 * time.Second
	cutFrom, cutTo       = 15 * time.Second, 55 * time.Second
	killEvery, killedFor = 20 * time.Second, 5 * time.Second
)

// TestStepsOfManyPrograms: replicas of three services report the steps of orders, as
// docs/clients.md#causes describes. Meanwhile messages are repeated and delayed, services are cut off,
// and servers are killed. Correct orders must not deviate, and every order that violates the
// workflow must. The full length is
//
//	go test -tags e2e ./test/e2e/ -run TestStepsOfManyPrograms -v -timeout 1h -producers.pace 1 -producers.seeds 10 -producers.orders 60
func TestStepsOfManyPrograms(t *testing.T) {
	t.Parallel()
	s := startServers(t, 3)
	total := make([][2]tally, len(producerRows))
	for i := range *producersSeeds {
		for row, counts := range producersOf(t, s, *producersSeed+uint64(i)) {
			for k := range counts {
				total[row][k].add(counts[k])
			}
		}
	}
	t.Logf("%-28s | every step names its cause | a fifth names none", "trouble")
	var forgetful tally
	for row, c := range total {
		t.Logf("%-28s | %s | %s", producerRows[row].name, c[0], c[1])
		if c[0].alarms*100 > c[0].correct || c[0].missed+c[0].unknowable > 0 {
			t.Errorf("%s: %s", producerRows[row].name, c[0])
		}
		if c[0].lost+c[1].lost > 0 {
			t.Errorf("%s: %d steps are lost", producerRows[row].name, c[0].lost+c[1].lost)
		}
		forgetful.add(c[1])
	}
	t.Logf("%-28s | %26s | %s", "together", "", forgetful)
	// In a short run, servers are down most of the time, and more steps overtake each other. So false
	// alarms are limited only in a full run.
	if forgetful.missed > 0 || *producersPace >= 1 && forgetful.alarms*100 > 5*forgetful.correct {
		t.Errorf("when a fifth names no cause: %s", forgetful)
	}
}

// tally counts orders and their errors.
type tally struct {
	correct, alarms int
	// missed and unknowable count the violations that Spex did not report. A violation is unknowable
	// if its forbidden step named no cause.
	planted, missed, unknowable int
	// lost counts the steps that are in no history.
	lost int
}

func (c *tally) add(o tally) {
	c.correct, c.alarms, c.lost = c.correct+o.correct, c.alarms+o.alarms, c.lost+o.lost
	c.planted, c.missed, c.unknowable = c.planted+o.planted, c.missed+o.missed, c.unknowable+o.unknowable
}

func (c tally) String() string {
	text := fmt.Sprintf("%d of %d false alarms, %d of %d missed", c.alarms, c.correct, c.missed+c.unknowable, c.planted)
	if c.unknowable > 0 {
		text += fmt.Sprintf(" (%d by a step without a cause)", c.unknowable)
	}
	return text
}

// paced converts a time of the full length to the length of this run.
func paced(d time.Duration) time.Duration { return time.Duration(float64(d) * *producersPace) }

// producers are all replicas of the services in one run.
type producers struct {
	t     *testing.T
	s     *servers
	begin time.Time
	spec  string

	mu      sync.Mutex // guards the fields below
	clients map[string]*client.Client
	refused []string
}

// producersOf runs all rows with one seed and returns their counts: first for services that name
// every cause, then for forgetful ones.
func producersOf(t *testing.T, s *servers, seed uint64) [][2]tally {
	p := &producers{t: t, s: s, spec: fmt.Sprint("order-", seed), clients: map[string]*client.Client{}}
	reader := s.dial()
	sp := &typesv1.Specification{Name: p.spec, InitialState: "new", FirstModel: typesv1.FirstModel_FIRST_MODEL_SPECIFICATION, CauseTimeout: durationpb.New(max(paced(grace), minGrace))}
	for _, tr := range [][3]string{
		{"new", "checkout", "pending"}, {"pending", "cancel", "cancelled"}, {"pending", "pay", "paid"},
		{"paid", "refund", "refunded"}, {"paid", "ship", "shipped"}, {"shipped", "deliver", "delivered"},
	} {
		sp.Transitions = append(sp.Transitions, &typesv1.Transition{From: tr[0], Action: tr[1], To: tr[2]})
	}
	if _, err := reader.ApplySpecification(t.Context(), sp); err != nil {
		t.Fatal(err)
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	p.begin = time.Now()
	var work sync.WaitGroup
	orders := make([][2][]*purchase, len(producerRows))
	for row, trouble := range producerRows {
		for n := range 2 * *producersOrders {
			kind := n % 2
			o := newPurchase(fmt.Sprintf("%s/%d/%d", p.spec, row, n), n/2, kind == 1, rng)
			orders[row][kind] = append(orders[row][kind], o)
			mine := rand.New(rand.NewPCG(seed, rng.Uint64()))
			from := time.Duration(rng.Int64N(int64(ordersCome)))
			work.Go(func() { p.playOrder(o, trouble, from, mine) })
		}
	}
	ended := make(chan struct{})
	go func() { work.Wait(); close(ended) }()
	killed := p.killServers(ended)
	for _, c := range p.clients {
		if err := c.Flush(t.Context()); err != nil {
			t.Error(err)
		}
	}
	if killed == 0 {
		t.Error("no server was killed meanwhile")
	}
	for i, text := range p.refused {
		if i == 10 {
			t.Errorf("and %d more", len(p.refused)-i)
			break
		}
		t.Error(text)
	}
	counts := make([][2]tally, len(orders))
	for row, kinds := range orders {
		for kind, list := range kinds {
			for _, o := range list {
				counts[row][kind].add(p.tallyOrder(reader, producerRows[row], o))
			}
		}
	}
	return counts
}

// killServers kills and restarts one server after the other until the work has ended. It returns
// the number of kills.
func (p *producers) killServers(ended <-chan struct{}) int {
	for n := 0; ; n++ {
		select {
		case <-ended:
			return n
		case <-time.After(paced(killEvery - killedFor)):
		}
		nd := p.s.nodes[n%len(p.s.nodes)]
		p.s.kill(nd)
		wait(paced(killedFor))
		p.s.start(nd)
		p.s.awaitReady(nd, time.Minute)
	}
}

// playOrder reports all deeds of an order at their times.
func (p *producers) playOrder(o *purchase, row troubles, from time.Duration, rng *rand.Rand) {
	done := map[*deed]time.Duration{}
	var reports sync.WaitGroup
	defer reports.Wait()
	for _, d := range o.deeds { // the list has each cause before its effects
		at := from + d.after
		if d.cause != nil {
			at = done[d.cause] + d.after
		}
		done[d] = at
		for _, tell := range row.drawReports(rng) {
			wrong := time.Duration(0)
			if row.clocks {
				wrong = time.Duration(rng.IntN(4000)-2000) * time.Millisecond
			}
			reports.Go(func() {
				due := at + tell.late
				if row.silent && d.service == "parcels" && due > silentFrom && due < silentTo {
					due = silentTo + time.Duration(tell.late)
				}
				wait(time.Until(p.begin.Add(paced(due))))
				p.report(o, d, p.client(d.service, tell.replica, row.cutOff && d.service == "payment"), p.begin.Add(paced(at)).Add(wrong))
			})
		}
	}
}

// report reports one deed from a replica. It does not wait for a server.
func (p *producers) report(o *purchase, d *deed, c *client.Client, happened time.Time) {
	cause := client.Begin
	if d.cause != nil && !d.unnamed {
		cause = d.cause.id
	}
	if d.cause == nil {
		if err := c.InitAsync(context.Background(), p.spec, o.id, client.WithRequestID(o.id), client.WithEventTime(happened)); err != nil {
			p.noteRefusal(o, d, err)
		}
	}
	if err := c.TransitionAsync(context.Background(), o.id, d.action, "", client.WithRequestID(d.id), client.WithAfter(cause), client.WithEventTime(happened)); err != nil {
		p.noteRefusal(o, d, err)
	}
}

func (p *producers) noteRefusal(o *purchase, d *deed, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refused = append(p.refused, fmt.Sprintf("%s of %s: %v", d.action, o.id, err))
}

// client returns the client of a replica. If "cut" is set, its network loses everything for some
// time.
func (p *producers) client(service string, replica int, cut bool) *client.Client {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := fmt.Sprint(service, replica, cut)
	if p.clients[key] != nil {
		return p.clients[key]
	}
	opts := client.Options{Addresses: p.s.addresses(), Async: client.Async{Dir: filepath.Join(p.s.dir, p.spec, key), OnError: func(e *client.Event) {
		var deviation *client.DeviationError
		if !errors.As(e.Err, &deviation) {
			p.noteRefusal(&purchase{id: e.ID}, &deed{action: e.Action}, e.Err)
		}
	}}}
	if cut {
		link := cutLink{p.begin.Add(paced(cutFrom)), p.begin.Add(paced(cutTo))}
		opts.Dialer = link.dial
	}
	c, err := client.Dial(context.Background(), opts)
	if err != nil {
		panic(err) // Fatal works only on the goroutine of the test
	}
	p.t.Cleanup(func() { _ = c.Close() })
	p.clients[key] = c
	return c
}

// tallyOrder reads the history of an order once it is complete, and counts the errors.
func (p *producers) tallyOrder(c *client.Client, row troubles, o *purchase) (found tally) {
	p.t.Helper()
	found.planted = min(len(o.planted), 1)
	found.correct = 1 - found.planted
	var history []string
	deviates := false
	for end := time.Now().Add(paced(grace) + minGrace); ; wait(100 * time.Millisecond) {
		history, deviates = nil, false
		pending := false
		for st, err := range c.History(p.t.Context(), o.id) {
			if err != nil {
				p.t.Fatalf("%s: %v", o.id, err)
			}
			bad := st.GetVerdict() == typesv1.Verdict_VERDICT_DEVIATION_NOT_EQUIVALENT || st.GetRunViolation() != nil
			deviates = deviates || bad
			pending = pending || st.GetVerdict() == typesv1.Verdict_VERDICT_PENDING
			history = append(history, fmt.Sprintf("%s->%s %v", st.GetAction(), st.GetState(), bad))
		}
		if len(history) == len(o.deeds)+1 && !pending || time.Now().After(end) {
			break
		}
	}
	found.lost = len(o.deeds) + 1 - len(history)
	switch {
	case o.planted == "" && deviates:
		found.alarms = 1
		p.t.Logf("%s, %s: a correct order deviates: %q", row.name, o.id, history)
	case o.planted != "" && !deviates && o.wrong.unnamed:
		found.unknowable = 1
	case o.planted != "" && !deviates:
		found.missed = 1
		p.t.Logf("%s, %s: Spex did not report %q: %q", row.name, o.id, o.planted, history)
	}
	return found
}

// cutLink is a connection to the servers that is interrupted between two times.
type cutLink struct{ from, to time.Time }

func (l cutLink) open(ctx context.Context) error {
	if now := time.Now(); now.Before(l.from) || now.After(l.to) {
		return nil
	}
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(time.Until(l.to)):
		return nil
	}
}

func (l cutLink) dial(ctx context.Context, address string) (net.Conn, error) {
	if err := l.open(ctx); err != nil {
		return nil, err
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())
	return &cutConn{Conn: conn, link: l, ctx: ctx, cancel: cancel}, nil
}

type cutConn struct {
	net.Conn
	link   cutLink
	ctx    context.Context
	cancel context.CancelFunc
}

func (c *cutConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if cut := c.link.open(c.ctx); cut != nil {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *cutConn) Write(b []byte) (int, error) {
	if err := c.link.open(c.ctx); err != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c *cutConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}
