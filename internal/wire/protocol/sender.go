package protocol

// The headers that name the sender of all steps of a call. Their values may be percent-encoded.
const (
	ServiceHeader = "spex-service"
	ReleaseHeader = "spex-release"
	ReplicaHeader = "spex-replica"
)
