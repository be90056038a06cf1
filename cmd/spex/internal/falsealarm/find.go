package falsealarm

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/draft/amend"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/node/api"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/text/steptext"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// FindDeviation returns the deviation with an id, or with a title as the list shows it. specName may be empty.
func FindDeviation(ctx context.Context, a *cli.App, c *client.Client, specName, text string) (*spexv1.DeviationInfo, error) {
	text = strings.TrimSpace(text)
	req := &spexv1.ListDeviationsRequest{Spec: specName, Limit: api.MaxDeviations}
	if triage.IsID(text) {
		req.Ids = []string{text}
		req.Occurrences = maxHistories
	}
	resp, err := ListDeviations(ctx, a, c, req)
	if err != nil {
		return nil, err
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
	case slices.ContainsFunc(triage.AllBlindSpots(resp), func(b *spexv1.BlindSpot) bool { return b.GetId() == text && view.IsPossible(b) }):
		return nil, cli.AnswerNo("%s is only a possible deviation: 'spex deviations %[1]s' says what would decide it", text)
	case slices.ContainsFunc(triage.AllBlindSpots(resp), func(b *spexv1.BlindSpot) bool { return b.GetId() == text }):
		return nil, cli.AnswerNo("%s is no deviation, but something that was not checked: 'spex deviations %[1]s' says what ends it", text)
	case specName != "":
		return nil, cli.AnswerNo("the specification %q has no deviation %q: 'spex deviations' lists the ids", specName, text)
	}
	return nil, cli.AnswerNo("the namespace %q has no deviation %q: 'spex deviations' lists the ids", a.Namespace(), text)
}

// ListDeviations fails unless all shards have responded.
func ListDeviations(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListDeviationsRequest) (*spexv1.ListDeviationsResponse, error) {
	resp, err := view.ListDeviations(ctx, a, c, req)
	if failures := resp.GetFailures(); err == nil && len(failures) > 0 {
		return nil, &client.PartialError{Failures: failures}
	}
	return resp, err
}

// hasTitle reports whether a text is the title of a deviation, as JSON has it or as people read it.
func hasTitle(d *spexv1.DeviationInfo, text string) bool {
	title := d.GetTitle()
	spellings := []string{title, steptext.Prose(title), triage.Caption(d)}
	return slices.Contains(spellings, text) || steptext.Notation(text) == title
}

// maxSearched bounds the files and directories that a Search looks at.
const maxSearched = 200_000

// Search has the files and directories in which the files of a specification are looked for. Without any, that is the working directory.
type Search []string

// each calls a function with each YAML file.
func (s Search) each(use func(path string)) error {
	if len(s) == 0 {
		s = Search{"."}
	}
	searched := 0
	for _, root := range s {
		if info, err := os.Stat(root); err != nil {
			return err
		} else if !info.IsDir() {
			use(root)
			continue
		}
		err := filepath.WalkDir(root, func(path string, entry fs.DirEntry, err error) error {
			searched++
			switch {
			case searched > maxSearched:
				return cli.AnswerNo("this directory has too many files to search: add the file of the specification to the command")
			case err != nil, path == root:
			case entry.IsDir() && isForeign(entry.Name()):
				return fs.SkipDir
			case entry.Type().IsRegular() && slices.Contains([]string{".yaml", ".yml"}, filepath.Ext(path)):
				use(path)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Mapping returns the mapping that takes the rows of a database for the instances of a specification. Without one, it returns nil.
func (s Search) Mapping(specName string) (path string, m *amend.Mapping, err error) {
	var paths []string
	err = s.each(func(candidate string) {
		data, err := specfile.Read(candidate)
		if err != nil {
			return
		}
		parsed, err := mapping.Parse(candidate, data)
		if err != nil || !parsed.Source.Abilities().ReadsAllRows {
			return
		}
		if found, err := amend.NewMapping(data); err == nil && ownStep(found, specName).Table != "" {
			path, m = candidate, found
			paths = append(paths, candidate)
		}
	})
	if err == nil && len(paths) > 1 {
		err = cli.AnswerNo("%s each map rows to %q: add the directory with the files in use to the command", wording.List(paths, "and"), specName)
	}
	return path, m, err
}

// Spec returns the YAML file of a specification. Of several, it takes the one that means the same.
func (s Search) Spec(applied *spec.Specification) (string, error) {
	var named, same []string
	err := s.each(func(path string) {
		found := readIfNamed(path, applied.Name)
		if found == nil {
			return
		}
		named = append(named, path)
		if stored := applied.Proto(); proto.Equal(found.Replacing(stored).Proto(), stored) {
			same = append(same, path)
		}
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
