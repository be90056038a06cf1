tls: {mode: secret, secret: spex-tls, peerSecret: spex-tls}
auth:
  mode: "on"
  adminTokenSecret: spex-admin
  tokens: {spex-orders: ["writer:shop/order,refund", "reader:*"]}
specifications:
  shop:
    order: |
      name: order # {{ as it is written }}
      transitions: [[off, switch, on]]
networkPolicy:
  clients:
    - namespaceSelector: {matchLabels: {team: orders}}
metrics: {serviceMonitor: true, rules: true, labels: {release: prometheus}}
imagePullSecrets: [{name: registry}]
ingest:
  - namespace: shop
    tokenSecret: spex-orders
    replicas: 2
    podDisruptionBudget: true
    mapping:
      name: shop_orders
      source:
        kafka:
          brokers: ["kafka:9093"]
          topics: [orders]
          tls: {ca: /etc/kafka/ca.crt}
          sasl: {mechanism: SCRAM-SHA-512, username: spex, password_env: KAFKA_PASSWORD}
      steps:
        - {spec: order, when: 'e.kind == "{{ order }}"', id: e.id, state: e.status}
    resources: {limits: {memory: 512Mi}}
    extraArgs: [--log-format, json]
    extraEnv: [{name: KAFKA_PASSWORD, valueFrom: {secretKeyRef: {name: kafka-user, key: password}}}]
    extraVolumes: [{name: kafka, secret: {secretName: kafka-ca}}]
    extraVolumeMounts: [{name: kafka, mountPath: /etc/kafka, readOnly: true}]
    podLabels: {team: orders}
    podAnnotations: {note: "a: b"}
    nodeSelector: {pool: batch}
    tolerations: [{key: batch, operator: Exists}]
  - tokenSecret: spex-jobs
    replicas: 0
    extraEnvFrom: [{secretRef: {name: database}}]
    mapping: |
      name: jobs # as the text of a file
      source:
        postgres: {url_env: DATABASE_URL, tables: [jobs]}
      steps:
        - {spec: job, id: e.after.id, state: e.after.state}
