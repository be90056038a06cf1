// Package picture draws models beside their specifications, for reports.
package picture

import (
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/spexio/spex/internal/lts/draw"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/text/steptext"
)

// Write writes a model as SVG. Its steps that the specification forbids are marked, and so are the transitions of the
// specification that the model never took.
func Write(ctx context.Context, w io.Writer, s *spec.Specification, steps []model.Transition) error {
	drawing, err := draw.Draw(ctx, chart(s, steps))
	if err != nil {
		return err
	}
	return drawing.WriteSVG(w, s.Name)
}

// WriteFile writes the picture to the file NAME.svg of a directory, which it creates, and returns the path.
func WriteFile(ctx context.Context, dir string, s *spec.Specification, steps []model.Transition) (string, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path := filepath.Join(dir, s.Name+".svg")
	return path, safefile.Write(path, 0o644, func(w io.Writer) error { return Write(ctx, w, s, steps) })
}

func chart(s *spec.Specification, steps []model.Transition) draw.Chart {
	forbidden := map[model.Transition]bool{}
	found, _ := model.ForbiddenSteps(s, steps, -1)
	for _, f := range found {
		forbidden[f.Transition] = true
	}
	c := draw.Chart{Initial: -1}
	states := map[string]int{}
	state := func(name string) int {
		at, known := states[name]
		if !known {
			at = len(c.States)
			states[name] = at
			c.States = append(c.States, draw.State{Name: name, Final: true})
		}
		return at
	}
	type line struct {
		from, to int
		mark     draw.Mark
	}
	lines, places := map[line]int{}, spec.NewMap(s.Proto())
	add := func(t model.Transition, mark draw.Mark) {
		l := line{state(t.From), state(t.To), mark}
		c.States[l.from].Final = c.States[l.from].Final && t.From == t.To && places.Stays(t.From, t.Action)
		at, known := lines[l]
		if !known {
			at = len(c.Moves)
			lines[l] = at
			c.Moves = append(c.Moves, draw.Move{From: l.from, To: l.to, Mark: mark})
		}
		c.Moves[at].Actions = append(c.Moves[at].Actions, steptext.Label(t.Action))
	}
	for _, t := range steps {
		if t == model.Init(t.To) {
			if at := state(t.To); c.Initial < 0 {
				c.Initial = at
			}
			continue
		}
		if mark := draw.Normal; forbidden[t] {
			add(t, draw.Violates)
		} else {
			add(t, mark)
		}
	}
	for _, t := range model.Seen(s, steps).Missing {
		if t != model.Init(t.To) {
			add(t, draw.Never)
		}
	}
	if c.Initial < 0 && s.InitialState != "" {
		c.Initial = state(s.InitialState)
	}
	return c
}
