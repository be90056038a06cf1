package oldids

import "github.com/google/uuid"

// SubstituteID returns the request id under which the Go client sends a step again whose own id was refused for its age.
// Released clients and state machines rely on the result.
func SubstituteID(id string) string { return uuid.NewSHA1(uuid.Nil, []byte(id)).String() }
