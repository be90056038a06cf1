package guard

import (
	"slices"

	"github.com/spexio/spex/internal/auth"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// NarrowWatch leaves only the specifications in a watch that the caller may read. Check has found that the
// caller may read something in the namespace.
func (c *Caller) NarrowWatch(req *spexv1.WatchRequest) error {
	r := c.current()
	if r == nil || c.advisory {
		return nil
	}
	method := spexv1.WatchService_Watch_FullMethodName
	namespace, _ := Methods[method].Subject(req)
	in := r.In(auth.Reader, namespace)
	if in.Specs == nil {
		return nil
	}
	if len(req.Specs) == 0 {
		req.Specs = slices.Clone(in.Specs)
		return nil
	}
	for _, name := range req.Specs {
		if err := c.refuse(r, checkRole(r, method, auth.Reader, namespace, name)); err != nil {
			return err
		}
	}
	return nil
}
