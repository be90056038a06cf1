package fsm

import "github.com/spexio/spex/internal/verdict/sieve"

// failsAny reports whether the metadata of a record with an instance fails a test. A malformed record fails none, so that unpack
// reports it.
func (c *cached) failsAny(tests []sieve.Test) bool {
	defer catchMalformed(new(error), "")
	for _, t := range tests {
		if !t.Passes(c.metaValue(t.Key)) {
			return true
		}
	}
	return false
}

func (c *cached) metaValue(key string) (value string, present bool) {
	if c.open == nil {
		return peekMeta(c.packed, key)
	}
	for name, text := range c.open.live.meta.All() {
		if name == key {
			value, present = text, true
		}
	}
	return value, present
}
