{{- $selector := include "spex.selector" (merge (dict "component" "ingest") .) }}
{{- $prefix := printf "%s-ingest-" (include "spex.fullname" .) }}
{{- if not (hasPrefix "spex" .Chart.Name) }}
{{- /* A selector cannot change, and an installation under such an alias may have the shorter name with the selector of the servers. */}}
{{- $prefix = printf "%s-spex-ingest-" (include "spex.fullname" .) }}
{{- end }}
{{- $taken := dict }}
{{- range $i, $ingest := .Values.ingest }}
{{- if eq (empty .mapping) (empty .outbox) }}{{ fail (printf "ingest[%d]: give either a mapping or an outbox" $i) }}{{ end }}
{{- $text := "" }}
{{- $mapping := "" }}
{{- $source := list "/etc/spex/mapping/mapping.yaml" }}
{{- if .outbox }}
{{- $mapping = .outbox.name }}
{{- $source = list "--outbox" .outbox.table "--outbox-name" .outbox.name }}
{{- else }}
{{- $text = kindIs "string" .mapping | ternary .mapping (toYaml .mapping) }}
{{- $parsed := fromYaml $text }}
{{- with $parsed.Error }}{{ fail (printf "ingest[%d].mapping is not YAML: %s" $i .) }}{{ end }}
{{- $mapping = $parsed.name | default "" | toString }}
{{- end }}
{{- if not (regexMatch "^[a-z0-9]([-_a-z0-9]{0,46}[a-z0-9])?$" $mapping) }}
{{- fail (printf "ingest[%d]: the mapping or outbox needs a name of up to 48 of a-z, 0-9, _ and -, that begins and ends with a letter or digit" $i) }}
{{- end }}
{{- $name := print $prefix (replace "_" "-" $mapping) }}
{{- $copies := printf "%s\nspex/mapping: %q" $selector $mapping }}
{{- $replicas := dig "replicas" 1 . | int }}
{{- /* A claim or a host's directory may be usable on one machine only. */}}
{{- $bound := false }}
{{- range .extraVolumes }}{{ $bound = or $bound .persistentVolumeClaim .hostPath }}{{ end }}
{{- if hasKey $taken $name }}{{ fail (printf "ingest[%d]: another mapping is also named %s" $i $mapping) }}{{ end }}
{{- $_ := set $taken $name true }}
{{- if and $.Values.auth.adminTokenSecret (not .tokenSecret) }}
{{- fail (printf "ingest[%d].tokenSecret: name a secret whose key 'tokens' has a token with the role writer" $i) }}
{{- end }}
{{- $client := dict "Values" $.Values "Chart" $.Chart "Release" $.Release "tokenSecret" .tokenSecret "onlyCA" true }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
data:
  mapping.yaml: {{ toJson $text }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
spec:
  replicas: {{ $replicas }}
  selector:
    matchLabels: {{- $copies | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $copies | nindent 8 }}
        {{- with .podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        spex/mapping-sum: {{ sha256sum $text | quote }}
        {{- with .podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "spex.fullname" $ }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- include "spex.podSecurityContext" $ | nindent 8 }}
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- if hasKey . "affinity" }}
      affinity: {{- toYaml .affinity | nindent 8 }}
      {{- else if and (gt $replicas 1) (not $bound) }}
      {{- include "spex.spreadCopies" (dict "Values" $.Values "copies" $copies) | nindent 6 }}
      {{- end }}
      containers:
        - name: ingest
          image: {{ include "spex.image" $ }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: {{ concat (list "ingest") $source (list "--metrics-listen" ":7390") (.extraArgs | default list) | toJson }}
          env:
            {{- include "spex.clientEnv" $client | nindent 12 }}
            {{- with .namespace }}
            - {name: SPEX_NAMESPACE, value: {{ quote . }}}
            {{- end }}
            {{- with .extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports: [{name: metrics, containerPort: 7390}]
          # A restart does not help while Spex or the source is away: that only makes the pod not ready.
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 2
          {{- with .resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- else }}
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 1Gi}}
          {{- end }}
          securityContext: {{- include "spex.securityContext" $ | nindent 12 }}
          volumeMounts:
            - {name: mapping, mountPath: /etc/spex/mapping, readOnly: true}
            - {name: tmp, mountPath: /tmp}
            {{- include "spex.clientMounts" $client | nindent 12 }}
            {{- with .extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: mapping
          configMap: {name: {{ $name }}}
        - name: tmp # for large transactions of PostgreSQL, and the rows that keys lead to
          emptyDir: {}
        {{- include "spex.clientVolumes" $client | nindent 8 }}
        {{- with .extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- if .podDisruptionBudget }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  # No copy is ready while the source is away. That must not hold up a drain.
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: {{- $copies | nindent 6 }}
{{- end }}
{{- end }}
{{- if and .Values.ingest .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "spex.fullname" . }}-ingest
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: metrics}]
{{- end }}
{{- if and .Values.ingest .Values.metrics.serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "spex.fullname" . }}-ingest
  {{- include "spex.namespace" $ }}
  labels:
    {{- include "spex.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
      relabelings:
        # The alerts and the dashboard of the servers take every job with "spex" in its name for a cluster.
        - {targetLabel: job, replacement: ingest}
        - {targetLabel: release, replacement: {{ quote .Release.Name }}}
        - {targetLabel: ingest_mapping, sourceLabels: [__meta_kubernetes_pod_label_spex_mapping]}
{{- end }}
{{- if and .Values.ingest .Values.metrics.rules }}
{{- $rules := .Files.Get "files/ingest_rules.yaml" }}
{{- if .Values.metrics.serviceMonitor }}
{{- $own := printf `release="%s", namespace="%s"` .Release.Name .Release.Namespace }}
{{- $rules = regexReplaceAll `spex_ingest_[a-z_]+` $rules (printf "${0}{%s}" $own) | replace "(up{" (printf "(up{%s, " $own) }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "spex.fullname" . }}-ingest
  {{- include "spex.namespace" $ }}
  labels:
    {{- include "spex.labels" . | nindent 4 }}
    {{- with .Values.metrics.labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec: {{- $rules | nindent 2 }}
{{- end }}

{{- /* Spreads the pods with the labels in .copies evenly. A required anti-affinity would block more copies than machines, and a
rolling update with as many. */}}
{{- define "spex.spreadCopies" -}}
{{- $hard := dict "kubernetes.io/hostname" (eq .Values.antiAffinity "hard") }}
{{- with .Values.zoneSpread }}{{ $_ := set $hard "topology.kubernetes.io/zone" (eq (toString .) "hard") }}{{ end -}}
# The scheduler ignores soft constraints on machines without a zone, but not this wish.
affinity:
  podAntiAffinity:
    preferredDuringSchedulingIgnoredDuringExecution:
      - weight: 100
        podAffinityTerm:
          topologyKey: kubernetes.io/hostname
          labelSelector:
            matchLabels: {{- .copies | nindent 14 }}
topologySpreadConstraints:
  {{- range $key, $required := $hard }}
  - maxSkew: 1
    topologyKey: {{ $key }}
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $required }}
    nodeTaintsPolicy: Honor
    matchLabelKeys: [pod-template-hash]
    labelSelector:
      matchLabels: {{- $.copies | nindent 8 }}
  {{- end }}
{{- end }}
