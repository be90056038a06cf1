replicas: 5
tls: {mode: secret, secret: spex-tls, peerSecret: spex-peer-tls, upgrade: accept}
gossip: {keysSecret: spex-gossip}
auth: {mode: "on", adminTokenSecret: spex-admin}
antiAffinity: hard
zoneSpread: hard
config: {space_low: 15, request_window: 2h}
networkPolicy:
  clients:
    - namespaceSelector: {matchLabels: {team: orders}}
podLabels: {team: platform}
podAnnotations: {note: "a: b"}
tolerations: [{key: dedicated, operator: Equal, value: spex, effect: NoSchedule}]
nodeSelector: {disk: fast}
priorityClassName: high
imagePullSecrets: [{name: registry}]
service: {type: LoadBalancer, annotations: {internal: "true"}}
persistence: {size: 100Gi, storageClass: fast}
backup: {schedule: "15 * * * *", target: "s3://backups/spex", secret: spex-s3, tokenSecret: spex-backup, keep: 24}
