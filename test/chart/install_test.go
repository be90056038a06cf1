//go:build e2e

package chart

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"

	"github.com/spexio/spex/test/chart/kubelet"
)

// databaseURL leads to the server of startDatabase, from the pods and from the user's shell.
const databaseURL = "postgres://postgres@" + kubelet.Gateway + "/postgres?sslmode=disable"

// startDatabase starts PostgreSQL with the shop of docs/postgres.md#find-a-first-deviation, and lets spex attach write the
// directory checks.
func (k *kubernetes) startDatabase() {
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb") // the pattern is right
	if len(found) == 0 {
		k.t.Skip("NOT TESTED: Debian's PostgreSQL is not installed")
	}
	dir, err := os.MkdirTemp("", "spex-postgres-") // the user nobody may not enter the directories of a test
	if err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	const nobody = 65534
	if err := os.Chown(dir, nobody, nobody); err != nil {
		k.t.Fatal(err)
	}
	server := exec.Command("sh", "-ec", `initdb -D data -U postgres -A trust -E UTF8 --no-sync
		echo 'host all all samenet trust' >>data/pg_hba.conf
		exec postgres -D data -k '' -c wal_level=logical -c fsync=off -h `+kubelet.Gateway)
	server.Dir, server.Stderr = dir, k.t.Output()
	server.Env = []string{"PATH=" + filepath.Dir(found[len(found)-1])}
	server.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobody, Gid: nobody}}
	if err := k.space.Start(server); err != nil {
		k.t.Fatal(err)
	}
	k.t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGQUIT)
		_ = server.Wait()
	})
	k.must(`timeout 60 sh -c 'until pg_isready -qd "$DATABASE_URL"; do sleep 0.5; done'
		psql "$DATABASE_URL" -qf docs/examples/store.sql
		spex attach orders --out checks || psql "$DATABASE_URL" -qf checks/prepare.sql
		spex attach orders --out checks --for 1s`)
}

// findsFault ships an unpaid order of the shop, and waits until Spex says so. spex runs a command of Spex.
func (k *kubernetes) findsFault(order int, spex func(args string) (string, error)) {
	k.t.Helper()
	await := func(text string) {
		for begin := time.Now(); ; time.Sleep(500 * time.Millisecond) {
			out, err := spex(fmt.Sprintf("instance get order-%d --namespace shop", order))
			if strings.Contains(out, text) {
				return
			}
			if time.Since(begin) > 2*time.Minute {
				k.t.Fatalf("order %d is not %s: %v\n%s", order, text, err, out)
			}
		}
	}
	await("unpaid")
	k.must(fmt.Sprintf(`psql "$DATABASE_URL" -qc "update orders set status = 'shipped' where id = %d"`, order))
	await("forbidden")
}

// inPod returns a function that runs a command of Spex in a pod.
func (k *kubernetes) inPod(name string) func(string) (string, error) {
	return func(args string) (string, error) {
		return k.node.Exec("prod", name, strings.Fields("/spex "+args)...)
	}
}

// TestFirstInstallation follows docs/kubernetes.md from nothing to a checked database, with one command of Helm.
func TestFirstInstallation(t *testing.T) {
	k := startKubernetes(t)
	k.startDatabase()
	k.must("kubectl create namespace prod && kubectl config set-context --current --namespace prod")
	secrets, _, _ := strings.Cut(k.manual("## TLS and tokens"), "helm install")
	k.must(secrets)
	script := k.manual("## Ingest")
	k.must(script)
	k.findsFault(1, k.inPod("spex-0"))

	copies := get[corev1.PodList](k, "pods -o json -l spex/mapping=orders").Items
	if len(copies) != 2 {
		t.Fatalf("ingest has %d pods", len(copies))
	}
	if out, err := k.inPod(copies[0].Name)("token list"); err == nil || !strings.Contains(out, "file:spex-writer may not") {
		t.Errorf("ingest should only be a writer: %v\n%s", err, out)
	}

	t.Log("a changed specification restarts no server, a wrong one fails the upgrade, and a rollback brings the first one back")
	upgrade := script[strings.Index(script, "helm upgrade"):]
	hasLimit := func() bool {
		return strings.Contains(k.exec("/spex spec get order --namespace shop"), "history_limit: 77")
	}
	before := k.pods()
	k.must("echo '      history_limit: 77' >>spex.yaml\n" + upgrade)
	if !hasLimit() {
		t.Error("the upgrade has not applied the specification")
	}
	if out, err := k.sh("echo '      colour: red' >>spex.yaml\n" + upgrade); err == nil {
		t.Errorf("the upgrade took a wrong specification:\n%s", out)
	}
	if out := k.must(k.manual("## Specifications")); !strings.Contains(out, "colour") {
		t.Errorf("the logs of the jobs do not name the mistake:\n%s", out)
	}
	k.must("helm rollback spex 1 --wait")
	if hasLimit() {
		t.Error("the rollback has not applied the specification")
	}
	for name, uid := range k.pods() {
		if before[name] != uid {
			t.Errorf("%s restarted", name)
		}
	}
	k.findsFault(6, k.inPod("spex-0"))
	k.must(k.manual("### Drop a slot"))
}

// lastRelease adds the image of the last release, and returns the directory of that release's chart.
func (k *kubernetes) lastRelease() string {
	build := exec.Command("../../.ci/compatible", "program")
	build.Stderr = k.t.Output()
	out, err := build.Output()
	if err != nil {
		k.t.Fatal(err)
	}
	program := string(bytes.TrimSpace(out))
	k.must(fmt.Sprintf(`mkdir -p released && cp %q released/spex
		for library in $(ldd released/spex | grep -o '/[^ ]*'); do cp -L --parents "$library" released; done`, program))
	return filepath.Join(program, "../../source/deploy/helm/spex")
}

// TestReleasedInstallationUpgrades upgrades the last release's chart and program in place, with their data and a running ingest.
func TestReleasedInstallationUpgrades(t *testing.T) {
	k := startKubernetes(t)
	k.startDatabase()
	released := k.lastRelease()
	k.must("kubectl create namespace prod && kubectl config set-context --current --namespace prod")
	k.must("rm -r checks && released/spex attach orders --out checks --for 1s")
	secrets, _, _ := strings.Cut(k.manual("## TLS and tokens"), "helm install")
	k.must(secrets)
	k.must("helm install spex --wait --values spex.yaml --set image.tag=" + releasedTag + " " + released)
	k.must(`export SPEX_ADDR=$(kubectl get service spex -o jsonpath='{.spec.clusterIP}'):7300
		export SPEX_CA=ca.crt SPEX_SERVER_NAME=spex SPEX_TOKEN_FILE=admin.token
		released/spex spec apply --namespace shop checks/specs/order.yaml
		kubectl create secret generic spex-ingest --from-literal=tokens="$(released/spex token create ingest --grant writer:shop)"
		echo "ingest: [{namespace: shop, replicas: 2, tokenSecret: spex-ingest, extraEnv: [{name: DATABASE_URL, value: '$DATABASE_URL'}]}]" |
		helm upgrade spex --wait --reuse-values --values - --set-file 'ingest[0].mapping=checks/mapping.yaml' ` + released)
	k.findsFault(1, k.inPod("spex-0"))

	// With --reuse-values, the new chart gets none of its new defaults.
	k.must("helm upgrade spex deploy/helm/spex --wait --timeout 10m --reuse-values --set image.tag=")
	k.awaitPods("", 5, func(pod corev1.Pod) bool { return !strings.HasSuffix(pod.Spec.Containers[0].Image, releasedTag) })
	k.findsFault(6, k.inPod("spex-0"))
	if out := k.exec("/spex instance get order-1 --namespace shop"); !strings.Contains(out, "forbidden") {
		t.Errorf("the finding from before the upgrade is gone:\n%s", out)
	}
}

// TestReleasedAliasesUpgrade lets the API judge the upgrade of a dependency. The API refuses to change a selector.
func TestReleasedAliasesUpgrade(t *testing.T) {
	k := startAPI(t, nil)
	released := k.lastRelease()
	for _, alias := range []string{"checker", "spex-eu"} {
		const upgrade = "helm upgrade --install shop %s --namespace %s --create-namespace"
		values := "{ingest: [{replicas: 2, mapping: 'name: orders'}], backup: {schedule: '@daily', target: 's3://backups'}}"
		k.must(fmt.Sprintf(upgrade, parentOf(t, released, alias, values), alias))
		k.must(fmt.Sprintf(upgrade, parentOf(t, chart, alias, values), alias))
		k.awaitPods("-l app.kubernetes.io/name="+alias+" -n "+alias, 3, func(pod corev1.Pod) bool { return pod.Labels["spex/mapping"] == "" })
	}
}
