package webhook

import (
	"maps"
	"strings"
	"testing"

	"github.com/spexio/spex/internal/webhook/digest"
	statev1 "github.com/spexio/spex/proto/spex/state/v1"
)

func aboutRule(kind, ruleTitle string) *Message {
	m := sender.About(topic(func(t *statev1.Topic) { t.Kind, t.Transition, t.Rule = kind, nil, "covered" }))
	m.RuleTitle = ruleTitle
	return m
}

func TestPeopleReadTheDescriptionOfARule(t *testing.T) {
	const description = "Refunds never exceed the payment"
	for verdict, c := range map[string]struct {
		kind, explanation string
		back              bool
		remaining         uint64
	}{
		"order: broken":                 {kind: digest.RuleBroken, explanation: `It breaks rule "covered".`},
		"order: overdue":                {kind: digest.RuleOverdue},
		"order: not checked":            {kind: digest.RuleUnchecked},
		"order: a finding is withdrawn": {kind: digest.Withdrawn},
		"order: partly withdrawn, with 2 findings remaining": {kind: digest.Withdrawn, remaining: 2},
		"Back after it was fixed: order: broken":             {kind: digest.RuleBroken, back: true},
	} {
		plain, described := aboutRule(c.kind, ""), aboutRule(c.kind, description)
		for _, m := range []*Message{plain, described} {
			m.Back, m.Explanation = c.back, c.explanation
			m.SetRemaining(c.remaining)
		}
		want := verdict + ": " + description
		text, _, _ := strings.Cut(slackText(described), "<https:")
		if !strings.HasPrefix(text, "*"+want+"*\n") || strings.Count(text, description) != 1 || strings.Count(text, "covered") != 1 {
			t.Errorf("%s: Slack gets %s", verdict, text)
		}
		if a := sender.alert(described, at); a.Annotations["summary"] != want || !maps.Equal(a.Labels, sender.alert(plain, at).Labels) {
			t.Errorf("%s: Alertmanager gets %v", verdict, a)
		}
		var with, without struct{ Data map[string]any }
		encode(t, CloudEvents, described, &with)
		encode(t, CloudEvents, plain, &without)
		without.Data["rule_title"] = description
		if !maps.Equal(with.Data, without.Data) {
			t.Errorf("%s: the event has %v, want %v", verdict, with.Data, without.Data)
		}
	}
}

func TestADescriptionStaysText(t *testing.T) {
	m := aboutRule(digest.RuleBroken, "a * b <!here>\x1b")
	if got := slackText(m); !strings.HasPrefix(got, "*order: broken: `a ∗ b &lt;!here&gt;\\x1b`*\n") {
		t.Errorf("Slack gets %q", got)
	}
	if got := sender.alert(m, at).Annotations["summary"]; got != `order: broken: a * b <!here>\x1b` {
		t.Errorf("Alertmanager gets %q", got)
	}
}
