awaitRestore: true
tls:
  mode: certManager
  issuer: {name: programs}
  peerIssuer: {name: peers}
  caSecret: authority
  serverName: spex.example.com
  extraDnsNames: [spex.example.com]
  extraIPAddresses: [192.0.2.1]
auth: {mode: "on", adminTokenSecret: spex-admin}
backup: {schedule: "@hourly", target: "s3://backups/spex", iam: true, activeDeadlineSeconds: 1000000}
podSecurityContext: {runAsUser: 1000680000}
securityContext: {runAsGroup: 7}
extraEnv: [{name: EXTRA, valueFrom: {secretKeyRef: {name: extra, key: value}}}]
extraEnvFrom: [{secretRef: {name: extra}}]
extraVolumes: [{name: extra, secret: {secretName: extra}}]
extraVolumeMounts: [{name: extra, mountPath: /etc/extra}]
jobs:
  extraEnv: [{name: EXTRA, value: "1"}]
  extraVolumes: [{name: extra, emptyDir: {}}]
  extraVolumeMounts: [{name: extra, mountPath: /etc/extra}]
  podLabels: {sidecar.istio.io/inject: "false"}
  podAnnotations: {note: "a: b"}
  nodeSelector: {pool: batch}
  tolerations: [{key: batch, operator: Exists}]
