package webhook

import (
	"context"
	"sync"
	"time"

	"github.com/spexio/spex/fsm/machine"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// Alertmanager keeps alerts in memory alone, and its instances do not pass them to each other. So each instance gets all
// alerts again and again, as from Prometheus.

const (
	// resendEvery is the time between two requests with all alerts.
	resendEvery = time.Minute
	// resolveFor is how long an alert that has ended early is still sent, in case an instance misses a request.
	resolveFor = 5 * time.Minute
	// gatherFor is the time from a withdrawal to the request that tells it.
	gatherFor = 5 * time.Second
)

// alerts has what Alertmanager should know. An alert outlives its topic; the next leader sends only those that still
// have one, and the others end by themselves.
type alerts struct {
	active map[alertKey]*activeAlert
	due    time.Time
	busy   bool       // a request is under way
	sent   chan error // gets its end
}

// alertKey has what the labels of an alert have.
type alertKey struct{ kind, namespace, spec, from, action, to, rule string }

func alertKeyOf(t *statev1.Topic) alertKey {
	tr := t.GetTransition()
	return alertKey{t.GetKind(), t.GetNamespace(), t.GetSpec(), tr.GetFrom(), tr.GetAction(), tr.GetTo(), t.GetRule()}
}

type activeAlert struct {
	Alert
	// until is when the alert is no longer sent.
	until time.Time
	// last is when the newest report of its topic was stored.
	last time.Time
}

// trackAlerts brings the alerts up to date with the topics.
func (w *session) trackAlerts(topics ...*statev1.Topic) {
	if w.cfg.Format != Alertmanager {
		return
	}
	for _, t := range topics {
		if t.GetToldCount() == 0 {
			continue // its message comes first
		}
		a := w.format.AlertAbout(t)
		a.Message.RuleTitle = w.cfg.ruleTitle(a.Message)
		until := a.Message.Time.Add(2 * w.cfg.Every) // also if withdrawals have ended it: an instance may have missed that
		key := alertKeyOf(t)
		if old := w.alerts.active[key]; old != nil {
			a.Message.Diagnosis = old.Message.Diagnosis
		}
		w.alerts.active[key] = &activeAlert{a, until, time.Unix(0, t.GetSeen().GetLastTime())}
	}
}

// keepDiagnosis gives the diagnosis of a message to its alert. Otherwise the next request with all alerts would remove it.
func (a *alerts) keepDiagnosis(m *Message) {
	for _, active := range a.active {
		if active.Message.Namespace == m.Namespace && active.Message.Deviation == m.Deviation {
			next := *active.Message // a request may be reading the message
			next.Diagnosis = m.Diagnosis
			active.Message = &next
		}
	}
}

// resolveMuted ends the alerts of specifications that were deleted, and of known deviations.
func (w *session) resolveMuted(now time.Time) {
	for _, a := range w.alerts.active {
		if m := a.Message; a.Ends.After(now) && w.cfg.mutes(machine.SpecKey{Namespace: m.Namespace, Name: m.Spec, Version: m.Version}, m.Deviation, a.last) {
			a.Ends, a.until, w.alerts.due = now, now.Add(resolveFor), now
		}
	}
}

// resolve ends the alert of a topic, if it has one.
func (a *alerts) resolve(t *statev1.Topic, now time.Time) {
	if active := a.active[alertKeyOf(t)]; active != nil {
		active.Ends, active.until, a.due = now, now.Add(resolveFor), now
	}
}

// resendSoon brings the next request forward, but lets further news gather.
func (a *alerts) resendSoon(now time.Time) {
	if soon := now.Add(gatherFor); soon.Before(a.due) {
		a.due = soon
	}
}

// resend begins a request with all alerts to each address, if that is due.
func (w *session) resend(ctx context.Context, tasks *sync.WaitGroup, now time.Time) {
	if w.alerts.busy || now.Before(w.alerts.due) && w.alerts.due.Sub(now) <= resendEvery { // or the clock was set back
		return
	}
	w.alerts.due = now.Add(resendEvery)
	w.trackAlerts(w.digest.State().GetTopics()...)
	var list []Alert
	for key, a := range w.alerts.active {
		if now.Before(a.until) {
			list = append(list, a.Alert)
		} else {
			delete(w.alerts.active, key)
		}
	}
	if len(list) == 0 {
		w.status.resent(now, nil)
		return
	}
	w.alerts.busy = true
	tasks.Go(func() {
		id, body, err := w.format.EncodeAlerts(list, now)
		if err == nil {
			err = joinInLine(w.receiver.postAll(ctx, id, body, requestTimeout))
		}
		w.alerts.sent <- err
	})
}

// settleResend learns how the requests of resend ended.
func (w *session) settleResend(err error) {
	w.alerts.busy = false
	if w.status.resent(w.cfg.now(), err) {
		w.log.Warn("an Alertmanager did not accept the alerts; the node sends them again each minute", "error", err)
	}
}
