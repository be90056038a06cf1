package api

import (
	"fmt"

	"github.com/spexio/spex/internal/verdict/rules/compile"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// maxTried bounds the instances that one call of TrySpecification examines.
const maxTried = 10_000

// maxSuperseded bounds the superseded versions of a migration.
const maxSuperseded = 200

// CheckTry checks a TrySpecification request in the same way as CheckInit, and returns its document compiled.
func CheckTry(r *spexv1.TrySpecificationRequest) (*typesv1.Specification, error) {
	var c checks
	c.add(CheckNamed(&r.Namespace, "spec", r.Spec))
	c.count("page_size", &r.PageSize, maxTried, maxTried)
	if c.pageToken(r.PageToken); c.err != nil {
		return nil, c.err
	}
	return compileDocument(r.Spec, r.Document)
}

// CheckRollout checks a ChangeRollout request in the same way as CheckInit. If it begins a rollout, it returns its document compiled.
func CheckRollout(r *spexv1.ChangeRolloutRequest) (*typesv1.Specification, error) {
	if err := CheckNamed(&r.Namespace, "spec", r.Spec); err != nil {
		return nil, err
	}
	switch r.Action {
	case spexv1.RolloutAction_ROLLOUT_ACTION_BEGIN:
		return compileDocument(r.Spec, r.Document)
	case spexv1.RolloutAction_ROLLOUT_ACTION_FINISH, spexv1.RolloutAction_ROLLOUT_ACTION_ABORT:
		if r.Document != "" {
			return nil, Malformed("document", "is set at the end of a rollout", "leave it out: the cluster has both versions")
		}
		return nil, nil
	}
	return nil, Malformed("action", fmt.Sprintf("has the value %d", r.Action), "use BEGIN (1), FINISH (2) or ABORT (3)")
}

// compileDocument compiles the document of a request about the specification with a name.
func compileDocument(name, document string) (*typesv1.Specification, error) {
	s, err := compile.Parse("document", []byte(document))
	if err != nil {
		return nil, Refusal(err)
	}
	if s.Name != name {
		return nil, Malformed("spec", fmt.Sprintf("is %q, and the document is called %q", name, s.Name), "give the name of the document")
	}
	compiled, err := compile.Request(s.Request())
	return compiled, Refusal(err)
}

// CheckMigrate checks a MigrateInstances request in the same way as CheckInit.
func CheckMigrate(r *spexv1.MigrateInstancesRequest) error {
	var c checks
	c.add(CheckNamed(&r.Namespace, "spec", r.Spec))
	c.add(checkKnown("the request", r)) // a later field may narrow the selection
	c.where(r.Where)
	if n := len(r.SupersededVersions); n > maxSuperseded {
		c.add(Malformed("superseded_versions", fmt.Sprintf("has %d elements", n), fmt.Sprintf("give at most %d", maxSuperseded)))
	} else if n > 0 && r.Where != "" {
		c.add(Malformed("superseded_versions", "is set together with where", "give one of the two"))
	}
	c.pageToken(r.PageToken)
	return c.err
}

// CheckApplyOptions checks the options of an ApplySpecification request, which may be nil.
func CheckApplyOptions(o *spexv1.ApplyOptions) error {
	if o == nil {
		return nil
	}
	if after := o.FinishAfter; after != nil && (!after.IsValid() || after.AsDuration() <= 0) {
		return Malformed("finish_after", "is not a positive duration", "give a time such as 3600s, or leave it out")
	}
	return checkKnown("the options", o)
}
