package fsm

import "github.com/spexio/spex/internal/verdict/sieve"

// sift reports whether a sieve rules out a hit, and then notes the hit there. The sieve may be nil.
func (h searchHit) sift(by *sieve.Sieve) (ruledOut bool) {
	if by == nil {
		return false
	}
	fails, lacksKey := h.testMeta(by.Tests)
	ruledOut = fails || lacksKey && by.NeedsKeys
	if ruledOut {
		by.RuledOut = append(by.RuledOut, sieve.Place{At: h.at, ID: h.id, LacksKey: lacksKey})
	}
	return ruledOut
}

// testMeta reports whether the metadata of a record with an instance fails a test, or else lacks the key of one. A malformed record does
// neither, so that unpack reports it.
func (c *cacheEntry) testMeta(tests []sieve.Test) (fails, lacksKey bool) {
	defer catchMalformed(new(error), "")
	for _, t := range tests {
		value, present := c.metaValue(t.Key)
		if !t.Passes(value, present) {
			return true, false
		}
		lacksKey = lacksKey || !present
	}
	return false, lacksKey
}

func (c *cacheEntry) metaValue(key string) (value string, present bool) {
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
