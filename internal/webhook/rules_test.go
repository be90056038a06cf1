package webhook

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/verdict/rules"
	"github.com/spexio/spex/internal/webhook/digest"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// find reports a finding, and returns what withdraws it.
func (l *lab) find(kind typesv1.ReportKind, rule, instance, explanation string) (withdraw func()) {
	deadline := timestamppb.Now()
	report := func(as typesv1.ReportKind) {
		l.change(func() {
			l.reports = append(l.reports, &spexv1.Report{
				Kind: as, Time: timestamppb.Now(), Namespace: "default", Spec: "order", SpecVersion: 1, Instance: instance, State: "paid", Deadline: deadline,
				Transition: &typesv1.Transition{Action: "of " + instance}, Finding: &typesv1.Finding{Kind: kind, Rule: rule, Explanation: explanation},
			})
		})
		synctest.Wait()
	}
	report(kind)
	return func() { report(typesv1.ReportKind_REPORT_KIND_WITHDRAWN) }
}

func acceptingLab(t *testing.T, cfg Config) *lab {
	l := newLab(t, func(attempt) (*http.Response, error) { return answered(200) })
	l.runWith("n1", cfg)
	l.runWith("n2", cfg)
	time.Sleep(time.Second)
	return l
}

func TestRulesInEveryFormat(t *testing.T) {
	for name, want := range map[string][]string{
		CloudEvents:  {`60 <= 50 is false.","count":1`, "/order/rule?name=once&version=1", "spex.rule_unchecked", "spex.rule_overdue", "spex.withdrawn", "spex.timeout", `"state":"paid"`},
		Slack:        {"&lt;!here&gt; 60 &lt;= 50 is false.`", "rule once is broken", "could not be checked", "overdue by rule soon", "rule soon is withdrawn", "timeout in paid*", "in paid is withdrawn"},
		Alertmanager: {"60 <= 50 is false.", `"rule":"once"`, `"severity":"info"`, "SpexRuleOverdue", "SpexTimeout"},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := acceptingLab(t, Config{Format: name, Console: "http://console.test"})
			l.find(rules.Broken, "covered", "a", strings.Repeat("€", 500)+" <!here> 60 <= 50 is false.")
			l.find(rules.Broken, "covered", "b", "") // the same rule at another action
			l.find(rules.Broken, "once", "a", "")
			l.find(rules.Unchecked, "once", "b", "")
			l.find(rules.Overdue, "soon", "a", "")()
			l.find(rules.Timeout, "", "a", "")()
			made := l.made()
			if len(made) != len(want) {
				t.Fatalf("%s: %d messages, want %d: %v", name, len(made), len(want), made)
			}
			for i, a := range made {
				if !strings.Contains(a.body, want[i]) {
					t.Errorf("%s: want %s in %s", name, want[i], a.body)
				}
			}
		})
	}
}

func TestWithdrawalsGoWithTheKindOfTheirFinding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := acceptingLab(t, Config{Kinds: []string{digest.RuleOverdue}})
		l.find(rules.Timeout, "", "a", "")()
		withdraw := l.find(rules.Overdue, "soon", "a", "")
		time.Sleep(2 * time.Hour) // its topic is over
		withdraw()
		if made := l.made(); len(made) != 2 || !strings.Contains(made[1].body, "rule soon is withdrawn") {
			t.Errorf("messages: %v", made)
		}
	})
}

func TestAnAlertEndsWhenAllItsFindingsAreWithdrawn(t *testing.T) {
	for kind, rule := range map[typesv1.ReportKind]string{rules.Overdue: "soon", rules.Timeout: ""} {
		synctest.Test(t, func(t *testing.T) {
			l := acceptingLab(t, twoAlertmanagers)
			want := func(when string, within time.Duration, n int) {
				t.Helper()
				if firing, resolved := l.firing("b.test", within); firing != n || resolved != 1-n {
					t.Fatalf("%s, %s: %d alerts fire, %d are resolved", cmp.Or(rule, "timeout"), when, firing, resolved)
				}
			}
			earlier := l.find(kind, rule, "i0", "")
			time.Sleep(61 * time.Minute)
			var withdrawals []func()
			for i := range 2 * digest.MaxInstances {
				withdrawals = append(withdrawals, l.find(kind, rule, fmt.Sprint("i", i), ""))
			}
			for _, withdraw := range append(withdrawals[1:], earlier) {
				withdraw()
			}
			want("while one stands", 10*time.Second, 1)
			l.change(func() { l.leader = "n2" })
			time.Sleep(90*time.Minute + 20*time.Second)
			withdrawals[0]()
			want("after the last withdrawal", 10*time.Second, 0)
			l.find(kind, rule, "later", "")
			want("after another finding", 2*time.Minute, 1)
		})
	}
}

func TestAWhollyWithdrawnTopicIsNotToldAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := acceptingLab(t, Config{Format: Slack})
		told, untold := l.find(rules.Overdue, "soon", "a", ""), l.find(rules.Overdue, "soon", "b", "")
		told()
		untold()
		time.Sleep(2 * time.Hour)
		made := l.made()
		if len(made) != 3 || !strings.Contains(made[1].body, "1 finding remaining: rule soon") || !strings.Contains(made[2].body, "soon is withdrawn") {
			t.Errorf("messages: %v", made)
		}
	})
}

// describing is a catalog in which every rule has a description.
type describing struct{ undecided }

func (describing) RuleTitle(key machine.SpecKey, rule string) string {
	return fmt.Sprintf("About %s of %s %d", rule, key.Name, key.Version)
}

func TestTheNextSenderKnowsTheTitleOfARule(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := acceptingLab(t, Config{Format: Alertmanager, Decisions: describing{}})
		l.find(rules.Broken, "once", "a", "")
		l.change(func() { l.leader = "n2" })
		time.Sleep(3 * time.Minute)
		made := l.made()
		if len(made) < 3 {
			t.Fatalf("requests: %v", made)
		}
		for _, a := range made {
			if !strings.Contains(a.body, `"summary":"order: broken: About once of order 1"`) {
				t.Errorf("Alertmanager gets %s", a.body)
			}
		}
	})
}
