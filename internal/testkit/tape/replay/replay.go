// Package replay applies the entries of a tape to the state machines of this build.
package replay

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"

	"github.com/spexio/spex/fsm"
	"github.com/spexio/spex/fsm/catalog"
	"github.com/spexio/spex/fsm/machine"
	"github.com/spexio/spex/internal/testkit/tape"
	"github.com/spexio/spex/internal/wire/refusal"
)

// Machine is a shard or a catalog.
type Machine interface {
	Restore(io.Reader) error
	Apply(index uint64, data []byte) ([]machine.Result, error)
	StateHash() (uint64, [sha256.Size]byte, error)
}

// Start returns a machine in the state before the first entry of a tape.
func Start(t tape.Tape) (Machine, error) {
	var m Machine = fsm.NewShard()
	if t.Catalog {
		m = catalog.New()
	}
	return m, m.Restore(bytes.NewReader(t.Start))
}

// Apply applies an entry and returns its outcome. It is an error if the machine does not reach the recorded state.
func Apply(m Machine, e tape.Entry) (outcome string, err error) {
	results, err := m.Apply(e.Index, e.Data)
	if err != nil {
		return "", err
	}
	_, sum, err := m.StateHash()
	if err != nil {
		return "", err
	}
	if state := sum[:tape.StateBytes]; !bytes.Equal(state, e.State) {
		return "", fmt.Errorf("the state has the hash %x, but the release reached %x", state, e.State)
	}
	var outcomes []string
	for _, res := range results {
		outcomes = append(outcomes, outcomeOf(res))
	}
	return strings.Join(outcomes, "; "), nil
}

// outcomeOf returns what callers act on. It leaves out messages and details, which a release may improve without a feature level.
// Recordings have this text, so a change of it needs all of them to be made again.
func outcomeOf(res machine.Result) string {
	if res.Err != nil {
		return refusal.ReasonOf(res.Err).String()
	}
	if step, ok := res.Value.(*fsm.StepResult); ok {
		return fmt.Sprintf("%s %s conformance=%s rejected=%t duplicate=%t", step.Effect, step.Verdict, step.Conformance, step.Rejected, step.Duplicate)
	}
	return "done"
}
