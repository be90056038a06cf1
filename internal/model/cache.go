package model

import (
	"sync"

	"github.com/spexio/spex/internal/spec"
)

// Cache stores checkers and judgements, each kind up to a bound, and evicts the least recently used
// first. The caller chooses the keys: M names a version of a specification together with a version
// of its model, and P names a set of pending deviations of that model. A key must always stand for
// the same content. A Cache is safe for concurrent use.
type Cache[M, P comparable] struct {
	mu         sync.Mutex // guards the fields below
	checkers   *lru[M, *Checker]
	joints     *lru[jointKey[M, P], surroundings]
	judgements *lru[judgementKey[M, P], Judgement]
	stats      CacheStats
}

type jointKey[M, P comparable] struct {
	model   M
	pending P
}

// surroundings has what a judgement takes into account besides the model.
type surroundings struct {
	// joint is the checker of the model with the pending deviations, nil if there are none.
	joint    *Checker
	accepted []Transition
}

type judgementKey[M, P comparable] struct {
	jointKey[M, P]
	transition Transition
}

// CacheLimits bound a Cache; a value that is not positive stands for the default.
type CacheLimits struct {
	// Checkers bounds the stored checkers of models, 64 by default. A checker takes several times
	// as much memory as its model's text.
	Checkers int
	// Pending bounds the stored checkers of models with their pending deviations, 64 by default.
	Pending int
	// Judgements bounds the stored judgements, 10,000 by default.
	Judgements int
}

// CacheStats has the counts of a Cache since its creation.
type CacheStats struct {
	// Hits and Misses count the judgements that callers asked for.
	Hits, Misses uint64
	// Judgements, Checkers and Pending are the numbers of stored entries.
	Judgements, Checkers, Pending int
}

// Versions is what a step is judged against: a specification, its model and the pending deviations.
type Versions struct {
	Spec  *spec.Specification
	Model []Transition
	// Pending are the deviations that the judgement takes into account besides the model.
	Pending []Transition
	// Accepted are the transitions of the model that somebody has accepted. They excuse no other step.
	Accepted []Transition
}

// NewCache returns an empty cache.
func NewCache[M, P comparable](l CacheLimits) *Cache[M, P] {
	or := func(v, fallback int) int {
		if v > 0 {
			return v
		}
		return fallback
	}
	return &Cache[M, P]{
		checkers:   newLRU[M, *Checker](or(l.Checkers, 64)),
		joints:     newLRU[jointKey[M, P], surroundings](or(l.Pending, 64)),
		judgements: newLRU[judgementKey[M, P], Judgement](or(l.Judgements, 10_000)),
	}
}

// Judgement looks up a judgement without computing it.
func (c *Cache[M, P]) Judgement(model M, pending P, t Transition) (Judgement, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	j, ok := c.judgements.get(judgementKey[M, P]{jointKey[M, P]{model, pending}, t})
	if ok {
		c.stats.Hits++
	} else {
		c.stats.Misses++
	}
	return j, ok
}

// Judge returns a judgement, from the cache if possible. If something is missing that the judgement
// needs, Judge calls load, which may be slow, and passes on its error. Nothing is locked while load
// runs or a judgement is computed, so two callers may compute the same judgement; both get the same
// result. The verdict is that of Checker.Judge. The reason differs where an accepted transition, or a
// source that the model does not reach, would hide a forbidden step.
func (c *Cache[M, P]) Judge(model M, pending P, t Transition, load func() (Versions, error)) (Judgement, error) {
	if j, ok := c.Judgement(model, pending, t); ok {
		return j, nil
	}
	key := jointKey[M, P]{model, pending}
	c.mu.Lock()
	checker, haveChecker := c.checkers.get(model)
	around, haveJoint := c.joints.get(key)
	c.mu.Unlock()
	if !haveChecker || !haveJoint {
		v, err := load()
		if err != nil {
			return Judgement{}, err
		}
		if !haveChecker {
			checker = c.Keep(model, NewChecker(v.Spec, v.Model))
		}
		if around = (surroundings{accepted: v.Accepted}); len(v.Pending) > 0 {
			around.joint = checker.With(v.Pending)
		}
	}
	j := checker.JudgeWith(t, around.joint)
	checker.judgeApart(t, around.accepted, &j)
	checker.forbidUnknown(t, &j)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.joints.put(key, around)
	c.judgements.put(judgementKey[M, P]{key, t}, j)
	return j, nil
}

// Checker looks up the checker of a model.
func (c *Cache[M, P]) Checker(model M) (*Checker, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.checkers.get(model)
}

// Keep stores the checker of a model, unless there is one already, and returns the stored one. A
// caller that has the checker of an earlier version of the model should create the next one with
// Checker.With, which reuses results if it can.
func (c *Cache[M, P]) Keep(model M, checker *Checker) *Checker {
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept, ok := c.checkers.get(model); ok {
		return kept
	}
	c.checkers.put(model, checker)
	return checker
}

// Stats returns the counts of the cache.
func (c *Cache[M, P]) Stats() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Judgements, s.Checkers, s.Pending = len(c.judgements.entries), len(c.checkers.entries), len(c.joints.entries)
	return s
}

// lru is a map of bounded size that evicts the least recently used entry. It is not safe for
// concurrent use.
type lru[K comparable, V any] struct {
	limit   int
	entries map[K]*lruEntry[K, V]
	// ring is the list's head: its next is the entry used last, its prev the next one to evict.
	ring lruEntry[K, V]
}

type lruEntry[K comparable, V any] struct {
	prev, next *lruEntry[K, V]
	key        K
	value      V
}

func newLRU[K comparable, V any](limit int) *lru[K, V] {
	l := &lru[K, V]{limit: limit, entries: map[K]*lruEntry[K, V]{}}
	l.ring.prev, l.ring.next = &l.ring, &l.ring
	return l
}

func (e *lruEntry[K, V]) unlink() { e.prev.next, e.next.prev = e.next, e.prev }

func (l *lru[K, V]) pushFront(e *lruEntry[K, V]) {
	e.prev, e.next = &l.ring, l.ring.next
	e.prev.next, e.next.prev = e, e
}

func (l *lru[K, V]) get(k K) (v V, ok bool) {
	e, ok := l.entries[k]
	if !ok {
		return v, false
	}
	e.unlink()
	l.pushFront(e)
	return e.value, true
}

func (l *lru[K, V]) put(k K, v V) {
	if e, ok := l.entries[k]; ok {
		e.value = v
		e.unlink()
		l.pushFront(e)
		return
	}
	if len(l.entries) >= l.limit {
		last := l.ring.prev
		last.unlink()
		delete(l.entries, last.key)
	}
	e := &lruEntry[K, V]{key: k, value: v}
	l.entries[k] = e
	l.pushFront(e)
}
