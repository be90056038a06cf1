package httpapi

import (
	"fmt"
	"io"

	"github.com/spexio/spex/spec"
)

// maxModelObjects is above the objects in the JSON of any model. A model that is only somewhat too large is
// decoded, and gets the same error as over gRPC.
const maxModelObjects = 5 * spec.MaxModelTransitions

// modelJSON reads the JSON of a model, and fails when it has too many objects: decoded, each takes about a
// hundred bytes, however short its text is.
type modelJSON struct {
	io.Reader
	objects           int
	inString, escaped bool
}

func (m *modelJSON) Read(p []byte) (int, error) {
	n, err := m.Reader.Read(p)
	for _, c := range p[:n] {
		switch {
		case m.escaped:
			m.escaped = false
		case c == '\\':
			m.escaped = true
		case c == '"':
			m.inString = !m.inString
		case c == '{' && !m.inString:
			m.objects++
		}
	}
	if m.objects > maxModelObjects {
		return 0, fmt.Errorf("the model has too many transitions, the limit is %d: split its specification", spec.MaxModelTransitions)
	}
	return n, err
}
