package webhook

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// lab has a cluster with reports, and a receiver. All nodes of the cluster share it.
type lab struct {
	t      *testing.T
	answer func(attempt) (*http.Response, error)

	mu       sync.Mutex // guards all below
	leader   string
	note     []byte
	reports  []*spexv1.Report
	changed  chan struct{}
	attempts []attempt
}

// attempt is a request to the receiver.
type attempt struct {
	n    int // how many came before it
	id   string
	host string
	body string
	at   time.Duration // since the beginning
}

var zero = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the beginning of a bubble

func newLab(t *testing.T, answer func(attempt) (*http.Response, error)) *lab {
	return &lab{t: t, answer: answer, changed: make(chan struct{}), leader: "n1"}
}

func answered(status int, header ...string) (*http.Response, error) {
	r := &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader("what the receiver says"))}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	return r, nil
}

// RoundTrip implements http.RoundTripper.
func (l *lab) RoundTrip(req *http.Request) (*http.Response, error) {
	body, _ := io.ReadAll(req.Body)
	l.mu.Lock()
	a := attempt{n: len(l.attempts), id: req.Header.Get("webhook-id"), host: req.URL.Host, body: string(body), at: time.Since(zero)}
	l.attempts = append(l.attempts, a)
	l.mu.Unlock()
	resp, err := l.answer(a)
	if resp == nil && err == nil {
		<-req.Context().Done() // the receiver hangs
		return nil, req.Context().Err()
	}
	return resp, err
}

// change changes the cluster, and wakes who waits for that.
func (l *lab) change(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *lab) deviate(action string) { l.deviateAt(time.Now(), action) }

func (l *lab) deviateAt(at time.Time, action string) {
	l.change(func() {
		l.reports = append(l.reports, &spexv1.Report{
			Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Time: timestamppb.New(at), Namespace: "default", Spec: "order", Instance: fmt.Sprint("i", len(l.reports)), Seq: 1,
			Transition: &typesv1.Transition{From: "new", Action: action, To: "shipped"},
		})
	})
}

func (l *lab) made() []attempt {
	l.mu.Lock()
	defer l.mu.Unlock()
	return append([]attempt(nil), l.attempts...)
}

// run starts the sender of a node. Its end is that of the test.
func (l *lab) run(name string) *Sender { return l.runWith(name, Config{}) }

func (l *lab) runWith(name string, cfg Config) *Sender {
	cfg.URL, cfg.Format, cfg.Every, cfg.Transport = cmp.Or(cfg.URL, "http://receiver.test/secret"), cmp.Or(cfg.Format, CloudEvents), time.Hour, l
	if cfg.Decisions == nil {
		cfg.Decisions = undecided{}
	}
	s := New(cfg, Identity{"prod", name}, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.Run(ctx, labNode{l, name})
	}()
	l.t.Cleanup(func() { cancel(); <-done })
	return s
}

// undecided is a catalog in which nobody has decided anything.
type undecided struct{}

func (undecided) DeletedSince(machine.SpecKey, time.Time) bool  { return false }
func (undecided) NamesRelease(*spexv1.Report) bool              { return false }
func (undecided) RuleTitle(machine.SpecKey, string) string      { return "" }
func (undecided) SettleTime() time.Duration                     { return settle.Quiet }
func (undecided) Outboxes(time.Time) map[string]triage.Outboxes { return nil }

func (undecided) StateOf(*spexv1.Report, time.Time) (string, time.Time) {
	return triage.Open, time.Time{}
}

// labNode is the view of a node on the cluster.
type labNode struct {
	*lab
	name string
}

func (n labNode) ClusterID() string { return "c1" }

func (n labNode) Blank() bool { return false }

func (n labNode) ListNamespaces(context.Context, *spexv1.ListNamespacesRequest) (*spexv1.ListNamespacesResponse, error) {
	return &spexv1.ListNamespacesResponse{}, nil
}

// ListDeviations says that all findings have settled. The list is cut off, so no deviation is gone.
func (n labNode) ListDeviations(_ context.Context, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	return &spexv1.ListDeviationsResponse{ListTruncated: true, Checked: []*spexv1.Checked{{Spec: req.GetSpec(), SettledUntil: timestamppb.Now()}}}, nil
}

func (n labNode) Diagnose(context.Context, *spexv1.DiagnoseRequest) (*spexv1.DiagnoseResponse, error) {
	return &spexv1.DiagnoseResponse{}, nil
}

func (n labNode) LeadsCatalog() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.leader == n.name
}

func (n labNode) CatalogChanged() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.lab.changed
}

func (n labNode) Note(string) []byte {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.note
}

func (n labNode) KeepNote(_ context.Context, _ string, value []byte) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.leader != n.name {
		return errors.New("this node does not lead the catalog")
	}
	n.lab.note = value
	return nil
}

// Watch sends one report at a time. The cursor is the number of reports before it.
func (n labNode) Watch(ctx context.Context, req *spexv1.WatchRequest, send func(*spexv1.WatchResponse) error) error {
	next, _ := strconv.Atoi(req.GetCursor())
	if req.GetCursor() == "" {
		n.mu.Lock()
		next = len(n.reports)
		n.mu.Unlock()
	}
	if err := send(&spexv1.WatchResponse{Cursor: strconv.Itoa(next)}); err != nil {
		return err
	}
	for {
		changed := n.CatalogChanged()
		n.mu.Lock()
		news := n.reports[next:]
		n.mu.Unlock()
		for _, r := range news {
			next++
			if err := send(&spexv1.WatchResponse{Reports: []*spexv1.Report{r}, Cursor: strconv.Itoa(next)}); err != nil {
				return err
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// TestRetries: a message is repeated with the same id and body until the receiver accepts it, after the pauses that the
// receiver's answers ask for.
func TestRetries(t *testing.T) {
	long.InGate(t)
	for name, c := range map[string]struct {
		failure func() (*http.Response, error)
		// pauses are in seconds, with a second of tolerance for the pace of the sender.
		pauses []float64
		error  string
	}{
		"500":            {func() (*http.Response, error) { return answered(500) }, []float64{1, 2, 4, 8}, "500 Internal Server Error: what the receiver says"},
		"429 in seconds": {func() (*http.Response, error) { return answered(429, "Retry-After", "90") }, []float64{90, 90, 90, 90}, "429"},
		"503 until a time": {func() (*http.Response, error) {
			return answered(503, "Retry-After", time.Now().Add(time.Minute).UTC().Format(http.TimeFormat))
		}, []float64{60, 60, 60, 60}, "503"},
		"429 for a year":     {func() (*http.Response, error) { return answered(429, "Retry-After", "31536000") }, []float64{3600, 3600, 3600, 3600}, "429"},
		"connection refused": {func() (*http.Response, error) { return nil, errors.New("connection refused") }, []float64{1, 2, 4, 8}, "no answer from receiver.test: connection refused"},
		"hangs":              {func() (*http.Response, error) { return nil, nil }, []float64{11, 12, 14, 18}, "no answer from receiver.test"},
		"redirects":          {func() (*http.Response, error) { return answered(307, "Location", "http://elsewhere.test") }, []float64{1, 2, 4, 8}, "follows no redirects"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				failures := len(c.pauses)
				l := newLab(t, func(a attempt) (*http.Response, error) {
					if a.n < failures {
						return c.failure()
					}
					return answered(204)
				})
				s := l.run("n1")
				time.Sleep(time.Second)
				l.deviate("ship")
				time.Sleep(500 * time.Millisecond)
				if name != "hangs" {
					if st := s.Status(); !st.GetSending() || st.GetWaiting() != 1 || !strings.Contains(st.GetLastError(), c.error) || strings.Contains(st.GetLastError(), "secret") || st.GetLastSuccess() != nil {
						t.Errorf("the status after a failure is %v", st)
					}
				}
				time.Sleep(5 * time.Hour)
				made := l.made()
				if len(made) != failures+1 {
					t.Fatalf("%d attempts, want %d", len(made), failures+1)
				}
				for i, want := range c.pauses {
					if pause := (made[i+1].at - made[i].at).Seconds(); pause < want-0.001 || pause > want+1.001 {
						t.Errorf("pause %d is %v s, want %v", i+1, pause, want)
					}
					if made[i+1].id != made[0].id || made[i+1].body != made[0].body {
						t.Errorf("attempt %d differs: %v, at first %v", i+1, made[i+1], made[0])
					}
				}
				if st := s.Status(); st.GetWaiting() != 0 || st.GetLastError() != "" || st.GetDelivered() != 1 || st.GetFailedAttempts() != uint64(failures) || st.GetLastSuccess() == nil {
					t.Errorf("the status at the end is %v", st)
				}
			})
		})
	}
}

// A receiver that hangs holds up neither the counting of reports nor, once it is gone, the messages.
func TestReceiverHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		hangs.Store(true)
		l := newLab(t, func(attempt) (*http.Response, error) {
			if hangs.Load() {
				return nil, nil
			}
			return answered(200)
		})
		l.run("n1")
		time.Sleep(time.Second)
		for range 1000 {
			l.deviate("ship")
			time.Sleep(10 * time.Millisecond)
		}
		if n := len(l.made()); n > 2 {
			t.Errorf("%d attempts in 10 s at a receiver that hangs", n)
		}
		hangs.Store(false)
		time.Sleep(time.Hour + time.Minute)
		made := l.made()
		if last := made[len(made)-1].body; !strings.Contains(last, `"count":1000,"new_count":999`) {
			t.Errorf("the last message is %s", last)
		}
	})
}

// A message that the receiver does not like does not hold up the others, and is given up in the end.
func TestRefusedMessage(t *testing.T) {
	long.InGate(t)
	synctest.Test(t, func(t *testing.T) {
		var accepted atomic.Int32
		l := newLab(t, func(a attempt) (*http.Response, error) {
			if strings.Contains(a.body, "--[bad]-") {
				return answered(400)
			}
			accepted.Add(1)
			return answered(200)
		})
		s := l.run("n1")
		time.Sleep(time.Second)
		l.deviate("bad")
		for i := range 10 {
			time.Sleep(10 * time.Minute)
			l.deviate(fmt.Sprint("good", i))
			time.Sleep(time.Second)
			if n := int(accepted.Load()); n != i+1 {
				t.Fatalf("%d messages accepted, want %d", n, i+1)
			}
		}
		time.Sleep(digest.KeepFor)
		if st := s.Status(); st.GetDropped() != 1 || st.GetWaiting() != 0 {
			t.Errorf("the status after days is %v", st)
		}
		tries := len(l.made())
		time.Sleep(24 * time.Hour)
		if n := len(l.made()); n != tries {
			t.Errorf("%d attempts after the message was given up", n-tries)
		}
	})
}

// The next leader of the catalog repeats the message that the last one could not deliver, and counts what happened while
// there was no leader. Nobody else sends.
func TestNextLeaderContinues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		up := false
		l := newLab(t, func(attempt) (*http.Response, error) {
			if up {
				return answered(200)
			}
			return answered(500)
		})
		senders := map[string]*Sender{"n1": l.run("n1"), "n2": l.run("n2")}
		time.Sleep(time.Second)
		l.deviate("ship")
		time.Sleep(time.Minute)
		l.change(func() { l.leader = "" })
		time.Sleep(time.Minute)
		before := l.made()
		l.deviate("ship")
		l.deviate("cancel")
		up = true
		time.Sleep(time.Minute)
		if n := len(l.made()); n != len(before) {
			t.Fatalf("%d attempts without a leader", n-len(before))
		}
		l.change(func() { l.leader = "n2" })
		time.Sleep(time.Minute)
		made := l.made()[len(before):]
		if len(made) != 2 || made[0].id != before[0].id || made[0].body != before[0].body || made[1].id == made[0].id || !strings.Contains(made[1].body, "cancel") {
			t.Fatalf("the next leader sends %v, the last one sent %v", made, before[0])
		}
		if senders["n1"].Status().GetSending() || !senders["n2"].Status().GetSending() {
			t.Error("not the leader sends")
		}
		time.Sleep(time.Hour)
		l.change(func() { l.leader = "n1" })
		time.Sleep(time.Hour)
		made = l.made()[len(before)+2:]
		if len(made) != 1 || !strings.Contains(made[0].body, `"count":2,"new_count":1`) {
			t.Errorf("after an hour: %v", made)
		}
	})
}

// A node whose clock is days ahead of the cluster's tells the receiver nevertheless.
func TestClockOfTheSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ahead = 10 * 24 * time.Hour
		l := newLab(t, func(attempt) (*http.Response, error) { return answered(200) })
		l.runWith("n1", Config{Now: func() time.Time { return time.Now().Add(-ahead) }})
		time.Sleep(time.Second)
		l.deviateAt(time.Now().Add(-ahead), "ship")
		time.Sleep(time.Minute)
		made := l.made()
		if len(made) != 1 || !strings.Contains(made[0].body, `"time":"`+zero.Add(time.Second-ahead).Format(time.RFC3339)) {
			t.Errorf("the receiver got %v", made)
		}
	})
}

// The next leader does not read again what the last one has read and not counted.
func TestNextLeaderContinuesBehindForeignReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLab(t, func(attempt) (*http.Response, error) { return answered(200) })
		l.runWith("n1", Config{Kinds: []string{digest.Timeout}})
		time.Sleep(time.Second)
		for range 100 {
			l.deviate("ship")
		}
		time.Sleep(time.Minute)
		state := &statev1.NotifyState{}
		if err := proto.Unmarshal(labNode{l, "n1"}.Note(note), state); err != nil || state.GetCursor() != "100" {
			t.Errorf("the next leader begins at %q, %v", state.GetCursor(), err)
		}
	})
}
