//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spexio/spex/client"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// shopTick is the pause between two rounds of a shop.
	shopTick = 250 * time.Millisecond
	// shopPatience ends a wait that would hang.
	shopPatience = 3 * time.Minute
	// notifiedWithin is the promise for a bug in live traffic.
	notifiedWithin = 15 * time.Second
)

// A notice is a message of the webhook.
type notice struct {
	Type string
	Time time.Time
	Data struct{ Title, Text, Instance string }
}

// A shop has sales that live through outages, a Spex node that watches them, and the receiver of its notifications.
type shop struct {
	*testing.T
	spex   *servers
	client *client.Client
	// round does the work of one tick.
	round func()
	// planted has the title of the deviation of each sale with a bug. The others are correct.
	planted map[string]string
	// delay is the time by which the machine has held up the rounds so far.
	delay time.Duration

	mu      sync.Mutex // guards notices
	notices []notice
}

func openWatchedShop(t *testing.T, spec string) *shop {
	s := &shop{T: t, planted: map[string]string{}}
	receiver := httptest.NewServer(http.HandlerFunc(s.receive))
	t.Cleanup(receiver.Close)
	s.spex = startServers(t, 1, "--shards", "2", "--notify-url", receiver.URL)
	s.client = s.spex.dial()
	if _, err := s.client.ApplyYAML(t.Context(), "sale.yaml", []byte(spec)); err != nil {
		t.Fatal(err)
	}
	return s
}

func (s *shop) receive(_ http.ResponseWriter, r *http.Request) {
	var n notice
	if err := json.NewDecoder(r.Body).Decode(&n); err != nil {
		return // the node was killed, and sends the message again
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notices = append(s.notices, n)
}

func (s *shop) received() []notice {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.notices)
}

// noticeOf returns the first message about a sale, or nil.
func (s *shop) noticeOf(id string) *notice {
	for _, n := range s.received() {
		if n.Data.Instance == id {
			return &n
		}
	}
	return nil
}

func (s *shop) startReplica(name string) *replica {
	r := &replica{t: s.T, settings: replicaSettings{Addresses: s.spex.addresses(), Dir: filepath.Join(s.spex.dir, name)}}
	r.start()
	return r
}

// tradeUntil does rounds until a condition holds.
func (s *shop) tradeUntil(what string, holds func() bool) {
	s.Helper()
	for began := time.Now(); !holds(); {
		if time.Since(began) > shopPatience {
			s.Fatalf("waited in vain for %s; the messages are %+v", what, s.received())
		}
		next := time.Now().Add(shopTick)
		s.round()
		wait(time.Until(next))
		s.delay += time.Since(next)
	}
}

func (s *shop) trade(d time.Duration) {
	s.Helper()
	began := time.Now()
	s.tradeUntil("time to pass", func() bool { return time.Since(began) >= d })
}

// restartSpex starts the node that was killed. The shop goes on meanwhile.
func (s *shop) restartSpex() {
	nd := s.spex.nodes[0]
	s.spex.start(nd)
	s.tradeUntil("Spex", func() bool { return len(nd.ready) > 0 })
}

// awaitLiveNotice trades until a bug is notified, and checks how long after the storing of its step Spex made the message.
// Whatever holds up the rounds of the shop holds up the timers of Spex too, so that time does not count.
func (s *shop) awaitLiveNotice(id string) {
	s.Helper()
	before := s.delay
	s.tradeUntil("a message about "+id, func() bool { return s.noticeOf(id) != nil })
	resp, err := s.client.Get(s.Context(), id)
	if err != nil {
		s.Fatal(err)
	}
	took, heldUp := s.noticeOf(id).Time.Sub(resp.GetInstance().GetUpdatedAt().AsTime()), s.delay-before
	s.Logf("%s is notified after %s; the machine has held up the shop for %s", id, took, heldUp)
	if took > notifiedWithin+heldUp {
		s.Errorf("%s is notified after %s, want %s at most", id, took, notifiedWithin)
	}
}

// A saleRecord is what a sale really did.
type saleRecord struct {
	state   string
	actions []string
}

// note adds a step. The beginning has no action, and a step that keeps the state names none.
func (r *saleRecord) note(action, state string) {
	if action != "" {
		r.actions = append(r.actions, action)
	}
	if state != "" {
		r.state = state
	}
}

// check fails unless each sale has its steps, only the planted bugs are listed and notified, and steps have arrived late.
func (s *shop) check(sales map[string]*saleRecord) {
	s.Helper()
	for id := range s.planted {
		s.tradeUntil("a message about "+id, func() bool { return s.noticeOf(id) != nil })
	}
	late, unknown := 0, 0
	for _, id := range slices.Sorted(maps.Keys(sales)) {
		in, steps := s.readSale(id)
		if slices.ContainsFunc(steps, (*spexv1.Step).GetLate) {
			late++
		}
		if in.GetOrderUnknown() {
			unknown++
		}
		s.checkSale(in, steps, sales[id])
	}
	s.Logf("%d sales, of which %d have late steps; %d messages", len(sales), late, len(s.received()))
	if late == 0 || unknown > 0 {
		s.Errorf("%d sales have late steps, and the order of %d is unknown: want some, and none", late, unknown)
	}
	for _, n := range s.received() {
		if title, isBug := s.planted[n.Data.Instance]; !isBug || !strings.Contains(n.Data.Title, title) || strings.HasSuffix(n.Type, "withdrawn") {
			s.Errorf("a message is about no planted bug: %+v", n)
		}
	}
	s.checkList()
}

func (s *shop) readSale(id string) (*spexv1.Instance, []*spexv1.Step) {
	s.Helper()
	resp, err := s.client.Get(s.Context(), id)
	if err != nil {
		s.Fatalf("%s: %v", id, err)
	}
	var steps []*spexv1.Step
	for st, err := range s.client.History(s.Context(), id) {
		if err != nil {
			s.Fatal(err)
		}
		steps = append(steps, st)
	}
	slices.SortFunc(steps, func(a, b *spexv1.Step) int { return int(a.GetPlace()) - int(b.GetPlace()) })
	return resp.GetInstance(), steps
}

func (s *shop) checkSale(in *spexv1.Instance, steps []*spexv1.Step, want *saleRecord) {
	s.Helper()
	var actions []string
	for _, st := range steps[1:] {
		actions = append(actions, st.GetAction())
	}
	// The steps of one transaction may stand in either order.
	sameSteps := slices.Equal(slices.Sorted(slices.Values(actions)), slices.Sorted(slices.Values(want.actions)))
	if !sameSteps || in.GetState() != want.state {
		s.Errorf("%s is %s after %v, want %s after %v", in.GetId(), in.GetState(), actions, want.state, want.actions)
	}
	accused := in.GetConformance() != client.ConformanceOK || len(in.GetOverdueRules()) > 0
	if _, isBug := s.planted[in.GetId()]; accused != isBug || len(in.GetUncheckedRules()) > 0 {
		s.Errorf("with a planted bug: %t; %v has %v", isBug, in, steps)
	}
}

// checkList checks that the list of deviations has each planted bug once, and nothing else.
func (s *shop) checkList() {
	s.Helper()
	ctx, cancel := context.WithTimeout(s.Context(), shopPatience)
	defer cancel()
	found, err := s.client.FindDeviations(ctx, &spexv1.ListDeviationsRequest{OnlyList: true})
	if err != nil {
		s.Fatal(err)
	}
	var listed []string
	for _, d := range found.GetList() {
		if d.GetFails() {
			listed = append(listed, fmt.Sprint(d.GetLastInstance(), " ", d.GetCount()))
		}
	}
	var want []string
	for id := range s.planted {
		want = append(want, id+" 1")
	}
	slices.Sort(listed)
	slices.Sort(want)
	if !slices.Equal(listed, want) {
		s.Errorf("the list of deviations has %q, want %q:\n%s", listed, want, s.spex.spex("deviations"))
	}
}
