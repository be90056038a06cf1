package webhook

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

var (
	at     = time.Date(2026, 5, 4, 12, 30, 0, 0, time.UTC)
	sender = &Origin{ClusterID: "c1", ClusterName: "prod", Console: "https://spex.test/", Every: time.Hour}
)

// topic is about a transition whose second message waits.
func topic(change func(*statev1.Topic)) *statev1.Topic {
	t := &statev1.Topic{
		Kind: digest.Deviation, Namespace: "default", Spec: "order", Transition: &typesv1.Transition{From: "new", Action: "ship", To: "shipped"},
		Explanation: "Pay first.", FirstTime: at.UnixNano(),
		Message: &statev1.NotifyMessage{Number: 7, Time: at.Add(time.Hour).UnixNano(), ToldBefore: 1, Seen: &statev1.Seen{
			Count: 1240, Instances: 12, LastTime: at.Add(time.Hour).UnixNano(), LastInstance: "order-17", SpecVersion: 2,
		}},
	}
	if change != nil {
		change(t)
	}
	return t
}

func TestMessages(t *testing.T) {
	for name, c := range map[string]struct {
		change                     func(*statev1.Topic)
		title, text, link, command string
	}{
		"deviation": {nil, "order: deviation new --[ship]-> shipped",
			"1240 times by 12 instances since 2026-05-04 12:30 UTC, last by order-17. New since the last message: 1239. Pay first.",
			"https://spex.test/#/specifications/order/deviation?action=ship&from=new&to=shipped&version=2", "spex deviations --spec order"},
		"first": {func(t *statev1.Topic) {
			t.Message.ToldBefore, t.Message.Seen.Count, t.Message.Seen.Instances = 0, 1, 1
		}, "order: deviation new --[ship]-> shipped", "Once, at 2026-05-04 12:30 UTC, by order-17. Pay first.", "", ""},
		"many": {func(t *statev1.Topic) { t.Message.Seen.Instances = digest.MaxInstances + 1 }, "", "1240 times by more than 50 instances since", "", ""},
		"other names": {func(t *statev1.Topic) {
			t.Namespace, t.Spec, t.Transition.To = "a b", "it's", "100% & more\n"
		}, `a b/it's: deviation new --[ship]-> 100% & more\n`, "", "https://spex.test/#/specifications/it%27s/deviation?action=ship&from=new&ns=a+b&to=100%25+%26+more%0A&version=2",
			`spex deviations --spec 'it'\''s' --namespace 'a b'`},
		"unclear":           {func(t *statev1.Topic) { t.Message.Seen.Conformance = "unclear" }, "order: deviation new --[ship]-> shipped (unclear)", "", "", ""},
		"lost":              {func(t *statev1.Topic) { t.Kind = digest.Lost }, "order: lost step ship", "", "https://spex.test/#/instances/order-17", "spex instance get order-17"},
		"shared lost steps": {func(t *statev1.Topic) { t.Kind, t.Transition = digest.Lost, nil }, "order: more held steps are lost", "", "", ""},
		"beginning":         {func(t *statev1.Topic) { t.Transition = &typesv1.Transition{Action: "__init__", To: "odd"} }, "order: deviation begins in odd", "", "", ""},
		"new step":          {func(t *statev1.Topic) { t.Kind = digest.NewStep }, "order: new step, which the specification allows: new --[ship]-> shipped", "", "", ""},
		"timeout": {func(t *statev1.Topic) {
			t.Kind, t.Transition, t.Explanation = digest.Timeout, &typesv1.Transition{To: "paid"}, ""
		}, "order: timeout in paid",
			"", "https://spex.test/#/instances/order-17", "spex instance get order-17"},
		"shared":              {func(t *statev1.Topic) { t.Transition = nil }, "order: more kinds of deviations", "1240 times", "https://spex.test/#/specifications/order", "spex deviations --spec order"},
		"shared new steps":    {func(t *statev1.Topic) { t.Kind, t.Transition = digest.NewStep, nil }, "order: more new steps", "", "", ""},
		"shared timeouts":     {func(t *statev1.Topic) { t.Kind, t.Transition = digest.Timeout, nil }, "order: instances time out in more states", "", "", "spex instance get order-17"},
		"shared by all":       {func(t *statev1.Topic) { t.Namespace, t.Spec, t.Transition = "", "", nil }, "More specifications have deviations", "", "https://spex.test/#/", "spex deviations"},
		"timeouts everywhere": {func(t *statev1.Topic) { t.Kind, t.Namespace, t.Spec, t.Transition = digest.Timeout, "", "", nil }, "More specifications have instances that time out", "", "", ""},
	} {
		m := sender.About(topic(c.change))
		if !strings.HasPrefix(m.Title, c.title) || !strings.HasPrefix(m.Text, c.text) || c.link != "" && m.Link != c.link || c.command != "" && m.Command != c.command {
			t.Errorf("%s:\n%s\n%s\n%s\n%s", name, m.Title, m.Text, m.Link, m.Command)
		}
	}
}

func TestOnlyProgramsGetReservedNames(t *testing.T) {
	m := sender.About(topic(func(t *statev1.Topic) {
		t.Transition.Action = "__unknown__"
		t.Explanation = `It allows only "__internal__".`
	}))
	m.Diagnosis = "90 % come after the step __internal__"
	a := sender.alert(m, at)
	for _, text := range []string{m.Title + m.Text, a.Annotations["summary"] + a.Annotations["description"], slackText(m)} {
		text, _, _ = strings.Cut(text, "<https:")
		if !strings.Contains(text, "new changes to shipped") || strings.Contains(text, "__") {
			t.Errorf("people read %s", text)
		}
	}
	if got := a.Labels["step"]; got != "new --[__unknown__]-> shipped" {
		t.Errorf("the label is %s", got)
	}
}

func encode(t *testing.T, format string, m *Message, into any) {
	t.Helper()
	body, err := sender.Encode(format, m, at.Add(2*time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(body.Data, into); err != nil || !strings.Contains(body.ContentType, "json") {
		t.Fatalf("%s: %s: %v", format, body.ContentType, err)
	}
}

func TestCloudEvents(t *testing.T) {
	var e map[string]any
	encode(t, CloudEvents, sender.About(topic(nil)), &e)
	for name, want := range map[string]any{
		"specversion": "1.0", "id": "c1-7", "source": "/spex/c1", "type": "com.github.spexio.spex.deviation", "subject": "default/order", "time": "2026-05-04T13:30:00Z", "datacontenttype": "application/json",
	} {
		if e[name] != want {
			t.Errorf("%s is %v, want %v", name, e[name], want)
		}
	}
	data := e["data"].(map[string]any)
	if data["count"] != 1240.0 || data["instance"] != "order-17" || data["since"] != "2026-05-04T12:30:00Z" || data["transition"].(map[string]any)["action"] != "ship" {
		t.Errorf("data: %v", data)
	}
}

// Names come from programs. None may notify a whole channel, or look like a link.
func TestSlack(t *testing.T) {
	var s struct{ Text string }
	encode(t, Slack, sender.About(topic(nil)), &s)
	want := "*order: deviation new --[ship]-&gt; shipped*\n1240 times by 12 instances since 2026-05-04 12:30 UTC, last by order-17. New since the last message: 1239. Pay first.\n" +
		"<https://spex.test/#/specifications/order/deviation?action=ship&amp;from=new&amp;to=shipped&amp;version=2|Open the web UI>   `spex deviations --spec order`"
	if s.Text != want {
		t.Errorf("got\n%s\nwant\n%s", s.Text, want)
	}
	encode(t, Slack, sender.About(topic(func(t *statev1.Topic) {
		t.Spec, t.Transition.To, t.Message.Seen.LastInstance = "<!channel>|`*", "<https://evil.test|here>", "<@U1>"
	})), &s)
	if n := strings.Count(s.Text, "<"); n != 1 || !strings.Contains(s.Text, "\n<https://spex.test/#/") {
		t.Errorf("a name became markup: %s", s.Text)
	}
}

// All messages about a topic are one alert, which goes on for longer than the pause between messages.
func TestAlertmanager(t *testing.T) {
	var first, second []alert
	encode(t, Alertmanager, sender.About(topic(nil)), &second)
	encode(t, Alertmanager, sender.About(topic(func(t *statev1.Topic) {
		t.Message.Seen.Count, t.Message.Seen.LastInstance, t.Message.Seen.SpecVersion = 1, "other", 1
		t.Message.Seen.Conformance, t.Message.Seen.FirstEventTime = "unclear", at.AddDate(1, 0, 0).UnixNano()
	})), &first)
	if len(first) != 1 || len(second) != 1 {
		t.Fatalf("%d and %d alerts", len(first), len(second))
	}
	want := map[string]string{"alertname": "SpexDeviation", "severity": "warning", "cluster": "prod", "namespace": "default", "specification": "order", "step": "new --[ship]-> shipped"}
	for _, a := range []alert{first[0], second[0]} {
		if len(a.Labels) != len(want) {
			t.Errorf("labels %v, want %v", a.Labels, want)
		}
		for name, value := range want {
			if a.Labels[name] != value {
				t.Errorf("%s is %q, want %q", name, a.Labels[name], value)
			}
		}
		if !a.StartsAt.Equal(at) || !a.EndsAt.After(at.Add(2*time.Hour).Add(sender.Every)) || a.Annotations["summary"] == "" || !strings.HasPrefix(a.GeneratorURL, "https://spex.test") {
			t.Errorf("got %+v", a)
		}
	}
}

func TestTrial(t *testing.T) {
	m := sender.Trial("n1", at)
	for _, format := range FormatNames() {
		var content any
		encode(t, format, m, &content)
		if text, _ := json.Marshal(content); !strings.Contains(string(text), "Test message") || strings.Contains(string(text), "0001-01-01") {
			t.Errorf("%s: %s", format, text)
		}
	}
	if other := sender.Trial("n1", at.Add(1)); other.ID == m.ID {
		t.Error("two tests have the same id")
	}
	if _, err := sender.Encode("xml", m, at); err == nil {
		t.Error("an unknown format is accepted")
	}
}

// Mattermost finds mentions and links everywhere but in code.
func TestNamesWithMarkupAreCode(t *testing.T) {
	for _, name := range []string{"@evil", "` @evil `", "[evil](http://x.test)", "evil.test", "~evil", "_evil_", ":evil:", "a\n@evil", `@evil\`} {
		var s struct{ Text string }
		m := sender.About(topic(func(t *statev1.Topic) {
			t.Namespace, t.Spec, t.Explanation, t.Message.Seen.LastInstance = name, name, "Not "+name+".", name
			t.Transition.From, t.Transition.Action, t.Transition.To = name, name, name
		}))
		described := aboutRule(digest.RuleBroken, "Ask "+name)
		described.Rule = name
		for _, m := range []*Message{m, described} {
			encode(t, Slack, m, &s)
			before, rest, _ := strings.Cut(s.Text, "<")
			link, after, _ := strings.Cut(rest, ">")
			for i, part := range strings.Split(before+after, "`") {
				if i%2 == 0 && strings.Contains(part, "evil") || strings.ContainsAny(link, "@`()") {
					t.Fatalf("%q is outside of code: %s", name, s.Text)
				}
			}
		}
	}
}

func TestALinkLeadsToThePageOfItsDeviation(t *testing.T) {
	for _, kind := range append(digest.Kinds(), digest.Withdrawn) {
		for namespace, query := range map[string]string{"default": "", "a&b": "?ns=a%26b"} {
			m := sender.About(topic(func(t *statev1.Topic) { t.Kind, t.Namespace, t.Message.Seen.DeviationId = kind, namespace, "abc" }))
			if kind == digest.Withdrawn {
				if want := "https://spex.test/#/instances/order-17" + query; m.Link != want {
					t.Errorf("without a finding that stands: %s, want %s", m.Link, want)
				}
				m.SetRemaining(1)
			}
			if want := "https://spex.test/#/deviations/abc" + query; m.Link != want {
				t.Errorf("%s: %s, want %s", kind, m.Link, want)
			}
		}
	}
}
