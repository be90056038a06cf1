// Package digest turns reports into few messages: one for each thing that repeats, at once, and then the
// numbers at intervals. It does no work of its own: its results depend on its arguments alone.
package digest

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/internal/verdict/conformance"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// The kinds of topics.
const (
	// Deviation is a forbidden or unclear step, together with its consequences.
	Deviation = "deviation"
	// NewStep is a step that the model had not seen, and that the specification allows.
	NewStep = "new"
	// Timeout is a state in which an instance stays for too long.
	Timeout = "timeout"
	// Lost is a held step that could not be applied, in a topic that an earlier release has stored. Such steps are NotChecked.
	Lost = "lost"
	// RuleBroken is a rule that steps break.
	RuleBroken = "rule_broken"
	// RuleOverdue is a rule whose deadlines pass.
	RuleOverdue = "rule_overdue"
	// RuleUnchecked is a rule that could not be checked.
	RuleUnchecked = "rule_unchecked"
	// NotChecked is a possible deviation, or anything else that was not checked. The rule of its topic ends with the id of that
	// line of the list.
	NotChecked = "not_checked"
	// Withdrawn is a finding that a late step has taken back. It is selected with the kind of the finding.
	Withdrawn = "withdrawn"
)

// Kinds returns the kinds of topics that can be selected.
func Kinds() []string {
	return []string{Deviation, NewStep, Timeout, Lost, RuleBroken, RuleOverdue, RuleUnchecked, NotChecked}
}

// Reports are the kinds of reports that a Digest counts.
var Reports = []typesv1.ReportKind{
	typesv1.ReportKind_REPORT_KIND_DEVIATION, typesv1.ReportKind_REPORT_KIND_RUN_VIOLATION,
	typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION, typesv1.ReportKind_REPORT_KIND_TIMEOUT,
	typesv1.ReportKind_REPORT_KIND_RULE_BROKEN, typesv1.ReportKind_REPORT_KIND_RULE_OVERDUE, typesv1.ReportKind_REPORT_KIND_RULE_UNCHECKED,
	typesv1.ReportKind_REPORT_KIND_WITHDRAWN,
}

const (
	// KeepFor is how long a message is tried, and how old a report may be and still count.
	KeepFor = 3 * 24 * time.Hour
	// MaxInstances is how many instances of a topic are told apart.
	MaxInstances = 50

	// maxTopics and maxOfSpec bound the topics in all, and those of one kind for one specification. Further ones
	// share a topic. maxBytes is the size of the state from which on topics are shared too.
	maxTopics, maxOfSpec, maxBytes = 150, 20, 64 << 10
	// From crowdedTopics or crowdedBytes on, only the first topic of a kind for a specification is its own. So floods
	// leave room for other specifications.
	crowdedTopics, crowdedBytes = maxTopics / 2, maxBytes / 2
	maxExplanation              = 400
)

// Rules say what becomes a message.
type Rules struct {
	// Every is the time between messages about a topic that goes on. A topic without news for this long is over, and
	// begins anew if it happens again.
	Every time.Duration
	// Kinds, Namespaces and Specs select topics; empty means all.
	Kinds, Namespaces, Specs []string
	// Resolves is set for a receiver whose alerts end when their findings are withdrawn. It gets no topics of the kind Withdrawn.
	Resolves bool
}

func (r *Rules) want(kind string, report *spexv1.Report) bool {
	has := func(list []string, name string) bool { return len(list) == 0 || slices.Contains(list, name) }
	// A lost step without an instance may have been meant for any specification.
	return has(r.Kinds, kind) && has(r.Namespaces, report.GetNamespace()) && (report.GetSpec() == "" || has(r.Specs, report.GetSpec()))
}

// Digest counts what happens by topic, and makes messages about it. It is not safe for concurrent use.
type Digest struct {
	rules  Rules
	state  *statev1.NotifyState
	topics map[key]*statev1.Topic
	recent recent
}

// step identifies a step that counted for a topic.
type step struct {
	topic               *statev1.Topic
	namespace, instance string
	incarnation, seq    uint64
}

// recent has the steps that counted last. It is not part of the state: a step that counts twice does little harm.
type recent struct {
	steps map[step]bool
	order [maxRecent]step // a ring
	next  int
}

// maxRecent is how many steps are told apart.
const maxRecent = 4096

// has reports whether a step counted already, and adds it if it did not.
func (r *recent) has(s step) bool {
	if r.steps[s] {
		return true
	}
	if r.steps == nil {
		r.steps = map[step]bool{}
	}
	delete(r.steps, r.order[r.next])
	r.order[r.next], r.steps[s] = s, true
	r.next = (r.next + 1) % maxRecent
	return false
}

// key identifies a topic.
type key struct{ kind, namespace, spec, from, action, to, rule string }

func keyOf(t *statev1.Topic) key {
	return key{t.GetKind(), t.GetNamespace(), t.GetSpec(), t.GetTransition().GetFrom(), t.GetTransition().GetAction(), t.GetTransition().GetTo(), t.GetRule()}
}

// New continues from a state that an earlier digest has returned, and begins anew with nil. It owns the state from
// then on.
func New(rules Rules, state *statev1.NotifyState) *Digest {
	if state == nil {
		state = &statev1.NotifyState{}
	}
	d := &Digest{rules: rules, state: state, topics: map[key]*statev1.Topic{}}
	for _, t := range state.GetTopics() {
		if t.Seen == nil {
			t.Seen = &statev1.Seen{}
		}
		d.topics[keyOf(t)] = t
	}
	return d
}

// State returns what the next digest needs. The caller must not keep it beyond its next call.
func (d *Digest) State() *statev1.NotifyState { return d.state }

// Take counts a report. It reports whether the rules want it.
func (d *Digest) Take(r *spexv1.Report, now time.Time) bool { return d.take(r, 0, now) }

// TakeBack is Take for a report about a deviation that was fixed at a time. The first one after that is told at once.
func (d *Digest) TakeBack(r *spexv1.Report, fixed, now time.Time) bool {
	return d.take(r, fixed.UnixNano(), now)
}

func (d *Digest) take(r *spexv1.Report, fixed int64, now time.Time) bool {
	kind := kindOf(r)
	at := r.GetTime().AsTime()
	if kind == "" || !d.rules.want(kind, r) {
		return false
	}
	waited := r.GetRevisable() && d.afterOutage(r.GetNamespace(), now)
	if now.Sub(at) > KeepFor && !waited {
		return false
	}
	own := topicOf(kind, r)
	wasLast := false
	if r.GetKind() == typesv1.ReportKind_REPORT_KIND_WITHDRAWN {
		wasLast = withdraw(d.topics[keyOf(own)], r)
		if kind == Deviation { // the step may be accused again
			delete(d.recent.steps, step{d.topics[keyOf(own)], r.GetNamespace(), r.GetInstance(), r.GetIncarnation(), r.GetSeq()})
		}
		if d.rules.Resolves {
			return true
		}
		kind, own.Kind = Withdrawn, Withdrawn
	}
	t := d.topic(own)
	if wasLast { // the receiver may have been told that some findings remain
		t.ToldAt = 0
	}
	if allWithdrawn(t) {
		beginAnew(t)
	}
	d.noteDeadline(t, r, now)
	seen := t.GetSeen()
	if kind != Withdrawn {
		judge(t, r)
	}
	if t.GetTransition() != nil || t.GetRule() != "" {
		seen.DeviationId = r.GetDeviationId()
	}
	noteFixed(t, fixed)
	// Only steps that deviate have several reports.
	if kind == Deviation && d.recent.has(step{t, r.GetNamespace(), r.GetInstance(), r.GetIncarnation(), r.GetSeq()}) {
		return true
	}
	// A joint deviation is about the first step of its transition, which an earlier sender may have counted.
	h := hash(r.GetNamespace(), r.GetInstance())
	known := slices.Contains(t.GetInstances(), h)
	if known && t.GetTransition() != nil && r.GetKind() == typesv1.ReportKind_REPORT_KIND_JOINT_DEVIATION {
		return true
	}
	seen.Count++
	if r.GetOrigin().GetDeviates() && kind != Withdrawn {
		seen.Consequences++
	}
	date(t, r)
	if waited { // or the topic would be over at once, and each finding of the backlog would make a message
		seen.LastTime = now.UnixNano()
	}
	if len(t.GetInstances()) <= MaxInstances && !known {
		t.Instances = append(t.Instances, h)
		seen.Instances = uint32(len(t.GetInstances()))
	}
	return true
}

// noteFixed has a topic told at once if it is back. fixed is the time of that mark in Unix nanoseconds, or 0.
func noteFixed(t *statev1.Topic, fixed int64) {
	seen := t.GetSeen()
	if fixed > seen.GetFixedTime() {
		seen.FixedTime, t.ToldAt = fixed, 0
	} else if fixed == 0 && seen.GetDeviationId() != "" { // somebody has opened it
		seen.FixedTime = 0
	}
}

// kindOf returns the kind of topic that a report counts for, or "". For a withdrawal it is that of its finding.
func kindOf(r *spexv1.Report) string {
	switch {
	case r.GetFinding().GetListedAs() != "": // it is told as a possible deviation, or is about the unknown past
		return ""
	case r.GetFinding() != nil:
		return findingKinds[r.GetFinding().GetKind()]
	case r.GetKind() == typesv1.ReportKind_REPORT_KIND_TIMEOUT:
		return Timeout
	case !slices.Contains(Reports, r.GetKind()), r.GetAlsoDeviation(), r.GetConformance() == conformance.OK:
		return ""
	case r.GetConformance() == conformance.New:
		return NewStep
	}
	return Deviation
}

// judge gives a topic the worst conformance of its steps, with an explanation of that. It prefers the explanation of the
// topic's own transition to that of a consequence.
func judge(t *statev1.Topic, r *spexv1.Report) {
	worse := conformance.Severity(r.GetConformance()) - conformance.Severity(t.Seen.Conformance)
	if worse > 0 {
		if t.Seen.Conformance != "" {
			t.ToldAt = 0 // what was unclear is forbidden: that must not wait for the interval
		}
		t.Seen.Conformance = r.GetConformance()
	}
	if t.GetTransition() != nil && r.GetFinding() == nil && r.GetExplanation() != "" && (worse > 0 || worse == 0 && !r.GetOrigin().GetDeviates()) {
		t.Explanation = cut(r.GetExplanation())
	}
}

// date notes when a step was stored, and when it happened. A topic has event times only once a report had one, or a missed
// deadline.
func date(t *statev1.Topic, r *spexv1.Report) {
	seen, stored := t.GetSeen(), r.GetTime().AsTime().UnixNano()
	happened := stored
	missed := missesDeadline(t, r)
	if missed {
		happened = min(r.GetDeadline().AsTime().UnixNano(), stored)
	} else if r.GetEventTime() != nil && r.GetFinding().GetDeadline() == nil { // else it is the time of the step that opened the deadline
		happened = r.GetEventTime().AsTime().UnixNano()
	}
	first, last := cmp.Or(seen.FirstEventTime, t.FirstTime, happened), cmp.Or(seen.LastEventTime, seen.LastTime, happened)
	if missed || r.GetEventTime() != nil || seen.LastEventTime != 0 {
		seen.FirstEventTime, seen.LastEventTime = min(first, happened), max(last, happened)
	}
	if happened >= last {
		seen.LastInstance, seen.SpecVersion = r.GetInstance(), r.GetSpecVersion()
		if t.GetRule() != "" || t.GetTransition() != nil {
			seen.Finding = cutMiddle(r.GetFinding().GetExplanation())
		}
	}
	t.FirstTime, seen.LastTime = cmp.Or(t.FirstTime, stored), max(seen.LastTime, stored)
}

// cut bounds the length of an explanation.
func cut(text string) string {
	if len(text) <= maxExplanation {
		return text
	}
	end := maxExplanation
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + "…"
}

func hash(namespace, instance string) uint32 {
	h := fnv.New32a()
	_, _ = h.Write([]byte(namespace + "\x00" + instance))
	return h.Sum32()
}

// topicOf returns an empty topic for a report.
func topicOf(kind string, r *spexv1.Report) *statev1.Topic {
	own := &statev1.Topic{Kind: kind, Namespace: r.GetNamespace(), Spec: r.GetSpec(), Transition: r.GetTransition(), Seen: &statev1.Seen{}}
	if kind == Timeout {
		own.Transition = &typesv1.Transition{To: r.GetState()}
	} else if r.GetFinding() != nil && kind != Deviation {
		own.Transition, own.Rule = nil, r.GetFinding().GetRule()
	} else if r.GetOrigin().GetDeviates() {
		own.Transition = r.GetOrigin().GetTransition()
	}
	return own
}

// topic returns the topic with the key of own. If there are too many topics, it is one that is shared with others.
func (d *Digest) topic(own *statev1.Topic) *statev1.Topic {
	kind := own.GetKind()
	if t := d.topics[keyOf(own)]; t != nil {
		return t
	}
	ofSpec := 0
	for k := range d.topics {
		// Steps without an instance count as one specification: callers choose their namespaces freely.
		if k.kind == kind && k.spec == own.GetSpec() && (k.namespace == own.GetNamespace() || k.spec == "") {
			ofSpec++
		}
	}
	shared := d.topics[key{kind: kind, namespace: own.GetNamespace(), spec: own.GetSpec()}]
	if shared != nil && ofSpec >= maxOfSpec {
		return shared // spares a flood the cost of the size
	}
	size := proto.Size(d.state)
	full := len(d.topics) >= maxTopics || size > maxBytes
	if full || ofSpec >= maxOfSpec || ofSpec > 0 && (len(d.topics) >= crowdedTopics || size > crowdedBytes) {
		own.Transition, own.Rule = nil, ""
		if full && shared == nil || own.GetSpec() == "" {
			own.Namespace, own.Spec = "", ""
		}
	}
	if t := d.topics[keyOf(own)]; t != nil {
		return t
	}
	d.topics[keyOf(own)] = own
	d.state.Topics = append(d.state.Topics, own)
	return own
}

// Compose makes messages about the topics with news that are due, and forgets topics that are over. It reports
// whether there are new messages. State must be kept before they are sent: their numbers must never be used again.
func (d *Digest) Compose(now time.Time) (composed bool) {
	every := int64(d.rules.Every)
	at := now.UnixNano()
	d.Forget(func(t *statev1.Topic) bool {
		return told(t) && at >= d.keptUntil(t)
	})
	for _, t := range d.state.GetTopics() {
		t.ToldAt = min(t.GetToldAt(), at) // the clock may have been ahead then
		if t.GetMessage() != nil || t.GetSeen().GetCount() == t.GetToldCount() || t.GetToldAt() != 0 && at-t.GetToldAt() < every {
			continue
		}
		d.state.LastMessage++
		t.Message = &statev1.NotifyMessage{Number: d.state.GetLastMessage(), Time: at, Seen: proto.CloneOf(t.GetSeen()), ToldBefore: t.GetToldCount()}
		t.ToldAt, t.ToldCount = at, t.GetSeen().GetCount()
		composed = true
	}
	return composed
}

// told reports whether the receiver knows all that a topic has counted.
func told(t *statev1.Topic) bool {
	return t.GetMessage() == nil && t.GetSeen().GetCount() == t.GetToldCount()
}

// Forget removes the topics that are over, with their messages. It reports whether there were any.
func (d *Digest) Forget(over func(*statev1.Topic) bool) (forgot bool) {
	d.state.Topics = slices.DeleteFunc(d.state.GetTopics(), func(t *statev1.Topic) bool {
		if !over(t) {
			return false
		}
		delete(d.topics, keyOf(t))
		forgot = true
		return true
	})
	return forgot
}

// Next returns when Compose has something to do, if no report arrives before; the zero time if never.
func (d *Digest) Next() time.Time {
	next := int64(0)
	for _, t := range d.state.GetTopics() {
		if t.GetMessage() != nil {
			continue
		}
		due := d.keptUntil(t)
		if t.GetSeen().GetCount() > t.GetToldCount() {
			due = t.GetToldAt() + int64(d.rules.Every)
		}
		if next == 0 || due < next {
			next = due
		}
	}
	if next == 0 {
		return time.Time{}
	}
	return time.Unix(0, next)
}

// Waiting returns the topics with messages that were not delivered yet, the oldest message first.
func (d *Digest) Waiting() []*statev1.Topic {
	var list []*statev1.Topic
	for _, t := range d.state.GetTopics() {
		if t.GetMessage() != nil {
			list = append(list, t)
		}
	}
	slices.SortFunc(list, func(a, b *statev1.Topic) int {
		return int(a.GetMessage().GetNumber()) - int(b.GetMessage().GetNumber())
	})
	return list
}

// Settle removes a message that was delivered, or given up.
func (d *Digest) Settle(number uint64) {
	for _, t := range d.state.GetTopics() {
		if t.GetMessage().GetNumber() == number {
			t.Message = nil
		}
	}
}
