package logs

import (
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// stepsHelp explains how events become steps, for the help of log check and replay.
const stepsHelp = `
The specification decides whether the log has actions and states, actions alone, or states
alone. Where that is not certain, the command stops before its first step, and names the
option: --state, --actions-only or --states-only. An old state in a row must be the state
of its case. A case whose first row has one began before the log, and is adopted in that
state; --adopt does the same for logs without old states. An event __initialisation__ says
when its case began, and in which state; it is not counted.

The fields that the specification declares under data are read from the columns with their
names (XES: attributes of the event). A field becomes metadata if rules read it as meta.NAME,
or if its column is case:NAME (XES: an attribute of the trace); the first row of a case
that has a value counts. --data field=column and --meta field=column name other columns.
An empty cell is no value.

Deadlines count by the times of the log, which ends with its latest event or at --until:
a deadline after that is still open.`

// stepFlags are the flags of the commands that take the events of a log as steps.
type stepFlags struct {
	log                    inputs.LogFlags
	actions, states, adopt bool
	// end is the time that until names.
	until string
	end   time.Time
}

func (f *stepFlags) register(cmd *cobra.Command) {
	f.log.Register(cmd)
	fs := cmd.Flags()
	fs.Lookup("state").Usage = "`column` of the state after the step (default: the specification decides)"
	fs.StringArrayVar(&f.log.Meta, "meta", nil, "`column` kept as metadata of the instance, or key=column; repeatable")
	fs.StringVar(&f.log.DecimalMark, "decimal-mark", "", "`mark` in the amounts that rules read: point for 1,234.50, or comma for 1.234,50 (default: found from the whole column)")
	fs.StringArrayVar(&f.log.Data, "data", nil, "`column` kept as data of each step, or field=column; repeatable (default: the fields that the specification declares)")
	fs.StringVar(&f.until, "until", "", "`time` until which the log is complete, for deadlines (default: that of its latest event)")
	fs.BoolVar(&f.actions, "actions-only", false, "the log has no states: the specification says where each activity leads")
	fs.BoolVar(&f.states, "states-only", false, "the log has no actions: the specification says which one leads from a state to the next")
	fs.BoolVar(&f.adopt, "adopt", false, "cases may have begun before the log: adopt each that need not be new, as spex ingest does")
	cmd.MarkFlagsMutuallyExclusive("actions-only", "state")
	cmd.MarkFlagsMutuallyExclusive("actions-only", "states-only")
}

func (f *stepFlags) check() error {
	if f.until != "" {
		var err error
		if f.end, err = f.log.ParseTime(f.until); err != nil {
			return cli.Usagef("--until: %v", err)
		} else if year := f.end.Year(); year < 1678 || year > 2261 {
			return cli.Usagef("--until must be in the years 1678 to 2261")
		}
	}
	return f.log.Check()
}

// reading prepares a log to be read for a compiled specification.
func (f *stepFlags) reading(cmd *cobra.Command, definition *typesv1.Specification, log *eventlog.Log) (*logcheck.Reading, error) {
	opts := logcheck.Options{ActivityNamed: cmd.Flags().Changed("activity"), OldStateNamed: cmd.Flags().Changed("from-state"), Adopt: f.adopt, EndGiven: f.until != ""}
	if f.actions {
		opts.Mode = logcheck.ActionsAlone
	} else if f.states {
		opts.Mode = logcheck.StatesAlone
	}
	r, err := logcheck.NewReading(definition, log, opts)
	return r, asUsage(err)
}

// asUsage makes a log that needs an option a mistake in the command line.
func asUsage(err error) error {
	if errors.As(err, new(*logcheck.UncertainError)) {
		return cli.Usagef("%v", err)
	}
	return err
}

// noteTies says how many cases have a deviation that depends on the order of equal times.
func noteTies(a *cli.App, cases int64, log *eventlog.Log) {
	const what = "deviations in %s depend on the order of steps with equal times: "
	switch column := log.SequenceColumn(); {
	case cases == 0:
	case column != "":
		a.Warnf(what+"--sequence %s would settle it", cli.Plural(cases, "instance"), view.ShellWord(column))
	default:
		a.Warnf(what+"export a column that numbers the steps, and name it with --sequence", cli.Plural(cases, "instance"))
	}
}

// noteRepeats warns of rows that repeat a state, if they may have been steps.
func noteRepeats(a *cli.App, reading *logcheck.Reading, r logcheck.Repeats) {
	if r.Doubtful > 0 {
		a.Warnf("a row that repeats the state is no step, which may hide deviations in %s, first in %s: if such rows are steps, export their actions too, and name that column with --activity",
			cli.Plural(r.Doubtful, "row"), reading.Doubt(r))
	}
}

// seenValues has the keys of metadata and data for which a log had a value.
type seenValues struct{ meta, data map[string]bool }

func (v *seenValues) see(c eventlog.Case) {
	if v.meta == nil {
		v.meta, v.data = map[string]bool{}, map[string]bool{}
	}
	for key := range c.Meta {
		v.meta[key] = true
	}
	for i := range c.Events {
		for key := range c.Events[i].Data.All() {
			v.data[key] = true
		}
	}
}

// warn names the columns and declared fields for which the log had no value.
func (v *seenValues) warn(a *cli.App, log *eventlog.Log, f inputs.LogFlags, definition *typesv1.Specification) {
	if v.meta == nil {
		return
	}
	for _, given := range f.Meta {
		if !v.meta[inputs.MetaColumn(given).Name()] {
			a.Warnf("no instance has a value for --meta %s", given)
		}
	}
	for _, given := range f.Data {
		if !v.data[inputs.MetaColumn(given).Name()] {
			a.Warnf("no step has a value for --data %s", given)
		}
	}
	for _, field := range logcheck.Fields(definition) {
		flag := "--data"
		if field.OfCase {
			flag = "--meta"
		}
		switch paths := log.PathsTo(field.Name); {
		case v.meta[field.Name] || v.data[field.Name]:
		case len(paths) > 1:
			a.Warnf("the field %q was not read, since it may be %s: name its column with %s %s=COLUMN", field.Name, wording.List(paths, "or"), flag, field.Name)
		default:
			a.Warnf("the log has no value for the field %q: name its column with %s %s=COLUMN", field.Name, flag, field.Name)
		}
	}
}
