//go:build e2e

package chart

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestKubernetes follows docs/kubernetes.md on a real API: each of its commands runs as it is printed.
func TestKubernetes(t *testing.T) {
	k := startKubernetes(t)

	// Argo CD runs the hook before anything else exists.
	k.must("helm template spex deploy/helm/spex --set image.repository=registry.example/spex -s templates/shrink.yaml | kubectl create -f -")
	k.must("kubectl wait --for=condition=complete job/spex-shrink --timeout 1m && kubectl delete job,serviceaccount spex-shrink")

	// The first steps of a new user.
	k.must(lines(k.manual("# Kubernetes"), false))
	k.must("helm uninstall spex --wait && kubectl delete pvc --all")

	// A wrong value keeps a cluster from forming.
	k.must("helm install spex deploy/helm/spex --set image.repository=registry.example/spex,gossip.keysSecret=forgotten")
	k.must("helm upgrade spex deploy/helm/spex --set image.repository=registry.example/spex --timeout 30s")
	k.must(k.manual("### A new cluster that does not start"))
	k.must("kubectl rollout status statefulset/spex --timeout 1m && helm uninstall spex --wait")

	// A cluster with TLS and tokens, under a drill from its first minute to its last.
	k.must("kubectl create namespace prod && kubectl config set-context --current --namespace prod")
	k.must(k.manual("## TLS and tokens"))
	k.must("kubectl rollout status statefulset/spex --timeout 2m")
	drill := k.drill()
	k.mustExec(k.manual("### Commands"))

	k.mustExec(k.manual("## Backups"))
	k.must(k.manual("### Into a volume"))

	t.Log("a changed setting restarts all pods, one after another")
	before := k.pods()
	k.upgrade("config: {ready_needs_majority: true, stabilise: 2s}")
	for name, uid := range k.pods() {
		if before[name] == uid {
			t.Errorf("%s did not restart", name)
		}
	}

	t.Log("3 -> 5 -> back to 3 -> 4 servers")
	before, old := k.pods(), k.certificate()
	k.must(k.manual("### Certificates"))
	k.upgrade("replicas: 5")
	k.exec("/spex cluster plan --wait --within 2m") // the new servers have data when they go
	k.must(k.manual("### Rollback"))
	if out := k.exec("/spex cluster status --wait --within 1m"); strings.Contains(out, "spex-3") {
		t.Errorf("the cluster still has the fourth server:\n%s", out)
	}
	k.upgrade("replicas: 4") // with the volume of a server that has left
	if out := k.exec("/spex cluster status --wait --within 1m"); !strings.Contains(out, "spex-3") {
		t.Errorf("the cluster does not have the fourth server again:\n%s", out)
	}
	k.must(k.manual("### Larger volumes"))
	k.upgrade("persistence: {size: 20Gi}")
	for name, uid := range k.pods() {
		if before[name] != "" && before[name] != uid {
			t.Errorf("%s restarted", name)
		}
	}
	if k.certificate() == old {
		t.Error("the servers still have their first certificate")
	}
	k.must("helm test spex")
	drill()

	k.upgrade("replicas: 3")
	if out := k.exec("/spex cluster status --wait --within 1m"); strings.Contains(out, "spex-3") {
		t.Errorf("after an upgrade the cluster still has the fourth server:\n%s", out)
	}
	k.upgradeWhileDegraded()

	t.Log("two of three volumes are lost")
	k.must(k.manual("## Recover from quorum loss"))
	k.mustExec(k.manual("### Recover the groups"))
	k.exec("/spex cluster status --wait --within 1m")
	if out := k.exec("/spex token list"); !strings.Contains(out, "billing") {
		t.Errorf("the recovered cluster lacks a token:\n%s", out)
	}

	t.Log("the cluster and its data are lost")
	k.must("helm uninstall spex --wait && kubectl delete pvc -l app.kubernetes.io/instance=spex")
	k.must(k.manual("## Restore"))
	if out := k.exec("/spex spec list"); !strings.Contains(out, "spex-drill") {
		t.Errorf("the specification of the drill was not restored:\n%s", out)
	}
}

// upgrade changes a line of the user's values, and waits until all pods have it.
func (k *kubernetes) upgrade(line string) {
	k.t.Helper()
	key, _, _ := strings.Cut(line, ":")
	k.must(fmt.Sprintf("sed -i '/^%s:/d' spex.yaml && echo '%s' >> spex.yaml", key, line))
	k.must(k.manual("## Changes"))
}

// upgradeWhileDegraded tries upgrades while the first server hangs. Only one that restarts other servers is refused.
func (k *kubernetes) upgradeWhileDegraded() {
	signal := func(s syscall.Signal) {
		if err := k.node.Signal("prod", "spex-0", s); err != nil {
			k.t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	k.must("kubectl wait pod/spex-0 --for=condition=Ready=false --timeout 1m")
	const upgrade = "helm upgrade spex deploy/helm/spex --values spex.yaml --dry-run=server >/dev/null --set "
	if out, err := k.sh(upgrade + "image.tag=next"); err == nil || !strings.Contains(out, "while spex-0 is not ready") {
		k.t.Errorf("a restart while a server is down: %v", err)
	}
	k.must(upgrade + "replicas=4")
	k.must(upgrade + "image.tag=next,restartWhileDegraded=true")
}

// pods returns the unique ids of the servers' pods.
func (k *kubernetes) pods() map[string]string {
	k.t.Helper()
	out := k.must(`kubectl get pods -l app.kubernetes.io/name=spex -o jsonpath='{range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}'`)
	pods := map[string]string{}
	for _, line := range strings.Split(strings.TrimSpace(out), "\n") {
		name, uid, _ := strings.Cut(line, " ")
		pods[name] = uid
	}
	return pods
}

// certificate returns the serial number of the certificate that programs see.
func (k *kubernetes) certificate() string {
	k.t.Helper()
	address := k.must("kubectl get service spex -o jsonpath='{.spec.clusterIP}:{.spec.ports[0].port}'")
	conn, err := k.space.Dial(k.t.Context(), "tcp4", address)
	if err != nil {
		k.t.Fatal(err)
	}
	defer conn.Close()
	// Which certificate it is counts here, not whether it is valid: the clients of the cluster check that.
	c := tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
	if err := c.HandshakeContext(k.t.Context()); err != nil {
		k.t.Fatal(err)
	}
	return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// pod is a pod that calls the cluster, as the chart makes them for its tests.
const pod = `
apiVersion: v1
kind: Pod
metadata: {name: %s}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  securityContext: {runAsUser: 65532, runAsGroup: 65532, fsGroup: 65532}
  containers:
    - name: spex
      image: registry.example/spex:0.9.0
      args: [%s]
      env:
        - {name: SPEX_ADDR, value: "spex:7300"}
        - {name: SPEX_CA, value: /etc/spex/tls/ca.crt}
        - {name: SPEX_TOKEN_FILE, value: /etc/spex/tokens/tokens}
      volumeMounts: [{name: tls, mountPath: /etc/spex/tls}, {name: tokens, mountPath: /etc/spex/tokens}]
  volumes: [{name: tls, secret: {secretName: spex-tls}}, {name: tokens, secret: {secretName: spex-admin}}]
`

func (k *kubernetes) start(name, args string) {
	k.t.Helper()
	k.must("kubectl apply -f - <<'END'\n" + fmt.Sprintf(pod, name, strings.ReplaceAll(args, " ", ", ")) + "END")
}

// end waits until a pod has failed, as an interrupted drill does, and returns what it printed.
func (k *kubernetes) end(name string) string {
	k.t.Helper()
	k.must("kubectl wait pod/" + name + " --for=jsonpath='{.status.phase}'=Failed --timeout 150s")
	return k.must("kubectl logs " + name)
}

// exec runs a command in the first server's pod. The nodes of this test do not speak the protocol of 'kubectl exec'.
func (k *kubernetes) exec(command string) string {
	k.t.Helper()
	out, err := k.node.Exec("prod", "spex-0", strings.Fields(command)...)
	k.t.Logf("kubectl exec spex-0 -- %s\n%s", command, out)
	if err != nil {
		k.t.Fatal(err)
	}
	return out
}

// mustExec runs a script in which 'kubectl exec' runs commands in the first server's pod.
func (k *kubernetes) mustExec(script string) {
	k.t.Helper()
	for line := range strings.Lines(script) {
		command, inside := strings.CutPrefix(line, "kubectl exec spex-0 -- ")
		if !inside {
			k.must(line)
			continue
		}
		command, file, saved := strings.Cut(strings.TrimSpace(command), " > ")
		out := k.exec(command)
		if !saved {
			continue
		}
		if err := os.WriteFile(filepath.Join(k.home(), file), []byte(out), 0o600); err != nil {
			k.t.Fatal(err)
		}
	}
}

// drill starts a drill, which breaks nothing itself. The function that it returns ends the drill and checks its report: no
// promise is broken, and no call failed. A lone client of an instance uses all servers; of several, one stays with its server
// while that restarts.
func (k *kubernetes) drill() func() {
	k.start("drill", "drill --duration=20m --clients=1 --groups=16 -o=json")
	return func() {
		if err := k.node.Signal("prod", "drill", syscall.SIGINT); err != nil {
			k.t.Fatal(err)
		}
		out := k.end("drill")
		var report struct {
			Violations []any
			Incomplete any
			DurationMs float64 `json:"duration_ms"`
			MaxMs      float64 `json:"max_ms"`
			Counts     struct{ Acknowledged, Unknown, Unresolved int }
		}
		if err := json.NewDecoder(strings.NewReader(out[max(0, strings.Index(out, "\n{")):])).Decode(&report); err != nil {
			k.t.Fatalf("%v in\n%s", err, out)
		}
		k.t.Logf("%+v", report)
		if len(report.Violations) > 0 || report.Incomplete != "the drill was interrupted" || report.Counts.Acknowledged < 1000 || report.Counts.Unknown > 0 {
			k.t.Errorf("the drill did not go well:\n%s", out)
		}
	}
}
