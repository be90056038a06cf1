{{- define "spex.fullname" -}}
{{- $name := contains .Chart.Name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) }}
{{- .Values.fullnameOverride | default $name | trunc 48 | trimSuffix "-" }}
{{- end }}

{{- /* Selects the servers, or the pods of another component if the caller adds it to the context. Under an alias, the name of the
chart is the alias. Selectors of existing objects cannot change, so the alias spex-eu must go on giving spex-ingest-eu. */ -}}
{{- define "spex.selector" -}}
{{- $name := .Chart.Name }}
{{- if and .component (hasPrefix "spex" $name) }}
{{- $name = print "spex-" .component (trimPrefix "spex" $name) }}
{{- else if .component }}
{{- $name = print $name "-" .component }}
{{- end -}}
app.kubernetes.io/name: {{ $name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "spex.labels" -}}
{{ include "spex.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 }}
{{- end }}

{{- /* The line of metadata with the namespace. Helm says "default" if nobody has chosen one, and 'kubectl apply --namespace' refuses
objects that name another. */ -}}
{{- define "spex.namespace" -}}
{{- if and (ne .Release.Namespace "default") (not .Values.omitNamespace) }}
  namespace: {{ quote .Release.Namespace }}
{{- end }}
{{- end }}

{{- define "spex.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "spex.tls" -}}
{{- if ne .Values.tls.mode "none" }}yes{{ end }}
{{- end }}

{{- /* The name of the secret with the certificate for programs, and of the one between servers. */ -}}
{{- define "spex.tlsSecret" -}}
{{- if eq .Values.tls.mode "secret" }}{{ required "tls.secret: name the secret with tls.crt and tls.key" .Values.tls.secret }}{{ else }}{{ include "spex.fullname" . }}-tls{{ end }}
{{- end }}
{{- define "spex.peerSecret" -}}
{{- if eq .Values.tls.mode "secret" }}{{ required "tls.peerSecret: name the secret with tls.crt, tls.key and ca.crt" .Values.tls.peerSecret }}{{ else }}{{ include "spex.fullname" . }}-peer-tls{{ end }}
{{- end }}

{{- /* The secret with the authority that callers trust, if they need one. */ -}}
{{- define "spex.caSecret" -}}
{{- if and .Values.tls.systemCA .Values.tls.caSecret }}{{ fail "tls.caSecret and tls.systemCA: use one of them" }}{{ end }}
{{- if and (include "spex.tls" .) (not .Values.tls.systemCA) }}{{ .Values.tls.caSecret | default (include "spex.tlsSecret" .) }}{{ end }}
{{- end }}

{{- /* Both services must say the same about the port for gRPC: a mesh would otherwise guess from its name. */ -}}
{{- define "spex.grpcPort" -}}
{name: grpc, port: 7300, targetPort: grpc, appProtocol: {{ if include "spex.tls" . }}https{{ else }}kubernetes.io/h2c{{ end }}}
{{- end }}

{{- /* What a pod needs that calls the cluster: its address and, with TLS and tokens, how to trust and who it is. It has the
admin tokens, unless the caller adds a tokenSecret to the context. With optionalSecrets it starts before they exist, and with onlyCA it
gets no key from the secret of the authority. */ -}}
{{- define "spex.tokenSecret" -}}
{{- .tokenSecret | default .Values.auth.adminTokenSecret }}
{{- end }}
{{- define "spex.clientEnv" -}}
- {name: SPEX_ADDR, value: "{{ include "spex.fullname" . }}:7300"}
{{- if include "spex.tls" . }}
- {name: SPEX_CA, value: {{ if .Values.tls.systemCA }}system{{ else }}/etc/spex/ca/ca.crt{{ end }}}
{{- with .Values.tls.serverName }}
- {name: SPEX_SERVER_NAME, value: {{ quote . }}}
{{- end }}
{{- end }}
{{- if include "spex.tokenSecret" . }}
- {name: SPEX_TOKEN_FILE, value: /etc/spex/tokens/tokens}
{{- if not (include "spex.tls" .) }}
- {name: SPEX_TOKEN_PLAIN, value: "1"}
{{- end }}
{{- end }}
{{- end }}

{{- define "spex.clientMounts" -}}
{{- if include "spex.caSecret" . }}
- {name: ca, mountPath: /etc/spex/ca, readOnly: true}
{{- end }}
{{- if include "spex.tokenSecret" . }}
- {name: tokens, mountPath: /etc/spex/tokens, readOnly: true}
{{- end }}
{{- end }}

{{- define "spex.clientVolumes" -}}
{{- with include "spex.caSecret" . }}
- name: ca
  secret: {secretName: {{ . }}{{ if $.optionalSecrets }}, optional: true{{ end }}{{ if $.onlyCA }}, items: [{key: ca.crt, path: ca.crt}]{{ end }}}
{{- end }}
{{- with include "spex.tokenSecret" . }}
- name: tokens
  secret: {secretName: {{ . }}{{ if $.optionalSecrets }}, optional: true{{ end }}}
{{- end }}
{{- end }}

{{- define "spex.securityContext" -}}
{{- with .Values.securityContext }}{{ toYaml . }}{{ else -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}
{{- end }}

{{- define "spex.podSecurityContext" -}}
{{- with .Values.podSecurityContext }}{{ toYaml . }}{{ else -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- end }}

{{- /* Refuses an upgrade that would stop a ready server while another one is not ready. Kubernetes restarts pods from the highest
number down, and with the policy Parallel it looks neither at lower pods nor at the disruption budget. An upgrade that begins with
the pods that are not ready passes: it may be their repair. The caller adds the sum of the new pod template to the context. */ -}}
{{- define "spex.checkRestart" -}}
{{- $name := include "spex.fullname" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $set (not .Values.restartWhileDegraded) (ne .sum (dig "metadata" "annotations" "spex/pod" "" $set)) }}
  {{- $down := "" }}
  {{- range until (int (min $set.spec.replicas .Values.replicas)) }}
    {{- $pod := printf "%s-%d" $name . }}
    {{- $ready := false }}
    {{- range dig "status" "conditions" list (lookup "v1" "Pod" $.Release.Namespace $pod) }}
      {{- if and (eq .type "Ready") (eq .status "True") }}{{ $ready = true }}{{ end }}
    {{- end }}
    {{- if not $ready }}
      {{- $down = $pod }}
    {{- else if $down }}
      {{- fail (printf "this upgrade would restart %s while %s is not ready, so shards could lose their majority: wait for %s or repair it, or accept the outage with --set restartWhileDegraded=true" $pod $down $down) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- end }}
