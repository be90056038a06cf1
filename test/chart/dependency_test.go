package chart

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// parentOf returns a chart that depends on the chart in dir under an alias, and gives it the values, which are one line of YAML.
func parentOf(t *testing.T, dir, alias, values string) string {
	t.Helper()
	parent := t.TempDir()
	if err := os.CopyFS(filepath.Join(parent, "charts", "spex"), os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	const description = `{apiVersion: v2, name: shop, version: 1.0.0,
  dependencies: [{name: spex, version: "*", alias: %s, condition: %[1]s.enabled}]}`
	for name, text := range map[string]string{"Chart.yaml": fmt.Sprintf(description, alias), "values.yaml": alias + ": " + values} {
		if err := os.WriteFile(filepath.Join(parent, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return parent
}

func TestUnderAnAliasTheServiceHasOnlyServers(t *testing.T) {
	const values = "{enabled: true, fullnameOverride: judge, ingest: [{mapping: 'name: orders'}], specifications: {shop: {order: text}}}"
	for alias, ingest := range map[string]string{"spex": "spex-ingest", "spex-eu": "spex-ingest-eu", "checker": "checker-ingest"} {
		docs := renderChart(t, parentOf(t, chart, alias, values))
		service := labels.SelectorFromSet(named[*corev1.Service](t, docs, "judge").Spec.Selector)
		if !service.Matches(labels.Set(named[*appsv1.StatefulSet](t, docs, "judge").Spec.Template.Labels)) {
			t.Errorf("%s: the service lacks the servers", alias)
		}
		ofIngest := docs["Deployment"][0].(*appsv1.Deployment).Spec.Template.Labels
		if name := ofIngest["app.kubernetes.io/name"]; name != ingest {
			t.Errorf("%s: the pods of ingest have the name %s, want %s", alias, name, ingest)
		}
		others := []labels.Set{ofIngest, docs["Pod"][0].(*corev1.Pod).Labels}
		for _, job := range docs["Job"] {
			others = append(others, job.(*batchv1.Job).Spec.Template.Labels)
		}
		for _, pod := range others {
			if service.Matches(pod) {
				t.Errorf("%s: the service has a pod with the labels %v", alias, pod)
			}
		}
	}
}

func TestEveryObjectNamesItsNamespace(t *testing.T) {
	for _, file := range values(t) {
		for kind, docs := range render(t, "--values", file) {
			for _, doc := range docs {
				if object := doc.(metav1.Object); object.GetNamespace() != "prod" {
					t.Errorf("the %s %s has the namespace %q", kind, object.GetName(), object.GetNamespace())
				}
			}
		}
	}
}

func TestTheDefaultNamespaceIsLeftToKubectl(t *testing.T) {
	for kind, docs := range renderIngest(t, "--namespace", "default") {
		for _, doc := range docs {
			if object := doc.(metav1.Object); object.GetNamespace() != "" {
				t.Errorf("the %s %s has the namespace %q", kind, object.GetName(), object.GetNamespace())
			}
		}
	}
}

func TestAnyNamespaceCanBeLeftToKubectl(t *testing.T) {
	for _, file := range values(t) {
		for kind, docs := range render(t, "--values", file, "--set", "omitNamespace=true") {
			for _, doc := range docs {
				if object := doc.(metav1.Object); object.GetNamespace() != "" {
					t.Errorf("the %s %s has the namespace %q", kind, object.GetName(), object.GetNamespace())
				}
			}
		}
	}
}

func TestExternalIssuerWithoutAnAuthorityInItsSecret(t *testing.T) {
	docs := render(t, "--values", extras, "--set", "tls.peerIssuer.kind=VaultSigner,tls.peerIssuer.group=example.com,tls.peerCASecret=peers")
	if issuer := named[*certificate](t, docs, "x-spex-peer").Spec.IssuerRef; issuer.Kind != "VaultSigner" || issuer.Group != "example.com" {
		t.Errorf("the issuer is %v", issuer)
	}
	_, file, _ := strings.Cut(named[*corev1.ConfigMap](t, docs, "x-spex").Data["spex.yaml"], "peer_tls_ca: ")
	file, _, _ = strings.Cut(file, "\n")
	if secret := volumeAt(t, allPods(docs)[0], filepath.Dir(file)).Secret; secret.SecretName != "peers" {
		t.Errorf("the servers trust %v", secret)
	}
}
