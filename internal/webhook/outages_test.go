package webhook

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// till is a cluster with one outbox for two specifications, and its sender. The test moves the clock.
type till struct {
	dropping
	t         *testing.T
	now, read time.Time
	stopped   bool
	watch     outageWatch
}

const tillStopped, tillDeviates = "Checks wait for the source outbox.till", "sale: deviation new --[ship]-> sent"

func newTill(t *testing.T, cfg Config) *till {
	c := &till{t: t, now: time.Unix(1e9, 0), read: time.Unix(1e9-1, 0), stopped: true}
	cfg.URL, cfg.Every, cfg.Decisions, cfg.Now = "http://receiver.test", MaxEvery, c, func() time.Time { return c.now }
	c.watch = outageWatch{began: c.now, session: &session{
		Sender: New(cfg, Identity{}, slog.New(slog.DiscardHandler)), format: &Origin{Every: cfg.Every},
		digest: digest.New(cfg.rules(), nil), settling: newSettling(nil), alerts: alerts{active: map[alertKey]*activeAlert{}},
	}}
	return c
}

func (c *till) Outboxes(now time.Time) map[string]triage.Outboxes {
	if !c.stopped {
		c.read = now
	}
	var marks []*statev1.Watermark
	for _, spec := range []string{"sale", "stock"} {
		marks = append(marks, &statev1.Watermark{Namespace: "default", Spec: spec, Source: "outbox.till", Until: c.read.UnixNano()})
	}
	return map[string]triage.Outboxes{"default": triage.OutboxesOf(marks, func(_, _ string) bool { return false }, now)}
}

func (c *till) finding() *spexv1.Report {
	return &spexv1.Report{
		Kind: typesv1.ReportKind_REPORT_KIND_DEVIATION, Namespace: "default", Spec: "sale", Instance: fmt.Sprint(c.now.Unix()), Revisable: true,
		Time: timestamppb.New(c.now), Transition: &typesv1.Transition{From: "new", Action: "ship", To: "sent"},
	}
}

// wantWithin lets time pass, and compares the titles of its messages. Findings settle as soon as the sender asks about them.
func (c *till) wantWithin(span time.Duration, want ...string) {
	c.t.Helper()
	var got []string
	for w, end := &c.watch, c.now.Add(span); c.now.Before(end); c.now = c.now.Add(5 * time.Second) {
		w.look(c.now)
		var asking sync.WaitGroup
		w.countSettled(c.t.Context(), w.settling.look(c.t.Context(), &asking, labNode{}, 5*time.Minute, c.now), c.now)
		asking.Wait()
		for range len(w.settling.answers) {
			w.takeAnswer(c.t.Context(), <-w.settling.answers)
		}
		w.digest.Compose(c.now)
		for _, topic := range w.digest.Waiting() {
			w.trackAlerts(topic)
			got = append(got, w.format.About(topic).Title)
			w.digest.Settle(topic.GetMessage().GetNumber())
		}
	}
	if !slices.Equal(got, want) {
		c.t.Errorf("the messages are %q, want %q", got, want)
	}
}

func TestFindingsOutlastAnOutageOfDays(t *testing.T) {
	c := newTill(t, Config{})
	c.watch.settling.takes(c.finding(), c.now)
	possible := &spexv1.BlindSpot{Id: "abc", Spec: "sale", Count: 1, LastTime: timestamppb.New(c.now), Possible: &typesv1.PossibleDeviation{Title: "race"}}
	c.wantWithin(5*time.Minute, tillStopped)
	later := c.finding()
	c.wantWithin(time.Hour)
	c.now = c.now.Add(digest.KeepFor)
	c.wantWithin(time.Minute, tillStopped)
	c.stopped = false
	c.wantWithin(time.Minute, tillDeviates)
	c.watch.settling.takes(later, c.now)
	c.watch.takeLosses([]digest.Loss{{Namespace: "default", Line: possible}})
	c.wantWithin(time.Minute, "sale: possible deviation race")
	c.stopped = true
	c.wantWithin(5*time.Minute, tillStopped)
}

func TestAnOutageIsToldInPlaceOfSelectedFindings(t *testing.T) {
	for name, tt := range map[string]struct {
		cfg           Config
		idle, waiting []string
	}{
		"its kind":              {Config{Kinds: []string{digest.NotChecked}}, []string{tillStopped}, nil},
		"the finding's kind":    {Config{Kinds: []string{digest.Deviation}}, nil, []string{tillStopped}},
		"another kind":          {cfg: Config{Kinds: []string{digest.Timeout}}},
		"another specification": {cfg: Config{Specs: []string{"loan"}}},
		"another namespace":     {cfg: Config{Namespaces: []string{"test"}}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTill(t, tt.cfg)
			c.wantWithin(5*time.Minute, tt.idle...)
			c.watch.settling.takes(c.finding(), c.now)
			c.wantWithin(10*time.Minute, tt.waiting...)
		})
	}
}

func TestANewSenderGivesRelaysTimeToReconnect(t *testing.T) {
	c := newTill(t, Config{})
	c.read = c.now.Add(-time.Hour)
	c.wantWithin(20 * time.Second)
	c.stopped = false
	c.wantWithin(time.Minute)
}

func TestTheAlertOfAnOutageEndsWithIt(t *testing.T) {
	c := newTill(t, Config{Format: Alertmanager})
	c.wantWithin(10*time.Minute, tillStopped)
	alert := c.watch.alerts.active[alertKeyOf(c.watch.digest.State().GetTopics()[0])]
	if !alert.Ends.After(c.now.Add(time.Hour)) {
		t.Errorf("during the outage, the alert ends at %v", alert.Ends)
	}
	c.stopped = false
	c.wantWithin(4 * time.Minute)
	if alert.Ends.After(c.now) {
		t.Errorf("after the outage, the alert ends at %v", alert.Ends)
	}
}

func TestAnOldPossibleDeviationDoesNotGrowBehindAStoppedRelay(t *testing.T) {
	c := newTill(t, Config{})
	growing := &spexv1.BlindSpot{Spec: "sale", Possible: &typesv1.PossibleDeviation{}}
	for _, c.stopped = range []bool{true, false} {
		r := lossReader{earlier: c.Outboxes(c.now), outboxes: c.Outboxes(c.now.Add(lossesEvery))}
		if r.awaitsRelay("default", growing) != c.stopped || r.awaitsRelay("without-outbox", growing) {
			t.Errorf("the line waits wrongly; the relay is stopped: %v", c.stopped)
		}
	}
}
