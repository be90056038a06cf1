# The paths of the calls over HTTP. They stand here and not in the .proto files,
# so that these need nothing but protobuf's own types. A name that may hold any
# character is a whole segment of its path, never one with a verb behind a colon.
#
# transport/httpapi answers some of the calls itself: specifications, models and
# the stream of steps are plain bodies over HTTP. Those of ApplySpecification and
# ImportModel have their paths there alone: generated handlers of uploads cannot
# have names in their path.
type: google.api.Service
config_version: 3

http:
  rules:
    - selector: spex.v1.InstanceService.InitInstance
      post: /v1/namespaces/{namespace}/instances
      body: "*"
    - selector: spex.v1.InstanceService.Transition
      post: /v1/namespaces/{namespace}/instances/{id}/transitions
      body: "*"
    - selector: spex.v1.InstanceService.TransitionBatch
      post: /v1/transitions:batch
      body: "*"
    - selector: spex.v1.FlushService.FlushSteps
      post: /v1/namespaces/{namespace}/transitions:flush
      body: "*"
    - selector: spex.v1.InstanceService.TransitionStream
      post: /v1/transitions:stream
      body: "*"
    - selector: spex.v1.InstanceService.GetInstance
      get: /v1/namespaces/{namespace}/instances/{id}
    - selector: spex.v1.InstanceService.GetHistory
      get: /v1/namespaces/{namespace}/instances/{id}/history
    - selector: spex.v1.InstanceService.ListInstances
      get: /v1/namespaces/{namespace}/instances
    - selector: spex.v1.InstanceService.DeleteInstance
      delete: /v1/namespaces/{namespace}/instances/{id}
    - selector: spex.v1.InstanceService.MockInstance
      post: /v1/namespaces/{namespace}/instances:mock
      body: "*"
    - selector: spex.v1.InstanceService.DeleteMatching
      post: /v1/namespaces/{namespace}/instances:delete
      body: "*"

    - selector: spex.v1.CountService.CountInstances
      get: /v1/namespaces/{namespace}/instances:count

    - selector: spex.v1.ErasureService.EraseInstances
      post: /v1/namespaces/{namespace}/instances:erase
      body: "*"
    - selector: spex.v1.ErasureService.GetErasure
      get: /v1/namespaces/{namespace}/erasure

    - selector: spex.v1.MigrationService.TrySpecification
      post: /v1/namespaces/{namespace}/specifications/{spec}/try
      body: "*"
    - selector: spex.v1.MigrationService.MigrateInstances
      post: /v1/namespaces/{namespace}/specifications/{spec}/migrate
      body: "*"
    - selector: spex.v1.RolloutService.ChangeRollout
      post: /v1/namespaces/{namespace}/specifications/{spec}/rollout
      body: "*"

    - selector: spex.v1.SpecificationService.GetSpecification
      get: /v1/namespaces/{namespace}/specifications/{name}
    - selector: spex.v1.SpecificationService.ListSpecifications
      get: /v1/namespaces/{namespace}/specifications
    - selector: spex.v1.SpecificationService.DeleteSpecification
      delete: /v1/namespaces/{namespace}/specifications/{name}

    - selector: spex.v1.ModelService.ListModels
      get: /v1/namespaces/{namespace}/models
    - selector: spex.v1.ModelService.GetModel
      get: /v1/namespaces/{namespace}/models/{spec}
    - selector: spex.v1.ModelService.SealModel
      post: /v1/namespaces/{namespace}/models/{spec}/seal
      body: "*"
    - selector: spex.v1.ModelService.LearnModel
      post: /v1/namespaces/{namespace}/models/{spec}/learn
      body: "*"
    - selector: spex.v1.ModelService.ListModelHistory
      get: /v1/namespaces/{namespace}/models/{spec}/history
    - selector: spex.v1.ModelService.GetGraph
      get: /v1/namespaces/{namespace}/models/{spec}/graph
    - selector: spex.v1.ModelService.AcceptDeviations
      post: /v1/namespaces/{namespace}/models/{spec}/accept
      body: "*"
    - selector: spex.v1.ModelService.RejectDeviations
      post: /v1/namespaces/{namespace}/models/{spec}/reject
      body: "*"
    - selector: spex.v1.ModelService.ListDeviations
      get: /v1/namespaces/{namespace}/deviations
    - selector: spex.v1.SourceService.SetWatermark
      post: /v1/namespaces/{namespace}/watermarks
      body: "*"
    - selector: spex.v1.OutboxService.MarkLostCommits
      post: /v1/namespaces/{namespace}/lost-commits
      body: "*"
    - selector: spex.v1.SourceService.SetMemo
      post: /v1/namespaces/{namespace}/memos
      body: "*"
    - selector: spex.v1.SourceService.ListMemos
      get: /v1/namespaces/{namespace}/memos
    - selector: spex.v1.DiagnosisService.Diagnose
      get: /v1/namespaces/{namespace}/deviations/{id}/diagnosis
    - selector: spex.v1.DiagnosisService.ListAffected
      get: /v1/namespaces/{namespace}/deviations/{id}/instances
    - selector: spex.v1.TriageService.MarkDeviations
      post: /v1/namespaces/{namespace}/deviations:mark
      body: "*"

    - selector: spex.v1.NamespaceService.ListNamespaces
      get: /v1/namespaces

    - selector: spex.v1.WatchService.Watch
      get: /v1/namespaces/{namespace}/reports:watch
      additional_bindings:
        - get: /v1/reports:watch

    - selector: spex.v1.ClusterService.GetStatus
      get: /v1/cluster/status
    - selector: spex.v1.ClusterService.GetVersion
      get: /v1/version
    - selector: spex.v1.ClusterService.GetSettings
      get: /v1/cluster/settings
    - selector: spex.v1.ClusterService.ChangeSettings
      patch: /v1/cluster/settings
      body: "*"
    - selector: spex.v1.ClusterService.GetPlan
      get: /v1/cluster/plan
    - selector: spex.v1.ClusterService.SetNodeState
      post: /v1/cluster/nodes/{node}/state
      body: "*"
    - selector: spex.v1.ClusterService.SetPlacement
      patch: /v1/cluster/placement
      body: "*"
    - selector: spex.v1.ShardService.GetShards
      get: /v1/cluster/shards
    - selector: spex.v1.ShardService.SetShards
      put: /v1/cluster/shards
      body: "*"
    - selector: spex.v1.ClusterService.TransferLeadership
      post: /v1/cluster/shards/{shard}/leader
      body: "*"
    - selector: spex.v1.ClusterService.FinishUpgrade
      post: /v1/cluster/upgrade
      body: "*"
    - selector: spex.v1.ClusterService.SendTestNotification
      post: /v1/cluster/notifications:test
      body: "*"

    - selector: spex.v1.AccessService.CreateToken
      post: /v1/tokens
      body: "*"
    - selector: spex.v1.AccessService.ListTokens
      get: /v1/tokens
    - selector: spex.v1.AccessService.RevokeToken
      delete: /v1/tokens/{id}
    - selector: spex.v1.AccessService.GetCaller
      get: /v1/caller
    - selector: spex.v1.AccessService.ListChanges
      get: /v1/namespaces/{namespace}/changes
      additional_bindings:
        - get: /v1/changes
