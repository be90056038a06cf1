package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"sigs.k8s.io/yaml"
)

// ruleCase is a test of promtool.
type ruleCase struct {
	Interval string   `json:"interval"`
	Series   []series `json:"input_series"`
	Checks   []struct {
		At     string `json:"eval_time"`
		Name   string `json:"alertname"`
		Alerts []struct {
			Labels      map[string]string `json:"exp_labels"`
			Annotations map[string]string `json:"exp_annotations"`
		} `json:"exp_alerts"`
	} `json:"alert_rule_test"`
}

type series struct {
	Series string `json:"series"`
	Values string `json:"values"`
}

// on returns the series as Prometheus stores it for a target with these labels.
func (s series) on(cluster, job, namespace string) series {
	s.Series = strings.NewReplacer(`job="spex", `, "", "namespace=", "exported_namespace=",
		"{", fmt.Sprintf("{cluster=%q, job=%q, namespace=%q, ", cluster, job, namespace)).Replace(s.Series)
	return s
}

// healthy has what could hide the trouble of another cluster.
var healthy = []series{
	{`up{instance="n1"}`, "1x400"},
	{`spex_node_in_cluster{instance="n1"}`, "1x400"},
	{`spex_group_has_leader{instance="n1", group="1"}`, "1x400"},
	{`spex_group_has_leader{instance="n1", group="2"}`, "1x400"},
	{`spex_group_applied_index{instance="n1", group="1"}`, "1000000x400"},
	{`spex_backup_last_success_timestamp_seconds{instance="n1"}`, "0+300x400"},
	{`spex_api_requests_total{code="OK", method="Transition"}`, "0+100000x400"},
	{`spex_steps_total{namespace="shop", specification="order", conformance="ok"}`, "0+50x400"},
	{`spex_steps_lost_total{namespace="shop", specification="order"}`, "0x400"},
	{`spex_last_step_timestamp_seconds{namespace="shop", specification="order"}`, "0+300x400"},
}

// readFile decodes one of the chart's files.
func readFile[T any](t *testing.T, name string) (v T) {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(chart, "files", name))
	if err == nil {
		err = yaml.Unmarshal(data, &v)
	}
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func writeFile(t *testing.T, v any) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "file.yaml")
	data, err := yaml.Marshal(v)
	if err == nil {
		err = os.WriteFile(name, data, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	return name
}

func writeRules(t *testing.T, rules any) string {
	t.Helper()
	return writeFile(t, map[string]any{"groups": []any{map[string]any{"name": "spex", "rules": rules}}})
}

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("NOT TESTED: promtool is not installed")
	}
	if out, err := exec.Command("promtool", args...).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func shippedRules(t *testing.T) []monitoringv1.Rule {
	return readFile[monitoringv1.PrometheusRuleSpec](t, "rules.yaml").Groups[0].Rules
}

func renderedRules(t *testing.T, values string) []monitoringv1.Rule {
	return render(t, "--set", "metrics.rules=true,"+values)["PrometheusRule"][0].(*monitoringv1.PrometheusRule).Spec.Groups[0].Rules
}

func ruleCases(t *testing.T) []ruleCase {
	return readFile[struct{ Tests []ruleCase }](t, "rules_test.yaml").Tests
}

// expectAdvice adds the description and the runbook_url of the rule files to the expected alerts, since promtool compares all
// annotations. So a case also fails if the chart changes that text, as it does where it finds the name of a metric.
func expectAdvice(t *testing.T, cases []ruleCase) {
	t.Helper()
	shipped := map[string]map[string]string{}
	for _, r := range append(shippedRules(t), ingestRules(t)...) {
		shipped[r.Alert] = r.Annotations
	}
	for _, c := range cases {
		for _, check := range c.Checks {
			for _, a := range check.Alerts {
				a.Annotations["description"] = shipped[check.Name]["description"]
				a.Annotations["runbook_url"] = shipped[check.Name]["runbook_url"]
			}
		}
	}
}

// testRules runs the cases, each with only the rules that it checks, which is many times faster. Each rule must fire in one.
func testRules(t *testing.T, rules []monitoringv1.Rule, cases []ruleCase) {
	t.Helper()
	expectAdvice(t, cases)
	args, fires := []string{"test", "rules"}, map[string]bool{}
	for _, c := range cases {
		checked := map[string]bool{}
		for _, check := range c.Checks {
			checked[check.Name], fires[check.Name] = true, fires[check.Name] || len(check.Alerts) > 0
		}
		file := writeRules(t, slices.DeleteFunc(slices.Clone(rules), func(r monitoringv1.Rule) bool { return !checked[r.Alert] }))
		args = append(args, writeFile(t, map[string]any{"rule_files": []string{file}, "evaluation_interval": c.Interval, "tests": []ruleCase{c}}))
	}
	for _, r := range rules {
		if !fires[r.Alert] {
			t.Errorf("%s fires in no case", r.Alert)
		}
	}
	promtool(t, args...)
}

// inProduction moves the cases to the release that render makes, and adds the series of its neighbours.
func inProduction(t *testing.T, neighbours func(own []series) []series) []ruleCase {
	cases := ruleCases(t)
	for i, c := range cases {
		cases[i].Series = neighbours(c.Series)
		for _, s := range c.Series {
			cases[i].Series = append(cases[i].Series, s.on("east", "x-spex-nodes", "prod"))
		}
		for _, check := range c.Checks {
			for _, a := range check.Alerts {
				if ns, ok := a.Labels["namespace"]; ok {
					a.Labels["exported_namespace"] = ns
				}
				a.Labels["cluster"], a.Labels["job"], a.Labels["namespace"] = "east", "x-spex-nodes", "prod"
			}
		}
	}
	return cases
}

func TestRules(t *testing.T) {
	var nothing ruleCase
	if err := json.Unmarshal([]byte(`{"interval": "1m", "alert_rule_test": [{"eval_time": "3m", "alertname": "SpexNoTargets", "exp_alerts": [
		{"exp_labels": {"severity": "critical"}, "exp_annotations": {"summary": "Spex: Prometheus finds no node of the cluster"}}]}]}`), &nothing); err != nil {
		t.Fatal(err)
	}
	testRules(t, shippedRules(t), append(ruleCases(t), nothing))
}

func TestHealthyClustersHideNoAlert(t *testing.T) {
	testRules(t, shippedRules(t), inProduction(t, func([]series) (list []series) {
		for _, s := range healthy {
			list = append(list, s.on("west", "x-spex-nodes", "prod"), s.on("east", "y-spex-nodes", "prod"), s.on("east", "x-spex-nodes", "staging"))
		}
		return list
	}))
}

func TestRulesOfAReleaseIgnoreOtherReleases(t *testing.T) {
	testRules(t, renderedRules(t, "metrics.serviceMonitor=true"), inProduction(t, func(own []series) (list []series) {
		for _, s := range own {
			list = append(list, s.on("east", "y-spex-nodes", "prod"), s.on("east", "x-spex-nodes", "staging"))
		}
		return list
	}))
}

func TestRulesFollowTheScheduleOfBackups(t *testing.T) {
	for values, hours := range map[string]string{"backup.schedule=15 * * * *": "3", "backup.schedule=15 2 * * *": "48", "metrics.backupMaxAgeHours=200": "200"} {
		for _, r := range renderedRules(t, "backup.target=s3://b/p,"+values) {
			if r.Alert == "SpexBackupOld" && !strings.HasSuffix(r.Expr.String(), "> "+hours+" * 3600") || r.Alert == "SpexNoBackup" && string(*r.For) != hours+"h" {
				t.Errorf("%s: %s does not wait for %s hours", values, r.Alert, hours)
			}
		}
	}
}

// TestNamedPagesExist, in archtest, checks that the pages have these sections.
func TestEachAlertSaysWhatToDo(t *testing.T) {
	section := regexp.MustCompile(`^https://github\.com/spexio/spex/blob/main/docs/[\w-]+\.md#[\w-]+$`)
	for _, r := range append(shippedRules(t), ingestRules(t)...) {
		if strings.TrimSpace(r.Annotations["description"]) == "" {
			t.Errorf("%s has no description", r.Alert)
		}
		if url := r.Annotations["runbook_url"]; !section.MatchString(url) {
			t.Errorf("the runbook_url of %s is %q, want a section of the manual", r.Alert, url)
		}
	}
}

// Each query is valid, follows the choice of clusters, and takes no shard or specification of one cluster for that of another.
func TestDashboard(t *testing.T) {
	type panel struct{ Targets []struct{ Expr string } }
	var queries []map[string]string
	mixes := regexp.MustCompile(`by \((group|namespace|specification)`)
	for _, p := range readFile[struct{ Panels []panel }](t, "dashboard.json").Panels {
		for _, q := range p.Targets {
			if strings.Count(q.Expr, `{job=~"$job", namespace=~"$namespace", cluster=~"$cluster"`) != max(1, strings.Count(q.Expr, "spex_")) || mixes.MatchString(q.Expr) {
				t.Errorf("this mixes clusters: %s", q.Expr)
			}
			queries = append(queries, map[string]string{"record": fmt.Sprint("q", len(queries)), "expr": strings.ReplaceAll(q.Expr, "$__rate_interval", "1m")})
		}
	}
	for _, metric := range []string{"spex_deviations_failing", "spex_blind_spots"} {
		shows := func(q map[string]string) bool { return strings.Contains(q["expr"], "max_over_time("+metric+"{") }
		if !slices.ContainsFunc(queries, shows) {
			t.Errorf("no panel shows %s across a failover", metric)
		}
	}
	if len(queries) < 20 {
		t.Errorf("only %d queries", len(queries))
	}
	promtool(t, "check", "rules", writeRules(t, queries))
}
