package api

import (
	"fmt"

	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

const maxSourceSpecs = 256

// CheckWatermark checks a SetWatermark request in the same way as CheckInit.
func CheckWatermark(r *spexv1.SetWatermarkRequest) error {
	var c checks
	c.namespace(&r.Namespace)
	c.add(spec.CheckSource("source", r.Source))
	if len(r.Specs) > maxSourceSpecs {
		c.add(OverLimit("specs", fmt.Sprintf("are %d, the limit is %d", len(r.Specs), maxSourceSpecs), "divide the source"))
	}
	for _, name := range r.Specs {
		c.add(spec.CheckSpecName("specs", name))
	}
	c.moment("read_until", r.ReadUntil)
	return c.err
}
