{{- range $namespace, $specifications := .Values.specifications }}
{{- if $specifications }}
{{- $prefix := printf "%s-specs-" (include "spex.fullname" $) }}
{{- $name := print $prefix (sha256sum $namespace | trunc 8) }}
{{- $args := list "spec" "apply" "/etc/spex/files" "--namespace" $namespace "--finish-after" ($.Values.rolloutFinishAfter | default "1h") "--timeout" "10m" }}
{{- $pod := include "spex.jobTemplate" (merge (dict "name" "specifications" "args" $args "files" $name "onlyCA" true) $) }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
data:
  {{- range $file, $text := $specifications }}
  {{ print $file ".yaml" | quote }}: {{ toJson $text }}
  {{- end }}
---
# Helm waits for this hook, and fails if a specification is refused. A cluster that waits for a restore takes none yet.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
  annotations:
    helm.sh/hook: {{ if not $.Values.awaitRestore }}post-install,{{ end }}post-upgrade,post-rollback
    helm.sh/hook-delete-policy: before-hook-creation
    helm.sh/hook-output-log-policy: hook-failed
spec:
  backoffLimit: 2
  ttlSecondsAfterFinished: 86400
  template: {{- $pod | nindent 4 }}
{{- if and $.Values.ingest (not (and $.Values.awaitRestore $.Release.IsInstall)) }}
---
# With --wait, and in Argo CD, the hook runs only when ingest is ready, but ingest needs its specifications to get ready. So this job
# applies them first. A job can neither change nor run again, so each revision has its own.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $prefix }}{{ list $.Release.Revision $pod $specifications | toJson | sha256sum | trunc 8 }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
spec:
  backoffLimit: 2
  template: {{- $pod | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
