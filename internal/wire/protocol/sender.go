package protocol

import (
	"context"
	"regexp"
	"strings"
)

// The headers that name the sender of all steps of a call. Their values may be percent-encoded.
const (
	ServiceHeader = "spex-service"
	ReleaseHeader = "spex-release"
	ReplicaHeader = "spex-replica"
	ProcessHeader = "spex-process"
)

type processKey struct{}

// WithProcess returns a context for dialling a client that sends name in ProcessHeader, in place of a random name.
func WithProcess(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, processKey{}, name)
}

// ProcessOf returns the name that WithProcess has set, or "".
func ProcessOf(ctx context.Context) string {
	name, _ := ctx.Value(processKey{}).(string)
	return name
}

// traceparent is the form of that header in W3C Trace Context. Later versions may add fields.
var traceparent = regexp.MustCompile(`^[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(-|$)`)

// TraceOfParent returns the id of the trace in a header traceparent, or "" if the header is not valid.
func TraceOfParent(header string) string {
	if !traceparent.MatchString(header) || strings.HasPrefix(header, "ff") {
		return ""
	}
	id := header[3:35]
	if strings.Trim(id, "0") == "" {
		return ""
	}
	return id
}
