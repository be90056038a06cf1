package falsealarm

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/api"
	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	"github.com/spexio/spex/internal/verdict/specfile"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

// FindDeviation returns the deviation with an id, or with a title as the list shows it. specName may be empty.
func FindDeviation(ctx context.Context, a *cli.App, c *client.Client, specName, text string) (*spexv1.DeviationInfo, error) {
	text = strings.TrimSpace(text)
	req := &spexv1.ListDeviationsRequest{Spec: specName, Limit: api.MaxDeviations}
	if triage.IsID(text) {
		req.Ids = []string{text}
		req.Occurrences = maxHistories
	}
	resp, err := view.ListDeviations(ctx, a, c, req)
	if err != nil {
		return nil, err
	}
	if failures := resp.GetFailures(); len(failures) > 0 {
		return nil, &client.PartialError{Failures: failures}
	}
	found := slices.DeleteFunc(resp.GetList(), func(d *spexv1.DeviationInfo) bool {
		return text != d.GetId() && !hasTitle(d, text) && !hasTitle(d, strings.TrimPrefix(text, d.GetConformance()+": "))
	})
	switch {
	case len(found) > 1:
		ids := cli.MapSlice(found, func(d *spexv1.DeviationInfo) string { return d.GetId() + " for " + d.GetSpec() })
		return nil, cli.AnswerNo("several deviations have the text %q: give %s", text, wording.List(ids, "or"))
	case len(found) == 1 && req.Ids == nil: // the whole list has no occurrences
		return FindDeviation(ctx, a, c, specName, found[0].GetId())
	case len(found) == 1:
		return found[0], nil
	case slices.ContainsFunc(triage.AllBlindSpots(resp), func(b *spexv1.BlindSpot) bool { return b.GetId() == text }):
		return nil, cli.AnswerNo("%s is no deviation, but something that was not checked: 'spex deviations %[1]s' says what ends it", text)
	case specName != "":
		return nil, cli.AnswerNo("the specification %q has no deviation %q: 'spex deviations' lists the ids", specName, text)
	}
	return nil, cli.AnswerNo("the namespace %q has no deviation %q: 'spex deviations' lists the ids", a.Namespace(), text)
}

// hasTitle reports whether a text is the title of a deviation, as JSON has it or as people read it.
func hasTitle(d *spexv1.DeviationInfo, text string) bool {
	title := d.GetTitle()
	return text == title || text == steptext.Prose(title) || steptext.Notation(text) == title
}

// maxSearched bounds the files and directories that FindFile looks at.
const maxSearched = 200_000

// FindFile returns the YAML file of a specification below the working directory. Of several, it takes the one that means the same.
func FindFile(applied *spec.Specification) (string, error) {
	var named, same []string
	searched := 0
	err := filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error {
		searched++
		switch {
		case searched > maxSearched:
			return cli.AnswerNo("this directory has too many files to search: add the file of %q to the command", applied.Name)
		case err != nil, path == ".":
			return nil
		case entry.IsDir() && isForeign(entry.Name()):
			return fs.SkipDir
		case !entry.Type().IsRegular(), !slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)):
			return nil
		}
		s := readIfNamed(path, applied.Name)
		if s == nil {
			return nil
		}
		named = append(named, path)
		if proto.Equal(s.Proto(), applied.Proto()) {
			same = append(same, path)
		}
		return nil
	})
	switch {
	case err != nil:
		return "", err
	case len(same) == 1:
		return same[0], nil
	case len(named) == 1:
		return named[0], nil
	case len(named) > 1:
		return "", cli.AnswerNo("the specification %q is in %s: add one of these files to the command", applied.Name, wording.List(named, "and"))
	}
	get := fmt.Sprintf("spex spec get %s > %s", view.ShellWord(applied.Name), view.ShellWord(applied.Name+".yaml"))
	return "", cli.AnswerNo("no valid YAML file below this directory has the specification %q: add its file to the command, or write one with '%s'", applied.Name, get)
}

// isForeign reports whether a directory belongs to tools or libraries.
func isForeign(name string) bool {
	return strings.HasPrefix(name, ".") || name == "node_modules" || name == "vendor"
}

// readIfNamed returns the specification in a file, or nil unless the file has a valid one with a name.
func readIfNamed(path, name string) *spec.Specification {
	data, err := specfile.Read(path)
	if err != nil {
		return nil
	}
	s, err := compile.Parse(path, data)
	if err != nil || s.Name != name {
		return nil
	}
	return s
}
