package webhook

import (
	"cmp"
	"fmt"
	"net/url"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/verdict/conformance"
	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// This file writes messages about deviations, rules and timeouts for people and programs.

// Test is the kind of a message that only shows that messages arrive.
const Test = "test"

// Origin has what all messages of a cluster share.
type Origin struct {
	ClusterID, ClusterName string
	// Console is the address of the console for links, or "".
	Console string
	// Every is the time after which a topic that goes on has another message.
	Every time.Duration
}

// Message is what a receiver learns. The names of its fields in JSON are part of the interface.
type Message struct {
	ID        string    `json:"-"`
	Kind      string    `json:"-"`
	Time      time.Time `json:"-"`
	Title     string    `json:"title"`
	Text      string    `json:"text"`
	Cluster   string    `json:"cluster"`
	Namespace string    `json:"namespace,omitempty"`
	Spec      string    `json:"spec,omitempty"`
	Version   uint64    `json:"spec_version,omitempty"`
	// Deviation is its id in the list of deviations, and Back is set if it has happened again after it was fixed.
	Deviation string `json:"deviation,omitempty"`
	Back      bool   `json:"back,omitempty"`
	// Possible is the title of a possible deviation, in a message of the kind not_checked.
	Possible string `json:"possible,omitempty"`
	// Source is the source for which findings wait, in a message of the kind not_checked.
	Source string `json:"source,omitempty"`
	// Transition is the step that deviates, and State the one in which instances stay for too long. Both are absent
	// if the message is about several steps or states.
	Transition *Transition `json:"transition,omitempty"`
	State      string      `json:"state,omitempty"`
	// Rule is set instead of them if the message is about one rule.
	Rule string `json:"rule,omitempty"`
	// RuleTitle is the first sentence of the description of Rule, if there is one. It says what should hold, and Kind what happened.
	// The formats for people show both in place of Title.
	RuleTitle string `json:"rule_title,omitempty"`
	// Conformance is the worst of the steps: "forbidden", "unclear" or "new". Timeouts and lost steps have none.
	Conformance string `json:"conformance,omitempty"`
	// Explanation says why a step deviates, why it is lost, or what a rule found for Instance, with the values.
	Explanation string `json:"explanation,omitempty"`
	// Diagnosis says what the affected instances have in common when the message is sent, as `spex deviations ID` does. It has a line for each statement.
	// For a possible deviation or an unchecked rule, it is the sentence about the newest case.
	Diagnosis string `json:"diagnosis,omitempty"`
	// Count is how often it happened since Since, and NewCount how often since the last message.
	Count    uint64 `json:"count"`
	NewCount uint64 `json:"new_count"`
	// Consequences is how many of Count are later forbidden steps whose origin is Transition.
	Consequences uint64 `json:"consequences,omitempty"`
	// Withdrawn is how many of Count a late step has taken back.
	Withdrawn uint64 `json:"withdrawn,omitempty"`
	// Remaining is how many findings still stand when a message about withdrawals is sent.
	Remaining uint64 `json:"remaining,omitempty"`
	// Instances is how many instances there were, up to a limit; MoreInstances is set beyond it.
	Instances     uint32 `json:"instances"`
	MoreInstances bool   `json:"more_instances,omitempty"`
	// Instance is one of them, the last one.
	Instance string `json:"instance,omitempty"`
	// Since and Last are event times, for steps that have one, or the deadlines that were missed.
	Since *time.Time `json:"since,omitempty"`
	Last  *time.Time `json:"last,omitempty"`
	// Link is the page of the console, and Command shows the same in a terminal.
	Link    string `json:"link,omitempty"`
	Command string `json:"command,omitempty"`

	// stored is when the first step was stored.
	stored time.Time
	// condition is set if the message is about something that holds at present, and counts nothing.
	condition bool
	// console is Origin.Console.
	console string
}

// Transition is a step in a message.
type Transition struct {
	From   string `json:"from"`
	Action string `json:"action"`
	To     string `json:"to"`
}

// String returns the step as the label of an alert has it. Routes and silences match that label, so it keeps the reserved names.
func (t *Transition) String() string {
	return safetext.Visible(steptext.ForPrograms(t.From, t.Action, t.To))
}

// write returns the step for people.
func (t *Transition) write(show func(string) string) string {
	action := t.Action
	if !steptext.IsReserved(action) {
		action = show(action)
	}
	return steptext.Transition(show(t.From), action, show(t.To))
}

// id returns an id that no other message has, also not of another cluster with the same receiver.
func (s *Origin) id(number string) string { return s.ClusterID + "-" + number }

// Trial returns a message that only shows that messages arrive. now makes its id unique.
func (s *Origin) Trial(node string, now time.Time) *Message {
	return &Message{
		ID: s.id("test-" + node + "-" + strconv.FormatInt(now.UnixNano(), 36)), Kind: Test, Time: now, Cluster: s.ClusterName, Link: s.Console,
		Title: "Test message from Spex", Text: fmt.Sprintf("Node %s of the cluster %s can reach this receiver.", node, s.ClusterName),
	}
}

// About returns the message that waits on a topic.
func (s *Origin) About(t *statev1.Topic) *Message { return s.about(t, t.GetMessage()) }

func (s *Origin) about(t *statev1.Topic, m *statev1.NotifyMessage) *Message {
	seen := m.GetSeen()
	since, last := time.Unix(0, cmp.Or(seen.GetFirstEventTime(), t.GetFirstTime())).UTC(), time.Unix(0, cmp.Or(seen.GetLastEventTime(), seen.GetLastTime())).UTC()
	out := &Message{
		ID: s.id(strconv.FormatUint(m.GetNumber(), 10)), Kind: t.GetKind(), Time: time.Unix(0, m.GetTime()).UTC(), Cluster: s.ClusterName,
		Namespace: t.GetNamespace(), Spec: t.GetSpec(), Version: seen.GetSpecVersion(),
		Count: seen.GetCount(), NewCount: seen.GetCount() - m.GetToldBefore(), Instances: min(seen.GetInstances(), digest.MaxInstances),
		MoreInstances: seen.GetInstances() > digest.MaxInstances, Instance: seen.GetLastInstance(), Since: &since, Last: &last,
		Conformance: seen.GetConformance(), Consequences: seen.GetConsequences(), stored: time.Unix(0, t.GetFirstTime()).UTC(),
		Rule: t.GetRule(), Explanation: seen.GetFinding(), Withdrawn: seen.GetWithdrawn(), Deviation: seen.GetDeviationId(), Back: seen.GetFixedTime() != 0,
	}
	if tr := t.GetTransition(); tr != nil && (t.GetKind() == digest.Timeout || t.GetKind() == digest.Withdrawn && tr.GetAction() == "") {
		out.State = tr.GetTo()
	} else if tr != nil && t.GetKind() == digest.Withdrawn {
		out.Transition = &Transition{tr.GetFrom(), tr.GetAction(), tr.GetTo()}
	} else if tr != nil {
		out.Transition, out.Explanation = &Transition{tr.GetFrom(), tr.GetAction(), tr.GetTo()}, t.GetExplanation()
	}
	if t.GetKind() == digest.NotChecked {
		out.Rule, out.Explanation, out.Possible = "", t.GetExplanation(), seen.GetFinding()
		out.condition = digest.IsCondition(t)
	}
	if source, is := digest.OutageOf(t); is {
		out.Source = source
	}
	out.console = s.Console
	out.Link, out.Command = link(out), command(out)
	out.Title, out.Text = title(out, safetext.Visible), text(out, safetext.Visible)
	return out
}

// title says in one line what happens. show writes what comes from programs.
func title(m *Message, show func(string) string) string {
	return backPrefix(m) + subject(m, show)
}

func backPrefix(m *Message) string {
	if m.Back {
		return "Back after it was fixed: "
	}
	return ""
}

func specLabel(m *Message, show func(string) string) string {
	if m.Namespace != "" && m.Namespace != "default" {
		return show(m.Namespace) + "/" + show(m.Spec)
	}
	return show(m.Spec)
}

func subject(m *Message, show func(string) string) string {
	spec := specLabel(m, show)
	if words, ok := findingTitles[m.Kind]; ok {
		return words.title(m, spec, show)
	}
	switch {
	case m.Kind == digest.NotChecked:
		return lossTitle(m, spec, show)
	case m.Kind == digest.Lost && m.Spec == "" && m.Transition == nil:
		return "More held steps are lost"
	case m.Kind == digest.Lost && m.Spec == "":
		return "Lost step without an instance: " + show(steptext.Cell(m.Transition.Action))
	case m.Kind == digest.Lost && m.Transition == nil:
		return spec + ": more held steps are lost"
	case m.Kind == digest.Lost:
		return spec + ": lost step " + show(steptext.Cell(m.Transition.Action))
	case m.Spec == "" && m.Kind == digest.Timeout:
		return "More specifications have instances that time out"
	case m.Spec == "":
		return "More specifications have deviations"
	case m.Kind == digest.Timeout && m.State == "":
		return spec + ": instances time out in more states"
	case m.Kind == digest.Timeout:
		return spec + ": timeout in " + show(m.State)
	case m.Kind == digest.NewStep && m.Transition == nil:
		return spec + ": more new steps, which the specification allows"
	case m.Kind == digest.NewStep:
		return spec + ": new step, which the specification allows: " + m.Transition.write(show)
	case m.Transition == nil:
		return spec + ": more kinds of deviations"
	case m.Conformance == conformance.Unclear:
		return spec + ": deviation " + m.Transition.write(show) + " (unclear)"
	}
	return spec + ": deviation " + m.Transition.write(show)
}

// text has the numbers.
func text(m *Message, show func(string) string) string {
	if m.Kind == digest.NotChecked {
		return lossText(m, show)
	}
	const clock = "2006-01-02 15:04 UTC"
	var b strings.Builder
	if m.Count == 1 {
		fmt.Fprintf(&b, "Once, at %s, by %s.", m.Since.Format(clock), show(m.Instance))
	} else {
		instances := "one instance"
		if m.MoreInstances {
			instances = fmt.Sprintf("more than %d instances", m.Instances)
		} else if m.Instances > 1 {
			instances = fmt.Sprintf("%d instances", m.Instances)
		}
		fmt.Fprintf(&b, "%d times by %s since %s, last by %s.", m.Count, instances, m.Since.Format(clock), show(m.Instance))
	}
	if m.NewCount != m.Count {
		fmt.Fprintf(&b, " New since the last message: %d.", m.NewCount)
	}
	if m.Consequences == 1 {
		b.WriteString(" This includes 1 later step that is forbidden as a consequence.")
	} else if m.Consequences > 1 {
		fmt.Fprintf(&b, " This includes %d later steps that are forbidden as a consequence.", m.Consequences)
	}
	if m.Withdrawn > 0 && (m.Kind == digest.Timeout || m.Kind == digest.RuleOverdue) {
		fmt.Fprintf(&b, " Withdrawn, since the step had happened in time: %d.", m.Withdrawn)
	} else if m.Withdrawn > 0 {
		fmt.Fprintf(&b, " Withdrawn, since an earlier step arrived late, or as part of a purge: %d.", m.Withdrawn)
	}
	if m.Explanation != "" {
		b.WriteString(" " + show(steptext.Prose(m.Explanation)))
	}
	return b.String()
}

// listed reports whether the list of deviations has what a message is about.
func (m *Message) listed() bool {
	return m.Deviation != "" && (m.Kind != digest.Withdrawn || m.Remaining > 0)
}

// link returns the page of the console about a message.
func link(m *Message) string {
	if m.console == "" {
		return ""
	}
	var path []string
	query := url.Values{}
	set := func(name, value string) {
		if value != "" {
			query.Set(name, value)
		}
	}
	if m.Namespace != "default" {
		set("ns", m.Namespace)
	}
	switch {
	case m.listed():
		path = []string{"deviations", m.Deviation}
	case m.Kind == digest.NotChecked: // several lines share the message, and the first page has them all
	case m.Kind == digest.Lost && m.Namespace != "", m.Kind == digest.Withdrawn && m.Transition != nil:
		path = []string{"instances", m.Instance}
	case m.Spec == "":
	case m.Rule != "":
		path = []string{"specifications", m.Spec, "rule"}
		set("version", strconv.FormatUint(m.Version, 10))
		set("name", m.Rule)
	case m.Transition != nil:
		path = []string{"specifications", m.Spec, "deviation"}
		set("version", strconv.FormatUint(m.Version, 10))
		set("from", m.Transition.From)
		set("action", m.Transition.Action)
		set("to", m.Transition.To)
	case m.State != "":
		path = []string{"instances", m.Instance}
	default:
		path = []string{"specifications", m.Spec}
	}
	for i, part := range path {
		path[i] = url.PathEscape(part)
	}
	link := strings.TrimSuffix(m.console, "/") + "/#/" + strings.Join(path, "/")
	if len(query) > 0 {
		link += "?" + query.Encode()
	}
	return link
}

// command returns what shows the same in a terminal.
func command(m *Message) string {
	line := "spex deviations"
	switch {
	case m.listed():
		line += " " + m.Deviation
	case m.Kind == digest.Timeout, m.Kind == digest.Lost, m.Kind == digest.Withdrawn:
		line = "spex instance get " + word(m.Instance)
	case m.Spec != "":
		line += " --spec " + word(m.Spec)
	}
	if m.Namespace != "" && m.Namespace != "default" {
		line += " --namespace " + word(m.Namespace)
	}
	return line
}

var plain = regexp.MustCompile(`^[\w@%+=:,./][\w@%+=:,./-]*$`)

// word makes one word of a shell of a text.
func word(text string) string {
	if text = safetext.Visible(text); plain.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}
