package httpapi

import (
	"net/http"

	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/wire/protocol"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// elementCounter counts the elements of JSON that arrives in pieces, so that a request with too many is never decoded.
// It counts commas, and leaves mistakes to the decoder.
type elementCounter struct {
	// method is the gRPC method that the JSON is for.
	method string
	// commas counts all commas outside of strings, and betweenSteps those in a list directly below the top.
	commas, betweenSteps      int
	depth                     int
	inList, inString, escaped bool
}

func (c *elementCounter) count(text []byte) {
	const stepDepth = 2
	for _, b := range text {
		switch {
		case c.escaped:
			c.escaped = false
		case c.inString:
			c.escaped = b == '\\'
			c.inString = b != '"'
		case b == '"':
			c.inString = true
		case b == '{', b == '[':
			c.depth++
			if c.depth == stepDepth {
				c.inList = b == '['
			}
		case b == '}', b == ']':
			c.depth--
		case b == ',':
			c.commas++
			if c.depth == stepDepth && c.inList {
				c.betweenSteps++
			}
		}
	}
}

// check returns an error if the JSON so far has too many elements.
func (c *elementCounter) check() error {
	refuse := func(format string, args ...any) error {
		return statusError(http.StatusBadRequest, typesv1.Reason_REASON_LIMIT_EXCEEDED, format, args...)
	}
	limit := protocol.MaxRequestElements
	if c.method == spexv1.InstanceService_TransitionBatch_FullMethodName {
		limit = protocol.MaxBatchElements
	}
	switch {
	case c.method == spexv1.InstanceService_TransitionBatch_FullMethodName && c.betweenSteps >= spec.MaxBatch:
		return refuse("transitions has more than %d steps, which is the limit; send several batches", spec.MaxBatch)
	case c.commas < limit:
		return nil
	case c.method == spexv1.ModelService_ImportModel_FullMethodName:
		return refuse("the model has too many transitions, the limit is %d: split its specification", spec.MaxModelTransitions)
	}
	return refuse("the request has more than %d elements in its lists and objects, which is the limit; send smaller requests", limit)
}
