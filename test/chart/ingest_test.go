package chart

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	monitoringv1 "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/yaml"
)

func renderIngest(t *testing.T, args ...string) map[string][]any {
	return render(t, append([]string{"--values", filepath.Join(chart, "ci", "ingest-values.yaml")}, args...)...)
}

// named returns the document of a kind and a name.
func named[T metav1.Object](t *testing.T, docs map[string][]any, name string) (none T) {
	t.Helper()
	for _, list := range docs {
		for _, doc := range list {
			if object, ok := doc.(T); ok && object.GetName() == name {
				return object
			}
		}
	}
	t.Fatalf("there is no %T %s", none, name)
	return none
}

func TestPodsOfIngest(t *testing.T) {
	docs := renderIngest(t)
	orders, jobs := named[*appsv1.Deployment](t, docs, "x-spex-ingest-shop-orders"), named[*appsv1.Deployment](t, docs, "x-spex-ingest-jobs")
	if *orders.Spec.Replicas != 2 || *jobs.Spec.Replicas != 0 {
		t.Errorf("%d and %d replicas, want 2 and 0", *orders.Spec.Replicas, *jobs.Spec.Replicas)
	}
	pod, server := orders.Spec.Template.Spec, named[*appsv1.StatefulSet](t, docs, "x-spex").Spec.Template.Spec
	container := pod.Containers[0]
	if !reflect.DeepEqual(pod.SecurityContext, server.SecurityContext) || !reflect.DeepEqual(container.SecurityContext, server.Containers[0].SecurityContext) {
		t.Errorf("the security contexts are not those of the servers: %v, %v", pod.SecurityContext, container.SecurityContext)
	}
	env := map[string]string{}
	for _, e := range container.Env {
		env[e.Name] = e.Value
	}
	if _, ok := env["KAFKA_PASSWORD"]; !ok || env["SPEX_ADDR"] != "x-spex:7300" || env["SPEX_NAMESPACE"] != "shop" {
		t.Errorf("the variables are %v", env)
	}
	volumeOf := func(file string) corev1.Volume {
		for _, m := range container.VolumeMounts {
			if m.MountPath == filepath.Dir(file) {
				return pod.Volumes[slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name })]
			}
		}
		t.Fatalf("no volume has %q", file)
		return corev1.Volume{}
	}
	if ca := volumeOf(env["SPEX_CA"]).Secret; ca.SecretName != "spex-tls" || len(ca.Items) != 1 || ca.Items[0].Key != "ca.crt" {
		t.Errorf("the pod should get the authority, and not the key of the servers: %v", ca)
	}
	if token := volumeOf(env["SPEX_TOKEN_FILE"]).Secret; token.SecretName != "spex-orders" || volumeOf("/tmp/spill").EmptyDir == nil {
		t.Errorf("the token is %v, and /tmp %v", token, volumeOf("/tmp/spill"))
	}
	file := container.Args[1]
	var mapping struct{ Steps []struct{ When string } }
	text := named[*corev1.ConfigMap](t, docs, volumeOf(file).ConfigMap.Name).Data[filepath.Base(file)]
	if err := yaml.Unmarshal([]byte(text), &mapping); err != nil || len(mapping.Steps) != 1 || mapping.Steps[0].When != `e.kind == "{{ order }}"` {
		t.Errorf("%v in the mapping\n%s", err, text)
	}
	if text := named[*corev1.ConfigMap](t, docs, jobs.Name).Data["mapping.yaml"]; !strings.HasPrefix(text, "name: jobs # as the text of a file\n") {
		t.Errorf("the text of a mapping has become\n%s", text)
	}
	manual, err := os.ReadFile("../../docs/cli/spex_ingest.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, arg := range container.Args {
		if strings.HasPrefix(arg, "--") && !strings.Contains(string(manual), arg+" ") {
			t.Errorf("spex ingest has no flag %s", arg)
		}
	}
}

// The pods of ingest may call the servers, and are not taken for servers or for each other.
func TestSelectorsOfIngest(t *testing.T) {
	docs := renderIngest(t)
	orders := named[*appsv1.Deployment](t, docs, "x-spex-ingest-shop-orders")
	servers := named[*networkingv1.NetworkPolicy](t, docs, "x-spex").Spec
	for _, c := range []struct {
		what     string
		selector map[string]string
		want     bool
	}{
		{"their Deployment", orders.Spec.Selector.MatchLabels, true},
		{"their disruption budget", named[*policyv1.PodDisruptionBudget](t, docs, orders.Name).Spec.Selector.MatchLabels, true},
		{"their monitor", named[*monitoringv1.PodMonitor](t, docs, "x-spex-ingest").Spec.Selector.MatchLabels, true},
		{"their network policy", named[*networkingv1.NetworkPolicy](t, docs, "x-spex-ingest").Spec.PodSelector.MatchLabels, true},
		{"the clients of the servers", servers.Ingress[0].From[1].PodSelector.MatchLabels, true},
		{"the peers of the servers", servers.Ingress[2].From[0].PodSelector.MatchLabels, false},
		{"another Deployment", named[*appsv1.Deployment](t, docs, "x-spex-ingest-jobs").Spec.Selector.MatchLabels, false},
		{"the service", named[*corev1.Service](t, docs, "x-spex").Spec.Selector, false},
		{"the disruption budget", named[*policyv1.PodDisruptionBudget](t, docs, "x-spex").Spec.Selector.MatchLabels, false},
	} {
		if labels.SelectorFromSet(c.selector).Matches(labels.Set(orders.Spec.Template.Labels)) != c.want {
			t.Errorf("the pods belong to %s: %t", c.what, !c.want)
		}
	}
}

func TestChangedMappingRestartsOnlyItsPods(t *testing.T) {
	before, after := renderIngest(t), renderIngest(t, "--set", "ingest[0].mapping.unknown=skip")
	for name, restarts := range map[string]bool{"x-spex-ingest-shop-orders": true, "x-spex-ingest-jobs": false} {
		if reflect.DeepEqual(named[*appsv1.Deployment](t, before, name).Spec.Template, named[*appsv1.Deployment](t, after, name).Spec.Template) == restarts {
			t.Errorf("%s restarts: %t", name, !restarts)
		}
	}
	if !reflect.DeepEqual(before["StatefulSet"], after["StatefulSet"]) {
		t.Error("the servers restart")
	}
}

func TestWrongIngestIsRefused(t *testing.T) {
	for value, says := range map[string]string{
		"ingest[0].tokenSecret=":          "role writer",
		"ingest[0].mapping.name=jobs":     "also named jobs",
		"ingest[0].mapping.name=Jobs_":    "needs a name",
		"ingest[1].mapping=a: b: c":       "is not YAML",
		"ingest[0].replica=2":             "replica",
		"ingest[2].mapping.name=third":    "steps",
		"ingest[2].replicas=2":            "either a mapping or an outbox",
		"auth.tokens.a={writer:shop/}":    "auth",
		"auth.tokens.spex-admin={backup}": "has the admin tokens",
	} {
		_, err := helm(t, "template", "x", chart, "--values", filepath.Join(chart, "ci", "ingest-values.yaml"), "--set", value)
		if err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("--set %s: got %v, want %q", value, err, says)
		}
	}
}

func TestRelayOfAnOutbox(t *testing.T) {
	docs := render(t, "--set-json", `ingest=[{"outbox": {"name": "shop", "table": "app.steps"}, "replicas": 2, "affinity": {}}]`)
	pod := named[*appsv1.Deployment](t, docs, "x-spex-ingest-shop").Spec.Template.Spec
	if args := strings.Join(pod.Containers[0].Args, " "); args != "ingest --outbox app.steps --outbox-name shop --metrics-listen :7390" {
		t.Errorf("the pods run %s", args)
	}
	if pod.Affinity.PodAntiAffinity != nil || len(pod.TopologySpreadConstraints) > 0 {
		t.Error("the pods are spread in spite of their own affinity")
	}
}

func TestCopiesWithACommonVolumeAreNotSpread(t *testing.T) {
	for volume, want := range map[string]bool{
		`"secret": {"secretName": "kafka"}`:              true,
		`"persistentVolumeClaim": {"claimName": "logs"}`: false,
		`"hostPath": {"path": "/var/log/shop"}`:          false,
	} {
		volumes := fmt.Sprintf(`[{"name": "a", %s}, {"name": "b", "emptyDir": {}}]`, volume)
		docs := render(t, "--set-json", `ingest=[{"mapping": "name: shop", "replicas": 2, "extraVolumes": `+volumes+`}]`)
		pod := named[*appsv1.Deployment](t, docs, "x-spex-ingest-shop").Spec.Template.Spec
		spread := pod.Affinity != nil || len(pod.TopologySpreadConstraints) > 0
		if spread != want {
			t.Errorf("with %s, the copies are spread: %t, want %t", volume, spread, want)
		}
	}
}

func ingestRules(t *testing.T) []monitoringv1.Rule {
	return readFile[monitoringv1.PrometheusRuleSpec](t, "ingest_rules.yaml").Groups[0].Rules
}

func ingestCases(t *testing.T) []ruleCase {
	return readFile[struct{ Tests []ruleCase }](t, "ingest_rules_test.yaml").Tests
}

func TestIngestRules(t *testing.T) { testRules(t, ingestRules(t), ingestCases(t)) }

func TestIngestRulesOfAReleaseIgnoreOtherReleases(t *testing.T) {
	docs := renderIngest(t)
	target := map[string]string{"namespace": "prod"}
	for _, r := range named[*monitoringv1.PodMonitor](t, docs, "x-spex-ingest").Spec.PodMetricsEndpoints[0].RelabelConfigs {
		if r.Replacement != nil {
			target[r.TargetLabel] = *r.Replacement
		}
	}
	if job := target["job"]; job == "" || strings.Contains(job, "spex") {
		t.Errorf("the alerts of the servers would take the job %q for a cluster", job)
	}
	cases := ingestCases(t)
	for i, c := range cases {
		cases[i].Series = nil
		for _, s := range c.Series {
			for _, at := range [][2]string{{target["release"], "prod"}, {"y", "prod"}, {target["release"], "staging"}} {
				labelled := strings.Replace(s.Series, "{", fmt.Sprintf("{job=%q, release=%q, namespace=%q, ", target["job"], at[0], at[1]), 1)
				cases[i].Series = append(cases[i].Series, series{labelled, s.Values})
			}
		}
		for _, check := range c.Checks {
			for _, a := range check.Alerts {
				a.Labels["release"], a.Labels["namespace"] = "x", "prod"
			}
		}
	}
	testRules(t, named[*monitoringv1.PrometheusRule](t, docs, "x-spex-ingest").Spec.Groups[0].Rules, cases)
}
