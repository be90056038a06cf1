package webhook

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spexio/spex/internal/text/safetext"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

// The formats in which a receiver can get messages.
const (
	CloudEvents  = "cloudevents"
	Slack        = "slack"
	Alertmanager = "alertmanager"
)

// FormatNames returns the names of all formats.
func FormatNames() []string { return []string{CloudEvents, Slack, Alertmanager} }

// typePrefix begins the type of each event.
const typePrefix = "com.github.spexio.spex."

// Body is the content of a request to a receiver.
type Body struct {
	ContentType string
	Data        []byte
}

// Encode writes a message in a format. now is the time of the request.
func (s *Origin) Encode(format string, m *Message, now time.Time) (Body, error) {
	kind := "application/json"
	var content any
	switch format {
	case CloudEvents:
		kind = "application/cloudevents+json; charset=utf-8"
		content = s.event(m)
	case Slack:
		content = map[string]string{"text": slackText(m)}
	case Alertmanager:
		content = []alert{s.alert(m, now)}
	default:
		return Body{}, fmt.Errorf("there is no format %q: use %s", format, strings.Join(FormatNames(), ", "))
	}
	return jsonBody(kind, content)
}

func jsonBody(kind string, content any) (Body, error) {
	var data bytes.Buffer
	out := json.NewEncoder(&data)
	out.SetEscapeHTML(false) // people read the messages too
	if err := out.Encode(content); err != nil {
		return Body{}, fmt.Errorf("encode a message: %w", err)
	}
	return Body{ContentType: kind, Data: data.Bytes()}, nil
}

// event is a message as an event of CloudEvents 1.0.
type event struct {
	SpecVersion     string    `json:"specversion"`
	ID              string    `json:"id"`
	Source          string    `json:"source"`
	Type            string    `json:"type"`
	Subject         string    `json:"subject,omitempty"`
	Time            time.Time `json:"time"`
	DataContentType string    `json:"datacontenttype"`
	Data            *Message  `json:"data"`
}

func (s *Origin) event(m *Message) event {
	e := event{
		SpecVersion: "1.0", ID: m.ID, Source: "/spex/" + s.ClusterID, Type: typePrefix + m.Kind, Time: m.Time.UTC(), DataContentType: "application/json", Data: m,
	}
	if m.Spec != "" {
		e.Subject = m.Namespace + "/" + m.Spec
	}
	return e
}

// Alert is a topic as Alertmanager should know it.
type Alert struct {
	Message *Message
	// Ends is when the alert is over. A time that has passed resolves it.
	Ends time.Time
}

// AlertAbout returns the alert of a topic that has had a message, with the newest numbers.
func (s *Origin) AlertAbout(t *statev1.Topic) Alert {
	m := s.about(t, &statev1.NotifyMessage{Time: max(t.GetToldAt(), t.GetSeen().GetLastTime()), Seen: t.GetSeen()})
	if m.allWithdrawn() {
		return Alert{Message: m, Ends: m.stored}
	}
	return Alert{Message: m, Ends: m.Time.Add(2 * s.Every)}
}

// EncodeAlerts writes alerts as one request to Alertmanager. now is the time of the request, and makes its id unique.
func (s *Origin) EncodeAlerts(alerts []Alert, now time.Time) (id string, body Body, err error) {
	list := make([]alert, len(alerts))
	for i, a := range alerts {
		list[i] = s.alert(a.Message, now)
		if list[i].EndsAt = a.Ends.UTC(); a.Ends.Before(list[i].StartsAt) {
			list[i].EndsAt = list[i].StartsAt // the start is by the clock of another node
		}
	}
	body, err = jsonBody("application/json", list)
	return s.id("alerts-" + strconv.FormatInt(now.UnixNano(), 36)), body, err
}

// alert is an alert of the API v2 of Alertmanager.
type alert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

var alertNames = map[string]string{
	digest.Deviation: "SpexDeviation", digest.NewStep: "SpexNewStep", digest.Timeout: "SpexTimeout", digest.Lost: "SpexLostStep", Test: "SpexTest",
	digest.RuleBroken: "SpexRuleBroken", digest.RuleOverdue: "SpexRuleOverdue", digest.RuleUnchecked: "SpexRuleUnchecked",
	digest.NotChecked: "SpexStepsNotChecked",
}

// alert returns an alert whose labels are the same for all messages about a topic. While the topic goes on, there is
// another message before the alert ends.
func (s *Origin) alert(m *Message, now time.Time) alert {
	a := alert{
		Labels:      map[string]string{"alertname": alertNames[m.Kind], "severity": "warning", "cluster": m.Cluster},
		Annotations: map[string]string{"summary": m.Title, "description": m.Text, "command": m.Command},
		StartsAt:    m.Time.UTC(), EndsAt: now.Add(2 * s.Every).UTC(), GeneratorURL: m.Link,
	}
	for name, value := range map[string]string{"namespace": m.Namespace, "specification": m.Spec, "state": m.State, "rule": m.Rule} {
		if value != "" {
			a.Labels[name] = value
		}
	}
	if m.Kind == digest.NotChecked && m.Deviation != "" {
		a.Labels["line"] = m.Deviation
	}
	if m.RuleTitle != "" {
		a.Annotations["summary"] = describedTitle(m, safetext.Visible)
	}
	if m.Diagnosis != "" {
		a.Annotations["description"] += "\n" + steptext.Prose(m.Diagnosis)
	}
	if m.Conformance != "" {
		a.Annotations["conformance"] = m.Conformance // as a label it would begin another alert when it changes
	}
	if m.Transition != nil && m.Kind == digest.Lost {
		a.Labels["action"] = m.Transition.Action
	} else if m.Transition != nil {
		a.Labels["step"] = m.Transition.String()
	}
	if m.Since != nil {
		a.StartsAt = cmp.Or(m.stored, *m.Since) // an event time may be later than EndsAt, which Alertmanager refuses
	}
	if m.allWithdrawn() {
		a.EndsAt = a.StartsAt
	}
	if m.Kind == digest.RuleUnchecked {
		a.Labels["severity"] = "info"
	}
	if m.Kind == Test {
		a.Labels["severity"], a.EndsAt = "none", now.Add(5*time.Minute).UTC()
		delete(a.Annotations, "command")
	}
	return a
}
