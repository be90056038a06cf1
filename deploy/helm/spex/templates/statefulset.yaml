{{- $pod := include "spex.serverPod" . }}
{{- $sum := fromYaml $pod | toJson | sha256sum | trunc 16 }}
{{- include "spex.checkRestart" (merge (dict "sum" $sum) .) -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "spex.fullname" . }}
  {{- include "spex.namespace" $ }}
  labels: {{- include "spex.labels" . | nindent 4 }}
  annotations: {spex/pod: {{ quote $sum }}}
spec:
  serviceName: {{ include "spex.fullname" . }}-nodes
  replicas: {{ .Values.replicas }}
  # A cluster forms when all its servers run, so they must start at the same time.
  podManagementPolicy: Parallel
  # Only a margin: some releases ignore it with Parallel (kubernetes/kubernetes#119234). The readiness probe paces restarts.
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "spex.selector" . | nindent 6 }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  template: {{- $pod }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}

{{- define "spex.serverPod" }}
    metadata:
      labels:
        {{- include "spex.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # New settings restart the servers one after another.
        spex/config: {{ regexReplaceAll "expect: \"[0-9]+\"" (include (print $.Template.BasePath "/configmap.yaml") .) "" | sha256sum | trunc 16 | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "spex.fullname" . }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      # A server needs up to 10 seconds to hand over and stop, after the delay below.
      terminationGracePeriodSeconds: 45
      securityContext: {{- include "spex.podSecurityContext" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          {{- if eq .Values.antiAffinity "hard" }}
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "spex.selector" . | nindent 18 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: {{- include "spex.selector" . | nindent 20 }}
          {{- end }}
      {{- if .Values.zoneSpread }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          {{- if eq (toString .Values.zoneSpread) "hard" }}
          whenUnsatisfiable: DoNotSchedule
          # A zone without machines is unknown to the scheduler, and must not leave its server to the other two.
          minDomains: 3
          {{- else }}
          whenUnsatisfiable: ScheduleAnyway
          {{- end }}
          labelSelector:
            matchLabels: {{- include "spex.selector" . | nindent 14 }}
        # Without this, the wish for even zones can outweigh the wish for a machine of its own.
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "spex.selector" . | nindent 14 }}
      {{- end }}
      containers:
        - name: spex
          image: {{ include "spex.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [server, --config, /etc/spex/config/spex.yaml]
          env:
            - {name: SPEX_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: SPEX_POD, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}
            {{- with .Values.zoneLabel }}
            - {name: SPEX_ZONE, valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ . }}']"}}}
            {{- end }}
            - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
            - {name: SPEX_EXPECT, valueFrom: {configMapKeyRef: {name: {{ include "spex.fullname" . }}, key: expect}}}
            - {name: SPEX_DATA_DIR, value: /data/spex}
            - {name: SPEX_JOIN, value: "{{ include "spex.fullname" . }}-nodes:7400"}
            {{- $host := printf "$(SPEX_NAME).%s-nodes.$(POD_NAMESPACE).svc" (include "spex.fullname" .) }}
            {{- range $flag, $port := dict "LISTEN" 7300 "PEER_LISTEN" 7500 "GOSSIP" 7400 "HTTP_LISTEN" 7380 "METRICS_LISTEN" 7390 }}
            - {name: SPEX_{{ $flag }}, value: "0.0.0.0:{{ $port }}"}
            {{- end }}
            {{- range $flag, $port := dict "ADVERTISE" 7300 "PEER_ADVERTISE" 7500 }}
            - {name: SPEX_{{ $flag }}, value: "{{ $host }}:{{ $port }}"}
            {{- end }}
            # Gossip resolves its address once, when DNS may still have that of the last pod. The brackets are for IPv6.
            - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
            - {name: SPEX_GOSSIP_ADVERTISE, value: "[$(POD_IP)]:7400"}
            # Kubernetes stops a pod and takes its address away at the same time. Until everybody knows, the server
            # still takes connections.
            - {name: SPEX_STOP_DELAY, value: 5s}
            {{- if .Values.auth.tokens }}
            - {name: SPEX_GRANTS_FILE, value: /etc/spex/config/grants}
            {{- end }}
            # For commands that people run in the pod.
            {{- include "spex.clientEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}{{ toYaml . | nindent 12 }}{{ end }}
          {{- with .Values.extraEnvFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - {name: grpc, containerPort: 7300}
            - {name: http, containerPort: 7380}
            - {name: metrics, containerPort: 7390}
            - {name: peer, containerPort: 7500}
            - {name: gossip, containerPort: 7400}
            - {name: gossip-udp, containerPort: 7400, protocol: UDP}
          # The process runs: problems of other servers are no reason to restart this one.
          startupProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 2
            timeoutSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "spex.securityContext" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/spex/config, readOnly: true}
            {{- include "spex.clientMounts" . | nindent 12 }}
            {{- if include "spex.tls" . }}
            - {name: tls, mountPath: /etc/spex/tls, readOnly: true}
            - {name: peer-tls, mountPath: /etc/spex/peer-tls, readOnly: true}
            {{- if .Values.tls.peerCASecret }}
            - {name: peer-ca, mountPath: /etc/spex/peer-ca, readOnly: true}
            {{- end }}
            {{- end }}
            {{- range $secret, $_ := .Values.auth.tokens }}
            - {name: granted-{{ sha256sum $secret | trunc 8 }}, mountPath: /etc/spex/granted/{{ $secret }}, readOnly: true}
            {{- end }}
            {{- if .Values.gossip.keysSecret }}
            - {name: gossip, mountPath: /etc/spex/gossip, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - name: config
          configMap: {name: {{ include "spex.fullname" . }}}
        {{- include "spex.clientVolumes" . | nindent 8 }}
        {{- if include "spex.tls" . }}
        - name: tls
          secret: {secretName: {{ include "spex.tlsSecret" . }}}
        - name: peer-tls
          secret: {secretName: {{ include "spex.peerSecret" . }}}
        {{- with .Values.tls.peerCASecret }}
        - name: peer-ca
          secret: {secretName: {{ . }}, items: [{key: ca.crt, path: ca.crt}]}
        {{- end }}
        {{- end }}
        {{- range $secret, $_ := .Values.auth.tokens }}
        # Optional, since the secret of one service must not keep a server from starting.
        - name: granted-{{ sha256sum $secret | trunc 8 }}
          secret: {secretName: {{ quote $secret }}, optional: true, items: [{key: tokens, path: tokens}]}
        {{- end }}
        {{- with .Values.gossip.keysSecret }}
        - name: gossip
          secret: {secretName: {{ . }}}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
{{- end }}
