package protocol

// An element of a list or a map takes two bytes in a request, and about a hundred once it is decoded. So a server counts the
// elements of a request first. In JSON, the fields of objects count too.
const (
	// MaxRequestElements bounds the elements of all lists and maps of a request.
	MaxRequestElements = 100_000
	// MaxBatchElements takes its place for a batch of steps.
	MaxBatchElements = 500_000
)
