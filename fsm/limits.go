package fsm

import (
	"slices"
	"strings"

	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// Some callers may touch only the instances of some specifications. The node that takes their request does not
// know the specification of an instance, which may also change before the command is applied. So the command names the
// specifications, and the shard compares them: all replicas alike.

// refuseOutsideScope refuses a command if its caller may not touch the last instance of the identifier. specs are the only
// specifications that the caller may touch; none means all.
func refuseOutsideScope(rec *instanceRecord, specs []string) *Error {
	if len(specs) == 0 || rec == nil || slices.Contains(specs, rec.spec.Name) {
		return nil
	}
	if rec.spec.Name == "" && (len(rec.lost)+len(rec.missingBeforeInit) > 0 || rec.positions != nil) { // the identifier has never had an instance
		return nil
	}
	return NotYours(rec.key, specs)
}

// NotYours returns the error for a caller that may not touch an instance because of its specification.
func NotYours(key Key, specs []string) *Error {
	return Errorf(typesv1.Reason_REASON_PERMISSION_DENIED,
		"the instance %q in the namespace %q belongs to a specification that the caller has no role for: its grants name only %s. An admin gives grants with `spex token create`",
		key.ID, key.Namespace, strings.Join(specs, ", "))
}
