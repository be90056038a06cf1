package format

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spexio/spex/webhook/digest"
)

// The formats in which a receiver can get messages.
const (
	CloudEvents  = "cloudevents"
	Slack        = "slack"
	Alertmanager = "alertmanager"
)

// Names returns the names of all formats.
func Names() []string { return []string{CloudEvents, Slack, Alertmanager} }

// typePrefix begins the type of each event.
const typePrefix = "com.github.spexio.spex."

// Body is the content of a request to a receiver.
type Body struct {
	ContentType string
	Data        []byte
}

// Encode writes a message in a format. now is the time of the request.
func (s *Sender) Encode(format string, m *Message, now time.Time) (Body, error) {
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
		return Body{}, fmt.Errorf("there is no format %q: use %s", format, strings.Join(Names(), ", "))
	}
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

func (s *Sender) event(m *Message) event {
	e := event{
		SpecVersion: "1.0", ID: m.ID, Source: "/spex/" + s.ClusterID, Type: typePrefix + m.Kind, Time: m.Time.UTC(), DataContentType: "application/json", Data: m,
	}
	if m.Spec != "" {
		e.Subject = m.Namespace + "/" + m.Spec
	}
	return e
}

// slackText writes a message in the markup of Slack. Names come from programs, so none may become markup that notifies
// people, or a link.
func slackText(m *Message) string {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	code := func(text string) string { return "`" + escape(strings.ReplaceAll(text, "`", "'")) + "`" }
	lines := []string{"*" + escape(strings.ReplaceAll(m.Title, "*", "∗")) + "*", escape(m.Text)}
	last := ""
	if m.Link != "" {
		last = "<" + escape(strings.ReplaceAll(m.Link, "|", "%7C")) + "|Open the console>   "
	}
	if m.Command != "" {
		last += code(m.Command)
	}
	if last != "" {
		lines = append(lines, last)
	}
	return strings.Join(lines, "\n")
}

// alert is an alert of the API v2 of Alertmanager.
type alert struct {
	Labels       map[string]string `json:"labels"`
	Annotations  map[string]string `json:"annotations"`
	StartsAt     time.Time         `json:"startsAt"`
	EndsAt       time.Time         `json:"endsAt"`
	GeneratorURL string            `json:"generatorURL,omitempty"`
}

var alertNames = map[string]string{digest.Deviation: "SpexDeviation", digest.NewStep: "SpexNewStep", digest.Timeout: "SpexTimeout", digest.Lost: "SpexLostStep", Test: "SpexTest"}

// alert returns an alert whose labels are the same for all messages about a topic. While the topic goes on, there is
// another message before the alert ends.
func (s *Sender) alert(m *Message, now time.Time) alert {
	a := alert{
		Labels:      map[string]string{"alertname": alertNames[m.Kind], "severity": "warning", "cluster": m.Cluster},
		Annotations: map[string]string{"summary": m.Title, "description": m.Text, "command": m.Command},
		StartsAt:    m.Time.UTC(), EndsAt: now.Add(2 * s.Every).UTC(), GeneratorURL: m.Link,
	}
	for name, value := range map[string]string{"namespace": m.Namespace, "specification": m.Spec, "state": m.State} {
		if value != "" {
			a.Labels[name] = value
		}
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
	if m.Kind == Test {
		a.Labels["severity"], a.EndsAt = "none", now.Add(5*time.Minute).UTC()
		delete(a.Annotations, "command")
	}
	return a
}
