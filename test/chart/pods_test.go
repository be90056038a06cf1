package chart

import (
	"path/filepath"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

var extras = filepath.Join(chart, "ci", "extras-values.yaml")

// allPods returns the pods of the servers, the hook, the backup and the tests.
func allPods(docs map[string][]any) []corev1.PodSpec {
	return []corev1.PodSpec{
		docs["StatefulSet"][0].(*appsv1.StatefulSet).Spec.Template.Spec, docs["Job"][0].(*batchv1.Job).Spec.Template.Spec,
		docs["CronJob"][0].(*batchv1.CronJob).Spec.JobTemplate.Spec.Template.Spec, docs["Pod"][0].(*corev1.Pod).Spec, docs["Pod"][1].(*corev1.Pod).Spec,
	}
}

func variable(pod corev1.PodSpec, name string) corev1.EnvVar {
	for _, e := range pod.Containers[0].Env {
		if e.Name == name {
			return e
		}
	}
	return corev1.EnvVar{}
}

func volumeAt(t *testing.T, pod corev1.PodSpec, dir string) corev1.Volume {
	t.Helper()
	for _, m := range pod.Containers[0].VolumeMounts {
		if i := slices.IndexFunc(pod.Volumes, func(v corev1.Volume) bool { return v.Name == m.Name }); i >= 0 && m.MountPath == dir {
			return pod.Volumes[i]
		}
	}
	t.Fatalf("%s has no volume at %s", pod.Containers[0].Name, dir)
	return corev1.Volume{}
}

func TestValuesReachEveryPod(t *testing.T) {
	for _, pod := range allPods(render(t, "--values", extras)) {
		c := pod.Containers[0]
		volumeAt(t, pod, "/etc/extra")
		for what, ok := range map[string]bool{
			"requests, which a quota demands": !c.Resources.Requests.Cpu().IsZero() && !c.Resources.Requests.Memory().IsZero(),
			"the extra variable":              variable(pod, "EXTRA").Name != "",
			"the security contexts":           *pod.SecurityContext.RunAsUser == 1000680000 && pod.SecurityContext.FSGroup == nil && *c.SecurityContext.RunAsGroup == 7,
			"the authority":                   volumeAt(t, pod, filepath.Dir(variable(pod, "SPEX_CA").Value)).Secret.SecretName == "authority",
			"the name of the certificate":     variable(pod, "SPEX_SERVER_NAME").Value == "spex.example.com",
		} {
			if !ok {
				t.Errorf("%s lacks %s", c.Name, what)
			}
		}
	}
	for _, pod := range allPods(render(t, "--values", extras, "--set", "tls.caSecret=,tls.systemCA=true")) {
		if ca := variable(pod, "SPEX_CA").Value; ca != "system" {
			t.Errorf("%s trusts %q", pod.Containers[0].Name, ca)
		}
	}
}

func TestShrinkHookNeedsNothingOfTheRelease(t *testing.T) {
	docs := render(t, "--values", extras)
	job := docs["Job"][0].(*batchv1.Job)
	pod, hooks := job.Spec.Template.Spec, job.Annotations["helm.sh/hook"]
	if hooks != "pre-upgrade,pre-rollback" || variable(pod, "SPEX_HEADLESS_SERVICE").Value != "x-spex-nodes" {
		t.Errorf("the hooks are %q, the variables %v", hooks, pod.Containers[0].Env)
	}
	if !slices.ContainsFunc(docs["ServiceAccount"], func(doc any) bool {
		a := doc.(*corev1.ServiceAccount)
		return a.Name == pod.ServiceAccountName && a.Annotations["helm.sh/hook"] == hooks && a.Annotations["helm.sh/hook-weight"] == "-1"
	}) {
		t.Errorf("no earlier hook makes the account %s", pod.ServiceAccountName)
	}
	for _, v := range pod.Volumes {
		if v.Secret != nil && (v.Secret.Optional == nil || !*v.Secret.Optional) {
			t.Errorf("the job waits for the secret %s", v.Secret.SecretName)
		}
	}
}

func TestAddressesAndNames(t *testing.T) {
	docs := render(t, "--values", extras)
	server := allPods(docs)[0]
	if got := variable(server, "SPEX_GOSSIP_ADVERTISE").Value; got != "[$(POD_IP)]:7400" || variable(server, "POD_IP").ValueFrom.FieldRef.FieldPath != "status.podIP" {
		t.Errorf("gossip advertises %s", got)
	}
	for _, doc := range docs["Service"] {
		if p := doc.(*corev1.Service).Spec.Ports[0]; p.Port != 7300 || p.AppProtocol == nil || *p.AppProtocol != "https" {
			t.Errorf("with TLS a service has the port %v", p)
		}
	}
	c := docs["Certificate"][0].(*certificate).Spec
	for _, name := range []string{"x-spex.prod.svc.cluster.local", "*.x-spex-nodes.prod.svc.cluster.local", "spex.example.com", "192.0.2.1"} {
		if !slices.Contains(slices.Concat(c.DNSNames, c.IPAddresses), name) {
			t.Errorf("the certificate lacks %s", name)
		}
	}
}

func TestServersGetTheZoneOfTheirPod(t *testing.T) {
	from := variable(allPods(render(t, "--values", extras))[0], "SPEX_ZONE").ValueFrom
	if from == nil || from.FieldRef.FieldPath != "metadata.labels['topology.kubernetes.io/zone']" {
		t.Errorf("the zone comes from %v", from)
	}
	if from := variable(allPods(render(t, "--values", extras, "--set", "zoneLabel="))[0], "SPEX_ZONE").ValueFrom; from != nil {
		t.Errorf("without a label, the zone comes from %v", from)
	}
}

func TestBackupAndRestoreValues(t *testing.T) {
	docs := render(t, "--values", extras)
	job := docs["CronJob"][0].(*batchv1.CronJob).Spec.JobTemplate.Spec
	if args := strings.Join(job.Template.Spec.Containers[0].Args, " "); args != "backup create s3://backups/spex --keep 48 --s3-iam" || *job.ActiveDeadlineSeconds != 1000000 {
		t.Errorf("the job runs %q for up to %d s", args, *job.ActiveDeadlineSeconds)
	}
	if config := docs["ConfigMap"][0].(*corev1.ConfigMap).Data["spex.yaml"]; !strings.Contains(config, "await_restore: true") {
		t.Errorf("the servers do not wait for a restore:\n%s", config)
	}
}
