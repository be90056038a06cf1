package attach

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/draft/attach"
	"github.com/spexio/spex/internal/draft/guess"
	"github.com/spexio/spex/internal/text/wording"
)

// changeJSON is a change of a file of an earlier run.
type changeJSON struct {
	// File is its path.
	File string `json:"file"`
	// Kind is "added", "removed", or "declined" for a finding of this watch that the file did not get.
	Kind string `json:"kind"`
	// Text is the change in words.
	Text string `json:"text"`
}

// output decides whether a run amends the files of an earlier one, or replaces them. Only --replace replaces an edited file.
type output struct {
	dir     *attach.Dir
	replace bool
	// options includes those of earlier runs.
	options guess.Options
	// hadFiles is set if there was a mapping. earlier is nil unless it is to be amended, and obstacle may say why.
	hadFiles bool
	earlier  *attach.Earlier
	obstacle error
	// amendment is nil unless the files are amended.
	amendment *attach.Amendment
}

func newOutput(o options, given guess.Options) *output {
	out := &output{dir: &attach.Dir{Path: o.out}, replace: o.replace, options: given}
	_, err := os.Stat(out.dir.Mapping())
	out.hadFiles = err == nil
	if o.amend {
		out.earlier, out.obstacle = out.dir.Earlier()
	}
	if out.earlier != nil {
		out.options = out.earlier.Options(out.options)
	}
	return out
}

// check fails before the watch, and not after it.
func (out *output) check(plan *guess.Plan) error {
	if err := out.dir.Check(); err != nil {
		return fmt.Errorf("--out: %w", err)
	}
	if out.earlier != nil {
		out.obstacle = out.earlier.Prepare(plan, out.options)
	}
	if out.earlier != nil && out.obstacle == nil {
		return nil
	}
	out.earlier = nil
	return out.mayReplace(plan)
}

func (out *output) mayReplace(plan *guess.Plan) error {
	paths := []string{out.dir.Mapping()}
	for _, n := range plan.Nodes {
		paths = append(paths, out.dir.Spec(n.Name))
	}
	edited := slices.DeleteFunc(paths, func(path string) bool { return !attach.Edited(path) })
	if len(edited) == 0 || out.replace {
		return nil
	}
	err := fmt.Errorf("this would replace what somebody has written in %s: give another --out, or add --replace, which keeps a copy", wording.List(edited, "and"))
	if out.obstacle != nil {
		return fmt.Errorf("%w. Leave out --amend then, since the files cannot be amended: %w", err, out.obstacle)
	}
	if out.hadFiles {
		return fmt.Errorf("%w. To keep the files and add what is new, use --amend", err)
	}
	return err
}

// write writes the files, and returns the mapping.
func (out *output) write(ctx context.Context, w attach.Watch, r *attach.Result) ([]byte, error) {
	if out.earlier != nil { // somebody may have accepted an instance during the watch
		out.earlier, out.obstacle = out.dir.Earlier()
	}
	if out.earlier != nil {
		out.amendment, out.obstacle = out.earlier.Amend(ctx, w, r, out.options)
	}
	if out.amendment != nil {
		return out.amendment.Mapping(), out.amendment.Write()
	}
	if out.obstacle != nil {
		if err := out.mayReplace(w.Plan); err != nil {
			return nil, err
		}
	}
	return r.Mapping(), out.dir.Replace(r, out.options)
}

func (out *output) changes() []changeJSON {
	if out.obstacle != nil {
		return []changeJSON{{out.dir.Path, attach.Removed, fmt.Sprintf("the earlier files, which nobody had edited, since %v", out.obstacle)}}
	}
	all := cmp.Or(out.amendment, &attach.Amendment{}).Changes
	return cli.MapSlice(all, func(c attach.Change) changeJSON { return changeJSON(c) })
}

// drawChanges writes nothing after a first run.
func (s attachJSON) drawChanges(w io.Writer, p cli.Painter) {
	switch {
	case len(s.Changes) > 0:
		cli.Printf(w, "\n%s\n", p.Paint(cli.Header, "Changes of the earlier files"))
	case s.Amended:
		cli.Printf(w, "\nThe earlier files need no change.\n")
	}
	signs := map[string]string{attach.Added: "+", attach.Removed: "-", attach.Declined: "not added:"}
	for i, c := range s.Changes {
		if i == 0 || c.File != s.Changes[i-1].File {
			cli.Printf(w, "  %s\n", c.File)
		}
		cli.Printf(w, "    %s %s\n", signs[c.Kind], c.Text)
	}
}
