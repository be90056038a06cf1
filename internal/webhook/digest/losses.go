package digest

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/wording"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// Loss is a line of the list of deviations about something that was not checked.
type Loss struct {
	Namespace string
	Line      *spexv1.BlindSpot
	// Added is by how much the count of the line has grown since the caller last read it, or 0 if it has never read it.
	Added uint64
}

// lossIsNewsFor returns up to which age a loss is told. Its topic stays as long, so that the next sender does not tell it again.
func (d *Digest) lossIsNewsFor() time.Duration { return max(d.rules.Every, time.Hour) }

// TakeLoss counts what is new in a line. It reports whether anything is.
func (d *Digest) TakeLoss(l Loss, now time.Time) bool {
	line, last := l.Line, now
	if triage.IsCondition(line) {
		return d.takeCondition(l, now)
	}
	if line.GetLastTime() != nil {
		last = line.GetLastTime().AsTime()
	} else if l.Added == 0 { // a line has no time while it leaves out young refusals, so its other steps may be of any age
		return false
	}
	if now.Sub(last) >= d.lossIsNewsFor() && d.hasWaited(l, now) {
		last = now
	}
	wanted := d.rules.want(NotChecked, &spexv1.Report{Namespace: l.Namespace, Spec: line.GetSpec()})
	if !wanted || now.Sub(last) >= d.lossIsNewsFor() {
		return false
	}
	t := d.topic(&statev1.Topic{Kind: NotChecked, Namespace: l.Namespace, Spec: line.GetSpec(), Rule: line.GetId(), Seen: &statev1.Seen{}})
	seen := t.GetSeen()
	if l.Added == 0 && last.UnixNano() <= seen.LastTime {
		return false
	}
	seen.DeviationId = t.GetRule()
	var fixed int64
	if line.GetState() == triage.Back {
		fixed = line.GetTriage().GetTime().AsTime().UnixNano()
	}
	noteFixed(t, fixed)
	seen.LastTime = max(seen.LastTime, last.UnixNano())
	named := line.GetPossible() != nil && t.GetRule() != ""
	if named && t.GetToldAt() != 0 && !d.rules.Resolves { // it is told once, but an alert would end without further messages
		return true
	}
	if named {
		seen.Finding = cut(line.GetPossible().GetTitle())
	}
	uncounted := line.GetCount() - min(line.GetCount(), seen.Count)
	seen.Count += cmp.Or(l.Added, uncounted, 1)
	seen.LastInstance = line.GetExample().GetInstance()
	t.FirstTime = cmp.Or(t.FirstTime, seen.LastTime)
	t.Explanation = explain(line)
	return true
}

// conditionPrefix and the id of its line are the rule of a topic about a condition.
const conditionPrefix = "while "

// IsCondition reports whether a topic is about something that holds at present, and so counts nothing.
func IsCondition(t *statev1.Topic) bool {
	return t.GetKind() == NotChecked && strings.HasPrefix(t.GetRule(), conditionPrefix)
}

// takeCondition notes that a condition goes on, and reports whether it is to be told. That happens once, and again at the interval for a
// receiver whose alert would end without further messages.
func (d *Digest) takeCondition(l Loss, now time.Time) bool {
	if !d.rules.want(NotChecked, &spexv1.Report{Namespace: l.Namespace, Spec: l.Line.GetSpec()}) {
		return false
	}
	t := d.topic(&statev1.Topic{Kind: NotChecked, Namespace: l.Namespace, Spec: l.Line.GetSpec(), Rule: conditionPrefix + l.Line.GetId(), Seen: &statev1.Seen{}})
	t.FirstTime, t.Seen.LastTime = cmp.Or(t.FirstTime, now.UnixNano()), now.UnixNano()
	repeats := d.rules.Resolves || !IsCondition(t) // a topic that is shared may have told of other lines
	if !told(t) || t.Seen.Count > 0 && (!repeats || now.Sub(time.Unix(0, t.GetToldAt())) < d.rules.Every) {
		return false
	}
	if IsCondition(t) {
		t.Seen.DeviationId = l.Line.GetId()
	}
	t.Seen.Count++
	t.Explanation = explain(l.Line)
	return true
}

// explain says what was not checked, and what to do.
func explain(line *spexv1.BlindSpot) string {
	return strings.TrimSpace(cut(whatOf(line)) + " " + triage.WhatToDo(line))
}

// whatOf says in a sentence or two what was not checked. It quotes no values of an instance, since the catalog keeps the text.
func whatOf(line *spexv1.BlindSpot) string {
	if line.GetKind() == triage.RuleUnchecked && line.GetCount() > 0 {
		return fmt.Sprintf("Rule %q could not be checked %s.", line.GetRule(), wording.Count(line.GetCount(), "time"))
	}
	return line.GetText()
}
