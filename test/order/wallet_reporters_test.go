package order

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/internal/verdict/missingstep"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// This file has who tells Spex of a wallet, and what goes wrong on the way.

// A teller is the way in which Spex hears of a wallet.
type teller string

const (
	byService teller = "service"
	// byLearner is a service whose specification has a learned model.
	byLearner teller = "learned"
	// bySource: one mapping reads the row of the wallet, and another its child rows.
	bySource teller = "source"
	// byBoth: a service tells of the same events as these mappings.
	byBoth teller = "both"
	// byRow: a service tells of the events, and a mapping sees only the row change. Most of its records are no step.
	byRow teller = "row"
)

// The troubles of a report.
const (
	late = "late"
	// behindUntimed: a late step would have to pass a step without an event time.
	behindUntimed = "behind an untimed step"
	dropped       = "dropped"
	resent        = "refused and sent again"
	lacksField    = "lacks a field"
	adopted       = "adopted"
	gap           = "gap"
	lostInRestore = "lost in a restore"
)

// troublesOf leaves the late, dropped and repeated steps of a service to the reference.
var troublesOf = map[teller][]string{
	byService: {behindUntimed, lacksField, lostInRestore},
	byLearner: {late, dropped, resent, lacksField, lostInRestore},
	bySource:  {late, lacksField, adopted, gap},
	byBoth:    {late, dropped, resent},
	byRow:     {late, dropped, resent},
}

// The mappings of a source.
const rowMapping, childMapping = "row", "children"

// A report is a message about a wallet, or what happens in its place.
type report struct {
	*message
	// missing is set if Spex only hears that the step is missing, and why.
	missing string
	// lost is set if the cluster is restored from a backup that lacks the step.
	lost bool
}

func (r *report) mapping() string { return r.request.GetPosition().GetSource() }

func (r *report) String() string {
	return fmt.Sprintf("%v %v missing=%q lost=%t snapshot=%t resync=%t past=%v", r.message, r.request.Data, r.missing, r.lost, r.request.Snapshot, r.request.Resync, r.request.Past)
}

// A telling is all that Spex hears of a wallet.
type telling struct {
	*wallet
	story   *story
	teller  teller
	reports []*report
	// troubles has the kinds of those that have happened.
	troubles []string
}

func drawTelling(d dice, by teller, start time.Time) *telling {
	w := &telling{teller: by, story: &story{design: &design{name: "wallet"}, id: "wallet-a"}}
	w.wallet = drawWallet(d, start, by != byService && by != byLearner && d.oneIn(2))
	for _, e := range w.log {
		w.tell(e)
	}
	// A trouble after the other, since each must find the reports of its event as they were made.
	for from := 2; from < len(w.log)-1 && len(w.troubles) < 3 && !d.oneIn(4); {
		at := d.between(from, min(from+6, len(w.log)-2))
		if by == byLearner && !isChild(w.log[at]) { // the machines do not count the runs that leave a learning model
			from = at + 1
			continue
		}
		from = w.trouble(pick(d, troublesOf[by]...), w.log[at]) + 1
	}
	w.keepQueues()
	slices.SortStableFunc(w.reports, func(a, b *report) int { return a.arrives.Compare(b.arrives) })
	return w
}

func isChild(e *event) bool {
	return slices.Contains([]string{"deposit", "buy", "ask", "approve"}, e.action)
}

// isAdjustment reports whether an event has changed the balance without an action. Only a source sees that.
func isAdjustment(e *event) bool { return e.number > 0 && e.action == "" }

func (w *telling) tell(e *event) {
	if w.teller != bySource && !isAdjustment(e) {
		w.addReport(&message{story: w.story, event: e, request: w.story.request(e)})
	}
	changesRow := !isChild(e) || e.data["balance"] != ""
	switch {
	case w.teller == byService, w.teller == byLearner:
	case w.teller != byRow && isChild(e):
		m := w.record(e, childMapping)
		m.request.Action = e.action
		w.addReport(m)
	case changesRow:
		w.addReport(w.row(e))
	}
}

func (w *telling) addReport(m *message) {
	m.arrives = m.event.happened.Add(w.dice.upTo(300 * time.Millisecond))
	w.reports = append(w.reports, &report{message: m})
}

func (w *telling) record(e *event, mapping string) *message {
	r := w.story.record(e, mapping)
	r.Position.Source = mapping
	return &message{story: w.story, event: e, request: r}
}

// row returns the record that shows the row of the wallet after an event.
func (w *telling) row(e *event) *message {
	m := w.record(e, rowMapping)
	m.request.ToState, m.request.Begins = e.state, e.number == 0
	if e.number > 0 {
		m.request.Data = map[string]string{"event": e.data["event"], "balance": w.balances[e.number]}
	}
	return m
}

// reportOf returns a report of an event. For all troubles but a delay it is the first one, which is that of the service if there is one.
func (w *telling) reportOf(e *event, anyOne bool) *report {
	list := slices.DeleteFunc(slices.Clone(w.reports), func(r *report) bool { return r.event != e })
	if anyOne {
		return pick(w.dice, list...)
	}
	return list[0]
}

// delay returns a time in which up to three further events happen.
func (w *telling) delay() time.Duration {
	return time.Duration(w.dice.between(1, 3))*walletPause + time.Second
}

// trouble disturbs the reports from an event on, and returns the number of the last event that it has touched.
func (w *telling) trouble(kind string, e *event) (last int) {
	if kind == adopted && len(w.troubles) > 0 {
		kind = gap
	}
	w.troubles = append(w.troubles, kind)
	r := w.reportOf(e, kind == late)
	switch kind {
	case late:
		r.arrives = r.arrives.Add(w.delay())
	case behindUntimed:
		r.arrives = r.arrives.Add(w.delay())
		w.reportOf(w.log[e.number+1], false).request.EventTime = nil
		return e.number + 1
	case dropped:
		r.missing, r.arrives = missingstep.Dropped, r.arrives.Add(pick(w.dice, 0, w.delay()))
	case resent:
		again := *r.message
		again.arrives = r.arrives.Add(w.delay())
		r.missing, w.reports = missingstep.Refused, append(w.reports, &report{message: &again})
	case lacksField:
		if isChild(e) {
			r.request.Data = maps.Clone(r.request.Data)
			delete(r.request.Data, pick(w.dice, "balance", "stock", "article"))
		}
	case lostInRestore:
		r.lost = true
	case adopted:
		w.replaceByRow(0, e).Snapshot = true
	case gap:
		end := w.log[min(e.number+w.dice.IntN(3), len(w.log)-2)]
		w.replaceByRow(e.number, end).Resync = true
		return end.number
	}
	return e.number
}

// replaceByRow lets a source miss the events from one number up to an event, and read the rows instead. The row of the wallet may
// already have the balance of the next event.
func (w *telling) replaceByRow(from int, to *event) *spexv1.TransitionRequest {
	w.reports = slices.DeleteFunc(w.reports, func(r *report) bool { return from <= r.event.number && r.event.number <= to.number })
	m := w.row(to)
	m.request.Adopt = false
	m.request.Data["balance"] = w.balances[to.number+w.dice.IntN(2)]
	if w.dice.oneIn(2) {
		m.request.Past = w.reviewsUntil(to)
	}
	w.addReport(m)
	return m.request
}

// reviewsUntil returns the existing rows of the reviews.
func (w *telling) reviewsUntil(last *event) *typesv1.Past {
	past := &typesv1.Past{Actions: []string{"ask", "approve"}}
	for _, e := range w.log[:last.number+1] {
		if slices.Contains(past.Actions, e.action) {
			past.Steps = append(past.Steps, &typesv1.PastStep{Action: e.action, Data: e.data, EventTime: timestamppb.New(e.happened)})
		}
	}
	return past
}

// keepQueues lets the records of each mapping arrive in their order.
func (w *telling) keepQueues() {
	slices.SortStableFunc(w.reports, func(a, b *report) int { return a.event.number - b.event.number })
	last := map[string]time.Time{}
	for _, r := range w.reports {
		if r.mapping() == "" {
			continue
		}
		queues := []string{r.mapping()}
		if r.request.GetResync() { // a source reads the rows between two records
			queues = []string{rowMapping, childMapping}
		}
		for _, queue := range queues {
			if r.arrives.Before(last[queue]) {
				r.arrives = last[queue]
			}
		}
		for _, queue := range queues {
			last[queue] = r.arrives
		}
	}
}
