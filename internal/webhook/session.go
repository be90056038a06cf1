package webhook

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/report/settle"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/storage/notes"
	"github.com/spexio/spex/internal/webhook/digest"
	"github.com/spexio/spex/internal/wire/refusal"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const (
	// keepEvery is how often the catalog gets new counts. It gets messages before they are sent, and that they were
	// accepted after settleEvery at most.
	keepEvery, settleEvery = 10 * time.Second, time.Second
	keepTimeout            = 5 * time.Second
	// heartbeat is how often a watch answers without reports.
	heartbeat = 30 * time.Second
)

// session is the work of a sender while its node leads the catalog. One goroutine owns it.
type session struct {
	*Sender
	cluster Cluster
	format  *Origin
	digest  *digest.Digest
	tries   tries
	alerts  alerts
	// settling has the findings that wait, and the cursor.
	settling *settling
	// catalog is closed when specifications may have been deleted.
	catalog <-chan struct{}

	news   chan *spexv1.WatchResponse
	losses chan []digest.Loss
	ended  chan error // gets the end of the watch
	posted chan result
	busy   bool // a request to the receiver is under way

	// keepBy is when the catalog must have the state; zero if it has it.
	keepBy time.Time
}

// result is the end of a request to the receiver.
type result struct {
	number  uint64
	err     error
	message *Message
}

// lead counts reports and sends messages until this node no longer leads the catalog.
func (s *Sender) lead(ctx context.Context, c Cluster) error {
	var state *statev1.NotifyState
	if kept := c.Note(note); kept != nil {
		state = &statev1.NotifyState{}
		if err := proto.Unmarshal(kept, state); err != nil {
			return fmt.Errorf("read the state that the last sender has kept: %w", err)
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	w := &session{
		Sender: s, cluster: c, format: s.format(c.ClusterID()), digest: digest.New(s.cfg.rules(), state), tries: newTries(),
		news: make(chan *spexv1.WatchResponse), ended: make(chan error, 1), posted: make(chan result, 1), losses: make(chan []digest.Loss),
		alerts: alerts{active: map[alertKey]*activeAlert{}, sent: make(chan error, 1)}, settling: newSettling(state),
	}
	skipLostNumbers(w.digest.State(), c)
	w.trackAlerts(w.digest.State().GetTopics()...)
	w.forgetMuted()
	req := s.watchRequest(c, w.digest.State().GetCursor())
	tasks.Go(func() { w.ended <- w.watch(ctx, req) })
	tasks.Go(func() { s.watchLosses(ctx, c, w.losses) })
	return w.run(ctx, &tasks)
}

// skipLostNumbers lets the numbers of messages go on from the time of the catalog's last recovery. The catalog may have forgotten
// messages, and a receiver ignores an id that it has seen.
func skipLostNumbers(state *statev1.NotifyState, c Cluster) {
	at, err := strconv.ParseUint(string(c.Note(notes.CatalogRecovered)), 10, 64)
	if err == nil { // else there was no recovery
		state.LastMessage = max(state.LastMessage, at/uint64(time.Millisecond))
	}
}

// watchRequest returns the request for the reports after a cursor. Without a cursor, they begin now. But in a blank cluster they
// begin with the oldest: a restore brings reports from before the cluster began.
func (s *Sender) watchRequest(c Cluster, cursor string) *spexv1.WatchRequest {
	s.sawBlank = cursor == "" && (s.sawBlank || c.Blank())
	req := &spexv1.WatchRequest{Cursor: cursor, Kinds: digest.Reports, Heartbeat: durationpb.New(heartbeat)}
	if s.sawBlank {
		req.From = spexv1.WatchRequest_FROM_OLDEST
	}
	return req
}

// watch follows the reports of the whole cluster.
func (w *session) watch(ctx context.Context, req *spexv1.WatchRequest) error {
	return w.cluster.Watch(ctx, req, func(r *spexv1.WatchResponse) error {
		select {
		case w.news <- r:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

func (w *session) run(ctx context.Context, tasks *sync.WaitGroup) error {
	timer := time.NewTimer(0)
	defer timer.Stop()
	outages := outageWatch{session: w, began: w.cfg.now()}
	for w.cluster.LeadsCatalog() {
		now := w.cfg.now()
		if now.Sub(w.settling.looked).Abs() >= askEvery {
			outages.look(now)
			w.countSettled(ctx, w.settling.look(ctx, tasks, w.cluster, w.cfg.Decisions.SettleTime(), now), now)
		}
		if w.digest.Compose(now) || !w.keepBy.IsZero() && !now.Before(w.keepBy) {
			if err := w.keep(ctx); err != nil {
				return err
			}
		}
		w.send(ctx, tasks, now)
		w.resend(ctx, tasks, now)
		w.status.publish(w.digest.Waiting())
		timer.Reset(w.pause(now))
		select {
		case r := <-w.news:
			w.take(ctx, r)
		case a := <-w.settling.answers:
			w.takeAnswer(ctx, a)
		case losses := <-w.losses:
			w.takeLosses(losses)
		case p := <-w.posted:
			w.settle(p)
		case err := <-w.alerts.sent:
			w.settleResend(err)
		case <-w.catalog:
			w.forgetMuted()
		case err := <-w.ended:
			return w.watchEnded(ctx, err)
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

// take counts the reports of a response.
func (w *session) take(ctx context.Context, r *spexv1.WatchResponse) {
	now := w.cfg.now()
	if w.digest.State().GetCursor() == "" {
		w.keepWithin(now, 0) // whatever happens from here on is told, whoever leads
	}
	if len(r.GetGaps()) > 0 {
		w.settling.miss(now)
	}
	states := releaseStates{}
	for _, report := range r.GetReports() {
		if !w.settling.takes(report, now) {
			w.count(ctx, report, states, now)
		}
		if report.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
			w.alerts.resendSoon(now)
		}
		w.keepWithin(now, keepEvery) // also if the report does not count: the next leader continues behind it
	}
	for _, gap := range r.GetGaps() {
		w.log.Warn("reports were dropped before notifications counted them: raise report_retention, unless the group was recovered", "shard", gap.GetShard(), "after", gap.GetAfterId(), "through", gap.GetThroughId())
	}
	w.settling.advance(r.GetCursor())
}

// takeAnswer counts the findings that have settled by a list of deviations.
func (w *session) takeAnswer(ctx context.Context, a answer) {
	if a.err != nil {
		w.log.Debug("could not ask which findings have settled; the node tries again", "error", a.err)
	}
	now := w.cfg.now()
	w.countSettled(ctx, w.settling.learn(a, now), now)
}

// countSettled counts findings that have waited.
func (w *session) countSettled(ctx context.Context, list []*settle.WaitingFinding, now time.Time) {
	states := releaseStates{}
	for _, h := range list {
		for range h.Count {
			w.count(ctx, h.Report, states, now)
			h.Report.Seq++ // the digest counts a step once
		}
		w.keepWithin(now, keepEvery)
	}
	for _, h := range list {
		if h.IsGap() {
			w.countGap(ctx, h, now)
		}
	}
}

// count gives a report to the digest, unless nobody is told about it.
func (w *session) count(ctx context.Context, r *spexv1.Report, states releaseStates, now time.Time) {
	var state string
	var decided time.Time
	if r.GetDeviationId() != "" {
		state, decided = w.cfg.Decisions.StateOf(r, now)
	}
	if w.cfg.Decisions.NamesRelease(r) {
		state = states.of(ctx, w.cluster, r)
	}
	// The withdrawal of a finding that nobody was told about is no news.
	untold := r.GetFinding().GetRevised() && (state == triage.Fixed || w.settling.mayBeUntold(r, now)) && !w.digest.Counted(r)
	// A step from before the fix has arrived late.
	old := state == triage.Fixed && r.GetKind() != typesv1.ReportKind_REPORT_KIND_WITHDRAWN
	switch key := (machine.SpecKey{Namespace: r.GetNamespace(), Name: r.GetSpec(), Version: r.GetSpecVersion()}); {
	case state == triage.Known, untold, old, w.cfg.mutes(key, "", r.GetTime().AsTime()):
	case state == triage.Back && r.GetKind() != typesv1.ReportKind_REPORT_KIND_WITHDRAWN:
		w.digest.TakeBack(r, decided, now)
	default:
		w.digest.Take(r, now)
	}
}

// forgetMuted drops the topics of deleted specifications and of known deviations with their messages, and ends their alerts.
func (w *session) forgetMuted() {
	w.catalog = w.cluster.CatalogChanged()
	now := w.cfg.now()
	if w.digest.Forget(func(t *statev1.Topic) bool {
		seen := t.GetSeen()
		key := machine.SpecKey{Namespace: t.GetNamespace(), Name: t.GetSpec(), Version: seen.GetSpecVersion()}
		return w.cfg.mutes(key, seen.GetDeviationId(), time.Unix(0, seen.GetLastTime()))
	}) {
		w.keepWithin(now, keepEvery)
	}
	w.resolveMuted(now)
}

// keepWithin has the state written to the catalog after a time at most.
func (w *session) keepWithin(now time.Time, d time.Duration) {
	if at := now.Add(d); w.keepBy.IsZero() || at.Before(w.keepBy) {
		w.keepBy = at
	}
}

// done forgets a message that was accepted or given up. The catalog learns of the last one at once.
func (w *session) done(number uint64, now time.Time) {
	w.digest.Settle(number)
	if len(w.digest.Waiting()) == 0 {
		w.keepWithin(now, 0)
	}
	w.keepWithin(now, settleEvery)
}

// keep writes the state to the catalog.
func (w *session) keep(ctx context.Context) error {
	w.settling.save(w.digest.State())
	data, err := proto.Marshal(w.digest.State())
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, keepTimeout)
	defer cancel()
	if err := w.cluster.KeepNote(ctx, note, data); err != nil {
		return fmt.Errorf("keep the state of notifications in the catalog: %w", err)
	}
	w.keepBy = time.Time{}
	return nil
}

// send begins a request with the next message, if there is one and the receiver is ready for it.
func (w *session) send(ctx context.Context, tasks *sync.WaitGroup, now time.Time) {
	for _, t := range w.digest.Waiting() {
		if m := t.GetMessage(); now.Sub(time.Unix(0, m.GetTime())) > digest.KeepFor {
			w.log.Error("no receiver accepted a message for days: it is dropped", "message", w.format.About(t).Title)
			w.status.drop()
			w.done(m.GetNumber(), now)
		}
	}
	if w.busy {
		return
	}
	t := w.tries.next(w.digest.Waiting(), now)
	if t == nil {
		return
	}
	w.busy = true
	w.trackAlerts(t)
	number, message := t.GetMessage().GetNumber(), w.format.About(t)
	message.RuleTitle = w.cfg.ruleTitle(message)
	remaining := w.digest.Remaining(t)
	tasks.Go(func() {
		if message.Kind == digest.Withdrawn {
			message.SetRemaining(max(remaining, w.listedFindings(ctx, w.cluster, message)))
		}
		message.Diagnosis = w.diagnose(ctx, w.cluster, message)
		w.posted <- result{number, w.receiver.post(ctx, w.format, message), message}
	})
}

// settle learns how a request ended.
func (w *session) settle(p result) {
	now := w.cfg.now()
	w.busy = false
	w.alerts.keepDiagnosis(p.message)
	if p.err == nil {
		if w.tries.accepted(p.number) {
			w.log.Info("the receiver accepts notifications again")
		}
		w.status.accept(now)
		w.done(p.number, now)
		return
	}
	w.status.fail(now, p.err)
	if p.message.Kind == digest.NotChecked { // a receiver may crash at a kind that is new to it, which must not hold up the deviations
		p.err = ofMessageAlone(p.err)
	}
	if w.tries.failed(p.number, now, p.err) {
		w.log.Warn("the receiver did not accept a notification; the node tries again", "error", p.err)
	}
}

// pause returns how long there is nothing to do.
func (w *session) pause(now time.Time) time.Duration {
	pause := leaderCheck
	for _, at := range []time.Time{w.digest.Next(), w.keepBy} {
		if !at.IsZero() {
			pause = min(pause, at.Sub(now))
		}
	}
	return max(pause, time.Millisecond)
}

// watchEnded explains the end of the watch. If the reports cannot be continued from the cursor, the next session begins
// with the newest ones.
func (w *session) watchEnded(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	if refusal.ReasonOf(err) == typesv1.Reason_REASON_INVALID_ARGUMENT {
		w.settling = newSettling(nil)
		err = errors.Join(err, w.keep(ctx))
	}
	return fmt.Errorf("read the reports: %w", err)
}
