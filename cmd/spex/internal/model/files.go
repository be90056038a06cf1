package model

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/model"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/sys/safefile"
	"github.com/spexio/spex/internal/verdict/happened"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// modelTimeout is the time limit of calls that wait for every shard, unless --timeout is given.
const modelTimeout = time.Minute

// raiseTimeout raises the time limit of a command that waits for every shard, unless --timeout is
// given.
func raiseTimeout(a *cli.App, cmd *cobra.Command) {
	if !cmd.Flags().Changed("timeout") {
		a.Options.Timeout = max(a.Options.Timeout, modelTimeout)
	}
}

func newModelExportCommand(a *cli.App) *cobra.Command {
	var keepLearning bool
	var only []string
	cmd := &cobra.Command{
		Use:   "export DIR",
		Short: "Write the models as .spex files, one per specification",
		Long: `Write the models of the namespace as DIR/NAME.spex, replacing older files. DIR is
created if it does not exist.

A model that is still learning is written as closed, so that the file can go into
production unchanged; --keep-learning writes its real mode.

Unless the model is learned, a second file, DIR/.NAME.happened, has the transitions that
instances of the newest version took, also forbidden ones. 'spex check' reads it: keep
both files together.

A model that cannot be written, for example because a state's name contains " --[",
is an error; the command still writes the others.`,
		Args: cli.ExactArgs("DIR"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return exportModels(cmd.Context(), a, c, args[0], only, keepLearning)
			})
		},
	}
	cmd.Flags().BoolVar(&keepLearning, "keep-learning", false, "write 'Learning mode: true' for models that learn")
	cmd.Flags().StringArrayVar(&only, "spec", nil, "only the model of the specification with this `name`, repeatable")
	return cmd
}

func exportModels(ctx context.Context, a *cli.App, c *client.Client, dir string, only []string, keepLearning bool) error {
	names := only
	if len(names) == 0 {
		resp, err := c.ListModels(ctx)
		if err != nil {
			return err
		}
		for _, m := range resp.GetModels() {
			if m.GetMode() != typesv1.ModelMode_MODEL_MODE_ABSENT {
				names = append(names, m.GetSpec())
			}
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	out := []modelExportJSON{}
	var failures []error
	for _, name := range names {
		exported, err := exportModel(ctx, a, c, dir, name, keepLearning)
		if err != nil {
			failures = append(failures, fmt.Errorf("export the model of %s: %w", name, err))
			if failure := new(client.Error); errors.As(err, &failure) && !errors.Is(err, client.ErrSpecificationNotFound) {
				break // the cluster would not return the other models either
			}
			continue
		}
		out = append(out, exported)
	}
	err := a.Emit(out, func(w io.Writer, _ cli.Painter) {
		for _, m := range out {
			cli.Printf(w, "%s: %s\n", m.File, cli.Plural(m.Transitions, "transition"))
		}
		if len(out) == 0 && len(failures) == 0 {
			cli.Println(w, "No models.")
		}
	})
	return errors.Join(append(failures, err)...)
}

func exportModel(ctx context.Context, a *cli.App, c *client.Client, dir, name string, keepLearning bool) (modelExportJSON, error) {
	info, transitions, err := c.GetModel(ctx, name, 0)
	if err != nil {
		return modelExportJSON{}, err
	}
	if info.GetMode() == typesv1.ModelMode_MODEL_MODE_ABSENT {
		return modelExportJSON{}, errors.New("there is no model yet: import one, or let it learn")
	}
	learning := info.GetMode() == typesv1.ModelMode_MODEL_MODE_LEARNING
	file := model.File{
		Spec:     name,
		Learning: learning && keepLearning,
		Transitions: cli.MapSlice(transitions, func(t *typesv1.Transition) model.Transition {
			return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
		}),
	}
	if learning && !keepLearning {
		bad, err := firstForbidden(ctx, c, info, file.Transitions)
		if err != nil {
			return modelExportJSON{}, err
		}
		if file.Learning = bad != ""; file.Learning {
			a.Warnf("the model of %s has learned steps that the specification forbids, first %s; its file stays in learning mode, so that it is not mistaken for a finished model", name, bad)
		}
	}
	path := filepath.Join(dir, name+".spex")
	if err := safefile.Write(path, 0o644, func(w io.Writer) error { return model.Encode(w, &file) }); err != nil {
		return modelExportJSON{}, err
	}
	// 'spex check' fails for each deviating step in the file, so the file waits like a gate. If that fails, so does Write.
	view.Gates{Deviation: true}.ReadStanding(ctx, a, c, name)
	if err := happened.Write(ctx, c, path, info); err != nil {
		return modelExportJSON{}, err
	}
	if learning && !file.Learning {
		a.Warnf("the model of %s is still learning in the cluster; its file is written as closed (see --keep-learning)", name)
	}
	return modelExportJSON{
		Spec:        name,
		File:        path,
		Transitions: len(transitions),
		Learning:    file.Learning,
		Mode:        view.ModeName(info.GetMode()),
	}, nil
}

// firstForbidden returns the first transition of a model that the specification forbids, or "".
func firstForbidden(ctx context.Context, c *client.Client, info *spexv1.ModelInfo, list []model.Transition) (string, error) {
	m, _, err := c.GetSpecification(ctx, info.GetSpec(), info.GetSpecVersion())
	if err != nil {
		return "", err
	}
	s, err := spec.FromProto(m)
	if err != nil {
		return "", err
	}
	if found, _ := model.ForbiddenSteps(s, list, 1); len(found) > 0 {
		return found[0].Transition.String(), nil
	}
	return "", nil
}

func newModelImportCommand(a *cli.App) *cobra.Command {
	var into string
	var merge, replace bool
	var f forbiddenFlags
	cmd := &cobra.Command{
		Use:   "import FILE...",
		Short: "Add the transitions of .spex files to the models in the cluster",
		Long: `Add the transitions of .spex files to the models of the newest versions of their
specifications, which must be applied before. A file with 'Learning mode: false'
seals the model afterwards. All files are read before the first one is imported.

Transitions that a model has and the file lacks stay (--merge, the default) or are
removed (--replace): then steps that only the older model knew deviate. A model that is
learning also gets the steps that the shards have learned and not handed over to the
catalog yet.

The command refuses and lists transitions that the specification forbids. --force
accepts them, with an owner and a reason that 'spex model history' keeps.

You may edit the files. After the first two lines, transitions stand in any order, one a line.
Blank lines, blanks around names, CRLF, a byte order mark and UTF-16 change nothing. Any other
malformed line is refused with its number. If names begin or end with a blank, the third line
counts these blanks ('Blanks that belong to names: 2'), so that a file is refused if an editor
has removed them.

Files of the Elixir library name a module, for example Elixir.Order: name the
specification of such a file with --spec.`,
		Args: cli.SomeArgs("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if merge && replace {
				return cli.Usagef("--merge and --replace exclude each other: give only one")
			}
			if into != "" && len(args) > 1 {
				return cli.Usagef("--spec is for one FILE, not %d", len(args))
			}
			forbidden, err := f.ask()
			if err != nil {
				return err
			}
			files, err := decodeModels(a, args)
			if err != nil {
				return err
			}
			if into != "" {
				files[0].Spec = into
			}
			raiseTimeout(a, cmd)
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				return importModels(cmd.Context(), a, c, args, files, replace, forbidden)
			})
		},
	}
	cmd.Flags().BoolVar(&merge, "merge", false, "keep transitions that the file lacks (the default)")
	cmd.Flags().BoolVar(&replace, "replace", false, "remove transitions that the file lacks")
	f.register(cmd)
	cmd.Flags().StringVar(&into, "spec", "", "import into the model of this specification, whatever specification the first line of the file names")
	return cmd
}

// decodeModels reads all files. The error joins the problems of all of them.
func decodeModels(a *cli.App, paths []string) ([]*model.File, error) {
	var errs []error
	var files []*model.File
	for _, path := range paths {
		f, err := decodeModel(a, path)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		files = append(files, f)
	}
	return files, errors.Join(errs...)
}

func decodeModel(a *cli.App, path string) (*model.File, error) {
	name, data, err := a.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return model.Decode(name, bytes.NewReader(data))
}

func importModels(ctx context.Context, a *cli.App, c *client.Client, paths []string, files []*model.File, replace bool, forbidden *spexv1.Forbidden) error {
	out := []modelImportJSON{}
	var failure error
	for i, f := range files {
		imported, err := importModel(ctx, c, f, replace, forbidden)
		if errors.Is(err, client.ErrModelNotEquivalent) {
			failure = cli.AnswerNo("%s: %s", paths[i], refusalText(err))
			break
		}
		if err != nil {
			failure = fmt.Errorf("%s: %w", paths[i], err)
			break
		}
		imported.File = paths[i]
		warnOfModel(a, imported.Spec, imported.Warnings)
		out = append(out, imported)
	}
	err := a.Emit(out, func(w io.Writer, _ cli.Painter) {
		for _, m := range out {
			out := ""
			if m.Removed > 0 {
				out = fmt.Sprintf(", %d removed", m.Removed)
			}
			cli.Printf(w, "%s: %d new of %s%s, model %s\n", m.Spec, m.Added, cli.Plural(m.Model.Transitions, "transition"), out, m.Model.Mode)
			drawForbidden(w, m.Spec, m.Forbidden)
			if m.Grade != nil {
				cli.Printf(w, "%s: NOT equivalent to its specification: %s\n", m.Spec, showModelGrade(m.Grade))
			}
		}
	})
	return errors.Join(failure, err)
}

func importModel(ctx context.Context, c *client.Client, f *model.File, replace bool, forbidden *spexv1.Forbidden) (modelImportJSON, error) {
	transitions := cli.MapSlice(f.Transitions, func(t model.Transition) *typesv1.Transition {
		return &typesv1.Transition{From: t.From, Action: t.Action, To: t.To}
	})
	req := &spexv1.ImportModelRequest{Spec: f.Spec, Learning: f.Learning, Transitions: transitions, Forbidden: forbidden}
	if replace {
		req.Mode = spexv1.ImportMode_IMPORT_MODE_REPLACE
	}
	resp, err := c.Import(ctx, req)
	if err != nil {
		return modelImportJSON{}, err
	}
	out := modelImportJSON{
		Spec: f.Spec, Added: resp.GetAdded(), Removed: resp.GetRemoved(), Model: view.ModelToJSON(resp.GetModel()),
		Forbidden: view.TransitionsToJSON(resp.GetForbidden()), Warnings: []string{},
	}
	if !f.Learning && resp.GetModel().GetMode() == typesv1.ModelMode_MODEL_MODE_LEARNING {
		// The file has 'Learning mode: false', so the model must be sealed: from then on it judges new steps
		// instead of learning them.
		sealed, err := c.Seal(ctx, &spexv1.SealModelRequest{Spec: f.Spec, Forbidden: forbidden})
		if err != nil {
			return out, fmt.Errorf("the transitions are imported, but sealing failed: %w", err)
		}
		out.Sealed, out.Model, out.Forbidden = true, view.ModelToJSON(sealed.GetModel()), view.TransitionsToJSON(sealed.GetForbidden())
		out.Warnings = append(out.Warnings, sealed.GetWarnings()...)
	}
	if eq := out.Model.Equivalent; eq != nil && !*eq {
		if out.Grade, err = explainGrade(ctx, c, f.Spec, out.Model.SpecVersion); err != nil {
			return out, fmt.Errorf("the transitions are imported, but the model is not equivalent to its specification, and the difference could not be determined: %w", err)
		}
	}
	return out, nil
}

// explainGrade returns how a model that is not equivalent differs from its specification.
func explainGrade(ctx context.Context, c *client.Client, name string, version uint64) (*modelGradeJSON, error) {
	m, _, err := c.GetSpecification(ctx, name, version)
	if err != nil {
		return nil, err
	}
	s, err := spec.FromProto(m)
	if err != nil {
		return nil, err
	}
	_, transitions, err := c.GetModel(ctx, name, version)
	if err != nil {
		return nil, err
	}
	checker := model.NewChecker(s, cli.MapSlice(transitions, func(t *typesv1.Transition) model.Transition {
		return model.Transition{From: t.GetFrom(), Action: t.GetAction(), To: t.GetTo()}
	}))
	g := checker.Grade()
	return &modelGradeJSON{Grade: cli.Optional(string(g.Grade)), Trace: append([]string{}, g.Trace...)}, nil
}
