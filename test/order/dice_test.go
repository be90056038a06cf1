package order

import (
	"math/rand/v2"
	"time"
)

// dice make all choices of one seed.
type dice struct{ *rand.Rand }

func newDice(seed uint64) dice { return dice{rand.New(rand.NewPCG(seed, 0))} }

func (d dice) oneIn(n int) bool { return d.IntN(n) == 0 }

// between returns a number from low to high, both included.
func (d dice) between(low, high int) int { return low + d.IntN(high-low+1) }

// upTo returns whole milliseconds, at least one.
func (d dice) upTo(most time.Duration) time.Duration {
	return time.Duration(d.between(1, int(most.Milliseconds()))) * time.Millisecond
}

func pick[T any](d dice, list ...T) T { return list[d.IntN(len(list))] }
