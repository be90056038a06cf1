version: v2
plugins:
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go]
    out: proto
    opt: paths=source_relative
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go-grpc]
    out: proto
    opt: paths=source_relative
  # Codecs without reflection for the messages on the way of a step, and all that these contain. They do not check UTF-8.
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-go-vtproto]
    out: proto
    strategy: all
    opt:
      - paths=source_relative
      - features=size+marshal+unmarshal+pool
      # Decoding uses the elements of these again.
      - pool=github.com/spexio/spex/proto/spex/state/v1.HistoryRecord
      - pool=github.com/spexio/spex/proto/spex/state/v1.WindowRecord
    types:
      - spex.v1.TransitionBatchRequest
      - spex.v1.TransitionBatchResponse
      - spex.state.v1.Step
      - spex.state.v1.InstanceRecord
      - spex.state.v1.HistoryRecord
      - spex.state.v1.WindowRecord
      - spex.state.v1.ReportRecord
  # The gateway is a package of its own, so that clients do not inherit it.
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-grpc-gateway]
    out: proto/gateway
    strategy: all
    opt:
      - paths=source_relative
      - standalone=true
      - grpc_api_configuration=proto/gateway.yaml
  - local: [go, tool, -modfile=tools/go.mod, protoc-gen-openapiv2]
    out: transport/httpapi
    strategy: all
    opt:
      - grpc_api_configuration=proto/gateway.yaml
      - allow_merge=true
      - merge_file_name=spex
      - json_names_for_fields=false
      - openapi_naming_strategy=fqn
