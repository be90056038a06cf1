package api

import (
	"fmt"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxTried bounds the instances that one call of TrySpecification examines.
const maxTried = 10_000

// CheckTry checks a TrySpecification request in the same way as CheckInit, and returns its document compiled.
func CheckTry(r *spexv1.TrySpecificationRequest) (*typesv1.Specification, error) {
	var c checks
	c.add(CheckNamed(&r.Namespace, "spec", r.Spec))
	c.count("page_size", &r.PageSize, maxTried, maxTried)
	if c.pageToken(r.PageToken); c.err != nil {
		return nil, c.err
	}
	s, err := compile.Parse("document", []byte(r.Document))
	if err != nil {
		return nil, Refusal(err)
	}
	if s.Name != r.Spec {
		return nil, Malformed("spec", fmt.Sprintf("is %q, and the document is called %q", r.Spec, s.Name), "give the name of the document")
	}
	compiled, err := compile.Specification(s.Proto())
	return compiled, Refusal(err)
}

// CheckMigrate checks a MigrateInstances request in the same way as CheckInit.
func CheckMigrate(r *spexv1.MigrateInstancesRequest) error {
	var c checks
	c.add(CheckNamed(&r.Namespace, "spec", r.Spec))
	c.add(checkKnown("the request", r)) // a later field may narrow the selection
	c.where(r.Where)
	c.pageToken(r.PageToken)
	return c.err
}
