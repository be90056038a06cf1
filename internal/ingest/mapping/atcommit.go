package mapping

import (
	"fmt"

	"go.yaml.in/yaml/v3"
)

// atCommit takes the key at_commit of a step, whose other keys are read.
func (p parser) atCommit(m *Mapping, s *Step, n *yaml.Node) error {
	if s.atCommit == "" {
		return nil
	}
	if s.state == nil {
		return p.fail(n, "a step with at_commit has no state", "give at_commit to the step of the instance's own row")
	}
	if m.AtCommit[s.Spec] != "" {
		return p.fail(n, fmt.Sprintf("two steps of %s have at_commit", s.Spec), "keep one, which covers all steps of the specification")
	}
	if m.AtCommit == nil {
		m.AtCommit = map[string]string{}
	}
	m.AtCommit[s.Spec] = s.atCommit
	return p.needsDatabase(m, "at_commit", n)
}
