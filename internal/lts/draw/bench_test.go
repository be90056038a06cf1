package draw

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

// randomChart returns a chart in which each state can be reached.
func randomChart(states, moves int, seed uint64) Chart {
	r := rand.New(rand.NewPCG(seed, 0))
	c := Chart{}
	for i := range states {
		c.States = append(c.States, State{Name: fmt.Sprint("state ", i)})
		if i > 0 {
			c.Moves = append(c.Moves, Move{From: r.IntN(i), To: i, Actions: []string{"advance"}, Weight: float64(r.IntN(100))})
		}
	}
	for len(c.Moves) < moves {
		c.Moves = append(c.Moves, Move{From: r.IntN(states), To: r.IntN(states), Actions: []string{"jump"}, Weight: float64(r.IntN(10))})
	}
	return c
}

func BenchmarkDraw(b *testing.B) {
	for _, size := range []struct{ states, moves int }{{10, 15}, {100, 200}, {500, 900}, {500, 2000}, {5000, 20000}} {
		b.Run(fmt.Sprintf("states=%d/moves=%d", size.states, size.moves), func(b *testing.B) {
			c := randomChart(size.states, size.moves, 1)
			for b.Loop() {
				if _, err := Draw(b.Context(), c); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
