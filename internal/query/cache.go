package query

import "sync"

// Cache keeps compiled expressions: a client reads a list in pages, and sends the expression
// again for each page. The zero value is ready for use. A Cache is safe for concurrent use.
type Cache struct {
	mu sync.Mutex // guards the fields below
	// recent and older are two generations of expressions. Compile adds expressions to recent. Once
	// recent is full, it replaces older, and a new recent begins.
	recent, older map[string]*Expression
}

// cached is the maximum number of expressions in a generation.
const cached = 64

// Compile is like the function Compile, and keeps the result.
func (c *Cache) Compile(source string) (*Expression, error) {
	c.mu.Lock()
	e, old := c.recent[source], c.older[source]
	c.mu.Unlock()
	if e != nil {
		return e, nil
	}
	if e = old; e == nil {
		var err error
		if e, err = Compile(source); err != nil {
			return nil, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.recent == nil || len(c.recent) >= cached {
		c.older, c.recent = c.recent, make(map[string]*Expression, cached)
	}
	c.recent[source] = e
	return e, nil
}
