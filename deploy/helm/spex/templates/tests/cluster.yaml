# 'helm test' asks whether all is well, and then sends steps for a few seconds and checks each answer. It compares no
# replicas, and judges no other specification: other programs may use the cluster.
{{- range $name, $args := dict
  "status" (list "cluster" "status" "--check" "--timeout" "60s")
  "drill" (list "drill" "--duration" "5s" "--compare=false" "--fail-on-deviation=false" "--namespace" "helm-test") }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "spex.fullname" $ }}-test-{{ $name }}
  {{- include "spex.namespace" $ }}
  labels:
    {{- include "spex.labels" (merge (dict "component" "job") $) | nindent 4 }}
    {{- with ($.Values.jobs).podLabels }}{{ toYaml . | nindent 4 }}{{ end }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: {{ eq $name "status" | ternary "0" "1" | quote }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- with ($.Values.jobs).podAnnotations }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- include "spex.jobPod" (merge (dict "name" $name "args" $args) $) | nindent 2 }}
{{- end }}
