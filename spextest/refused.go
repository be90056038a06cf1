package spextest

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"

	"github.com/spexio/spex/client"
)

// maxRefusals bounds the refused calls that a report lists.
const maxRefusals = 20

// refusals collects the asynchronous calls that stored no step. No test sees their errors, and nothing has checked them.
type refusals struct {
	mu    sync.Mutex // guards the fields below
	first []string
	count int
}

// add is the manager's Async.OnError.
func (r *refusals) add(e *client.Event) {
	if _, stored := errors.AsType[*client.DeviationError](e.Err); stored {
		return
	}
	step := "the beginning"
	if e.Operation != "Init" {
		step = "the step " + strings.TrimSpace(e.Action)
		if e.State != "" {
			step = strings.TrimSpace(step) + " to " + e.State
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.count++; r.count <= maxRefusals {
		r.first = append(r.first, fmt.Sprintf("%s of %s\n  %v", step, ids.describe(e.ID), e.Err))
	}
}

// report lists the refused calls, and returns whether there are any.
func (r *refusals) report(w io.Writer) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, text := range r.first {
		fmt.Fprintf(w, "spextest: REFUSED, and so not checked: %s\n", text)
	}
	if more := r.count - len(r.first); more > 0 {
		fmt.Fprintf(w, "spextest: %d more asynchronous steps were refused\n", more)
	}
	return r.count > 0
}
