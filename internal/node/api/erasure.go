package api

import (
	"fmt"

	"github.com/spexio/spex/internal/spec"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// CheckErase checks an EraseInstances request in the same way as CheckInit.
func CheckErase(r *spexv1.EraseInstancesRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	switch {
	case len(r.ProtoReflect().GetUnknown()) > 0: // one of them may narrow the selection
		c.add(Malformed("request", "has fields that this release does not know", "upgrade the servers"))
	case len(r.Ids) == 0 && r.Where == "":
		c.add(Malformed("ids", "is empty", "give identifiers, or an expression in where"))
	case len(r.Ids) > 0 && (r.Where != "" || r.PageToken != ""):
		c.add(Malformed("ids", "is given together with where or page_token", "give identifiers or an expression, not both"))
	case len(r.Ids) > spec.MaxErased:
		c.add(OverLimit("ids", fmt.Sprintf("has %d identifiers, the limit is %d", len(r.Ids), spec.MaxErased), "send several requests"))
	default:
		for i, id := range r.Ids {
			c.add(spec.CheckIdentifier(fmt.Sprintf("ids[%d]", i), id))
		}
	}
	c.where(r.Where)
	c.pageToken(r.PageToken)
	return c.err
}
