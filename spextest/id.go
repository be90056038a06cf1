package spextest

import (
	"fmt"
	"sync"
	"testing"
)

// identifiers has the identifiers that ID has returned in the current run.
type identifiers struct {
	mu sync.Mutex // guards the fields below
	// asked counts the identifiers that ID has formed for each test and name. The key is the first
	// of these identifiers, which has no number.
	asked map[string]int
	// given has every identifier that ID returned. Its value is true if ID had been called before
	// for the same test and name.
	given map[string]bool
	// tests has the name of the test for each identifier that ID returned.
	tests map[string]string
}

var ids identifiers

// ID returns an identifier that is unique in the run. All tests share one manager, including
// tests that run in parallel, run again (-count, -cpu), or use the same name twice. A test must
// therefore keep the identifier for as long as it uses the instance.
//
// The first identifier is the name of the test, a slash and name; the next ones end in #2, #3
// and so on. An identifier that a test or the code under test creates without ID must also be
// new in each run of the test.
func ID(t testing.TB, name string) string {
	id := ids.next(t.Name() + "/" + name)
	ids.mu.Lock()
	defer ids.mu.Unlock()
	if ids.tests == nil {
		ids.tests = make(map[string]string)
	}
	ids.tests[id] = t.Name()
	return id
}

// describe names an instance and its test, for a report.
func (i *identifiers) describe(id string) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	if test, ok := i.tests[id]; ok {
		return fmt.Sprintf("the instance %q in %s", id, test)
	}
	return fmt.Sprintf("the instance %q (name it with spextest.ID to see its test)", id)
}

func (i *identifiers) next(first string) string {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.given == nil {
		i.asked, i.given = make(map[string]int), make(map[string]bool)
	}
	for {
		i.asked[first]++
		id, n := first, i.asked[first]
		if n > 1 {
			id = fmt.Sprintf("%s#%d", first, n)
		}
		// A name may itself end in # and a number.
		if _, taken := i.given[id]; !taken {
			i.given[id] = n > 1
			return id
		}
	}
}

// repeated reports whether ID had been called for the same test and name before it returned id.
func (i *identifiers) repeated(id string) bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.given[id]
}

// reset removes all identifiers, for a new manager.
func (i *identifiers) reset() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.asked, i.given, i.tests = nil, nil, nil
}
