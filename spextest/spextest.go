// Package spextest checks the steps that the tests of a package take against your specifications. It runs Spex in the process of the
// tests, without a server. Pass Manager to the code under test.
//
//	func TestMain(m *testing.M) {
//		os.Exit(spextest.Run(m, spextest.Specs("testdata/orders.yaml")))
//	}
//
// The run fails when the tests took a step that a specification forbids, even if on_error accepts the step. A step to another
// state than the one that the specification names is forbidden too. The output also lists the
// transitions that no test has taken.
//
// The run also fails for a broken rule, a lost step, or a deadline or timeout that passed while the tests ran, even if only some of
// them ran, unless on_error accepts it.
//
// It fails as well if something was not checked: there is a possible deviation, a rule lacked a value, a step was refused or is still
// held, or no specification had a step. A rule without a case, and a specification without a step beside one with steps, are only notes.
// If a finding may stay, such as that of a test which takes a forbidden step on purpose, pass its id to Known.
//
// # Learned models
//
// With the line `model: learned`, the steps of the tests form a model, which may have more states than the specification. The
// run then also fails when the tests have not shown everything that the specification allows, since the model is not equivalent to it.
//
// # Files
//
// With Dir, Run writes the steps of each specification to a .spex file, its model.
// A run that fails leaves the models of Dir as they are, and so does a run whose tests fail. Such a
// run writes the steps of its tests to a file beside each model, NAME.spex.seen, which exists until
// a run passes; the output names the file. A run that leaves tests out (-run, -skip, -short) writes
// no model either, since that model would lack the steps of the other tests. After a panic, which
// ends the process, nothing is written.
//
// `go test` caches the result of a run until one of its specifications or models changes. These
// files must be inside the module: `go test` does not notice a change of any other file, and then
// needs `-count=1`.
//
// When `go test` runs several packages, it shows the output of a package that passes only with
// -v. This hides reports that do not fail a run: see Shared and ReportOnly.
package spextest

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/client/local"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/spec/specfile"
	"github.com/spexio/spex/internal/verdict/rules/compile"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

var mergeFlag = flag.Bool("spex.merge", false, "add what the tests do to the models that are there, instead of beginning with empty ones")

// mergeVariable is the environment variable that has the effect of the flag -spex.merge in all
// packages of a `go test ./...`, including packages that do not know the flag.
const mergeVariable = "SPEX_MERGE"

// timeout bounds the work of Run before the tests, and again after them.
const timeout = 5 * time.Minute

// current is the run in progress.
var current struct {
	mu      sync.Mutex // guards the fields below
	m       client.Manager
	inputs  []string // the files that the run depends on besides its code
	touched bool     // whether touch has opened the inputs
}

// Manager returns the manager of the current Run, which the code under test uses instead of a
// manager of a cluster. It answers as a
// cluster does: a forbidden step returns a *client.DeviationError. With `model: learned` the model learns, and
// accepts every step that breaks no rule. All tests share the manager, and it refuses to seal a model. Manager panics
// outside of a Run.
func Manager() client.Manager {
	current.mu.Lock()
	defer current.mu.Unlock()
	if current.m == nil {
		panic("spextest: there is no manager: call spextest.Run in TestMain")
	}
	if !current.touched {
		current.touched = true
		touch(current.inputs)
	}
	return current.m
}

// touch opens the files and reads the variable that the run depends on. go test records every
// file and variable that is used while the tests run, and repeats the cached result as long as
// they stay the same. It records nothing before and after the tests, when Run reads the files.
func touch(inputs []string) {
	os.Getenv(mergeVariable)
	for _, path := range inputs {
		if f, err := os.Open(path); err == nil {
			_ = f.Close() // nothing was read
		}
	}
}

// learning is a manager that refuses to seal its models.
type learning struct{ client.Manager }

func (learning) SealModel(context.Context, string) (*spexv1.SealModelResponse, error) {
	return nil, errors.New("spextest: a sealed model would refuse the steps of later tests: to test a seal, open a separate manager (package client/local)")
}

func (l learning) Seal(ctx context.Context, req *spexv1.SealModelRequest) (*spexv1.SealModelResponse, error) {
	return l.SealModel(ctx, req.GetSpec())
}

// Transition explains the error of a test that called ID again for each step.
func (l learning) Transition(ctx context.Context, id, action, state string, opts ...client.StepOption) (*spexv1.StepResponse, error) {
	resp, err := l.Manager.Transition(ctx, id, action, state, opts...)
	if errors.Is(err, client.ErrInstanceNotFound) && ids.repeated(id) {
		err = fmt.Errorf("%w (spextest.ID returns a new identifier at every call: call it once for each instance, and keep the result)", err)
	}
	return resp, err
}

// Option configures Run.
type Option func(*config)

type config struct {
	dir, part     string
	pictures      string
	specs         []string
	merge, report bool
	gates         triage.Gates
	strict        bool
	known         []string
	output        io.Writer
	partial       func() string
	// steps has the deviations that are steps, and told those that reportDeviations has printed.
	steps map[specStep]*spexv1.DeviationInfo
	told  map[specStep]bool
}

// Dir sets the directory of the models, which has one file for each specification. Run creates
// it. A run that fails writes its steps there too, as NAME.spex.seen, which belongs in
// .gitignore. Without Dir, Run writes nothing and only compares the models. A relative path
// starts at the directory of the package, where go test runs.
func Dir(dir string) Option { return func(c *config) { c.dir = dir } }

// Specs names files and directories of specifications (*.yaml, *.yml) to apply before the tests
// begin. Tests may apply more specifications with the manager, but no different specification of
// the same name: two versions have no common model, so the run fails.
func Specs(paths ...string) Option {
	return func(c *config) { c.specs = append(c.specs, paths...) }
}

// Shared is for several packages whose tests together form the models of one directory. part
// distinguishes the packages; use the name of the package, for example. Each package keeps the
// steps of its own tests in DIR/parts/PART, which belongs in the repository like the models. The
// models are the union of all parts, in whatever order the packages end; packages may run at the
// same time.
//
// A model that only lacks steps is reported and does not fail the run, since the package that
// takes the missing steps may not have run yet. Run `spex check` after all packages to find such a
// model; `go test` hides the report without -v.
func Shared(part string) Option { return func(c *config) { c.part = part } }

// Merge adds the steps of the run to the models of Dir, instead of replacing the models. The
// flag -spex.merge and the environment variable SPEX_MERGE=1 do the same. Use the variable for
// `go test ./...`: packages without spextest fail with a flag that they do not know. A merged
// model that only lacks steps fails the run and is written all the same, so that several runs
// can complete a model.
func Merge() Option { return func(c *config) { c.merge = true } }

// ReportOnly prints all findings, and lets none fail the run, like --fail-on-deviation=false of the commands.
// `go test` of several packages shows the report only with -v.
func ReportOnly() Option { return func(c *config) { c.report = true } }

// AllowUnchecked lets possible deviations and unchecked rules pass, like --fail-on-unchecked=false of the commands. A step that is still
// held, or an asynchronous step that was refused, fails the run all the same. AllowUnchecked overrides FailOnUnchecked.
func AllowUnchecked() Option { return func(c *config) { c.gates.Unchecked = false } }

// FailOnUnchecked also fails the run for its notes: a rule has had no case, or a specification no step. It has no effect on a run that
// leaves tests out or uses Shared or Merge, since other tests may take those steps.
func FailOnUnchecked() Option { return func(c *config) { c.strict = true } }

// Known names deviations, and entries for what was not checked, that are printed and do not fail the run. A run that fails prints their
// ids, which are the same in each run. A forbidden step that is known is left out of the model.
func Known(ids ...string) Option { return func(c *config) { c.known = append(c.known, ids...) } }

// Draw writes a picture (NAME.svg) of what the tests did to a directory, for each specification. Steps that the
// specification forbids are marked, and so are its transitions that no test took.
func Draw(dir string) Option { return func(c *config) { c.pictures = dir } }

// Output sets the writer for reports; the default is os.Stderr.
func Output(w io.Writer) Option { return func(c *config) { c.output = w } }

// Run runs the tests of m, a *testing.M, and returns the exit status for the process: that of
// the tests when they failed, 1 when the run fails for a reason that the package's
// documentation names or a file cannot be written, else 0.
func Run(m interface{ Run() int }, opts ...Option) int {
	c := &config{gates: triage.WholeGate(), output: os.Stderr, partial: partialRun}
	for _, o := range opts {
		o(c)
	}
	c.output = proseWriter{c.output}
	code, err := c.run(m)
	if err != nil {
		fmt.Fprintf(c.output, "spextest: %v\n", err)
		return max(code, 1)
	}
	return code
}

func (c *config) run(m interface{ Run() int }) (code int, err error) {
	if c.part != "" {
		if err := spec.CheckSpecName("the part", c.part); err != nil {
			return 1, err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	var refused refusals
	manager, err := local.Open(ctx, local.Options{ManagerOptions: client.ManagerOptions{Async: client.Async{OnError: refused.add}}})
	if err != nil {
		return 1, err
	}
	defer func() { err = errors.Join(err, manager.Close()) }()
	specs, err := applyAll(ctx, manager, c.specs)
	if err != nil {
		return 1, err
	}
	inputs, err := c.inputs(specs)
	if err != nil {
		return 1, err
	}
	current.mu.Lock()
	if current.m != nil {
		current.mu.Unlock()
		return 1, errors.New("another spextest.Run is in progress in this process: wait until it has returned")
	}
	current.m, current.inputs, current.touched = learning{manager}, inputs, false
	current.mu.Unlock()
	ids.reset()
	defer func() {
		current.mu.Lock()
		current.m = nil
		current.mu.Unlock()
	}()

	code = m.Run()
	// The tests may have taken longer than the timeout of ctx.
	ctx, cancel = context.WithTimeout(context.Background(), timeout)
	defer cancel()
	if err := manager.Flush(ctx); err != nil {
		return code, err
	}
	if err := c.decideMerge(); err != nil {
		return max(code, 1), err
	}
	violated, err := c.reportDeviations(ctx, manager)
	if err != nil {
		return code, err
	}
	if refused.report(c.output) && !c.report {
		code = max(code, 1)
	}
	if code != 0 {
		if c.dir != "" {
			fmt.Fprintf(c.output, "spextest: the tests failed, so the .spex files in %s stay as they are\n", c.dir)
		}
		all, _, err := c.gather(ctx, manager)
		return code, errors.Join(err, c.writeSeen(all))
	}
	if why := c.partial(); why != "" && !c.merge {
		fmt.Fprintf(c.output, "spextest: only a part of the tests ran (%s), so the transitions that no test took are not checked\n", why)
		if c.dir != "" {
			fmt.Fprintf(c.output, "  The .spex files in %s stay as they are; set %s=1 to add the steps to them.\n", c.dir, mergeVariable)
		}
		if violated && !c.report { // unlike a model, a rule needs no other test
			return 1, nil
		}
		return 0, c.passed(ctx, manager)
	}
	return c.compareModels(ctx, manager, violated)
}

// partialRun names the flag that left tests out, if any.
func partialRun() string {
	for _, name := range []string{"test.run", "test.skip", "test.list", "test.fuzz"} {
		if f := flag.Lookup(name); f != nil && f.Value.String() != "" {
			return "-" + name[len("test."):]
		}
	}
	if f := flag.Lookup("test.short"); f != nil && f.Value.String() == "true" {
		return "-short"
	}
	return ""
}

// decideMerge sets merge if the option, the flag or the variable requests it and there is a
// directory.
func (c *config) decideMerge() error {
	asked := c.merge || *mergeFlag
	if v := os.Getenv(mergeVariable); v != "" {
		on, err := strconv.ParseBool(v)
		if err != nil {
			return fmt.Errorf("the environment variable %s is %q: give 1 or 0", mergeVariable, v)
		}
		asked = asked || on
	}
	c.merge = asked && c.dir != ""
	if asked && !c.merge {
		fmt.Fprintln(c.output, "spextest: there are no files to merge with: give spextest.Run the option Dir")
	}
	return nil
}

// inputs returns the files and directories that a run depends on, for touch. The paths are absolute,
// since a test may change the directory of the process. For a directory, go test records the name,
// size and time of each file in it. So it does not repeat a cached result after a file was added.
func (c *config) inputs(specs []string) ([]string, error) {
	paths := slices.Clone(specs)
	if c.dir != "" {
		paths = append(paths, c.dir)
	}
	if c.dir != "" && c.part != "" {
		parts := filepath.Join(c.dir, partsDir)
		others, err := filepath.Glob(filepath.Join(escape(parts), "*"))
		if err != nil {
			return nil, err
		}
		paths = append(append(paths, parts, filepath.Join(parts, c.part)), others...)
	}
	for i, path := range paths {
		abs, err := filepath.Abs(path)
		if err != nil {
			return nil, err
		}
		paths[i] = abs
	}
	return paths, nil
}

// applyAll applies the specifications in the given files and directories, and returns the paths
// of all these files and directories.
func applyAll(ctx context.Context, m client.Manager, paths []string) (all []string, err error) {
	for _, path := range paths {
		files := []string{path}
		if info, err := os.Stat(path); err != nil {
			return nil, err
		} else if info.IsDir() {
			all = append(all, path)
			if files, err = filepath.Glob(filepath.Join(escape(path), "*.y*ml")); err != nil {
				return nil, err
			}
			files = slices.DeleteFunc(files, func(f string) bool { ext := filepath.Ext(f); return ext != ".yaml" && ext != ".yml" })
			if len(files) == 0 {
				return nil, fmt.Errorf("%s: the directory has no specification (*.yaml, *.yml)", path)
			}
		}
		all = append(all, files...)
		for _, file := range files {
			data, err := specfile.Read(file)
			if err != nil {
				return nil, err
			}
			s, err := compile.Parse(file, data)
			if err != nil {
				return nil, err
			}
			if _, err := m.ApplySpecification(ctx, s.Request()); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
		}
	}
	return all, nil
}
