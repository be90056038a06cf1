package chart

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
)

// specificationJobs returns the jobs that apply specifications, by their hooks. The job that is no hook has the key "".
func specificationJobs(docs map[string][]any) map[string]*batchv1.Job {
	jobs := map[string]*batchv1.Job{}
	for _, doc := range docs["Job"] {
		if job := doc.(*batchv1.Job); job.Spec.Template.Spec.Containers[0].Name == "specifications" {
			jobs[job.Annotations["helm.sh/hook"]] = job
		}
	}
	return jobs
}

func TestSpecificationsAreAppliedBeforeAndAfterTheWait(t *testing.T) {
	docs := renderIngest(t)
	jobs := specificationJobs(docs)
	if jobs[""] == nil || jobs["post-install,post-upgrade,post-rollback"] == nil {
		t.Fatalf("the jobs are %v", jobs)
	}
	pod := jobs[""].Spec.Template.Spec
	args := pod.Containers[0].Args
	files := named[*corev1.ConfigMap](t, docs, volumeAt(t, pod, args[2]).ConfigMap.Name).Data
	if !slices.Contains(args, "shop") || !strings.HasPrefix(files["order.yaml"], "name: order # {{ as it is written }}\n") {
		t.Errorf("the job runs %q with the files %q", args, files)
	}
	if i := slices.Index(args, "--finish-after"); i < 0 || args[i+1] != "1h" {
		t.Errorf("nobody would end a rollout of %q", args)
	}
	for _, change := range []string{"specifications.shop.order=other", "image.tag=next"} {
		if specificationJobs(renderIngest(t, "--set", change))[""].Name == jobs[""].Name {
			t.Errorf("--set %s: the job keeps its name, so it would not run again", change)
		}
	}
	changed := renderIngest(t, "--set", "specifications.shop.order=other")
	if !reflect.DeepEqual(docs["StatefulSet"], changed["StatefulSet"]) {
		t.Error("a changed specification restarts the servers")
	}
	for hooks := range specificationJobs(renderIngest(t, "--set", "awaitRestore=true")) {
		if hooks != "post-upgrade,post-rollback" {
			t.Errorf("before a restore, a job runs with the hooks %q", hooks)
		}
	}
}

func TestServersGetTheTokensOfSecrets(t *testing.T) {
	docs := renderIngest(t)
	const dir = "/etc/spex/granted/spex-orders"
	if grants := named[*corev1.ConfigMap](t, docs, "x-spex").Data["grants"]; grants != "spex-orders "+dir+"/tokens writer:shop/order,refund reader:*\n" {
		t.Errorf("the grants are %q", grants)
	}
	secret := volumeAt(t, named[*appsv1.StatefulSet](t, docs, "x-spex").Spec.Template.Spec, dir).Secret
	if secret.SecretName != "spex-orders" || !*secret.Optional {
		t.Errorf("the servers have %v", secret)
	}
}
