package oldids

import "github.com/google/uuid"

// SubstituteID returns the request id under which the Go client sends a step again after its own id was refused as too old. Released
// clients and state machines rely on the result, so it must never change.
func SubstituteID(id string) string { return uuid.NewSHA1(uuid.Nil, []byte(id)).String() }
