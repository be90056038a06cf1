package logs

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/text/wording"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// stepsHelp explains how events become steps, for the help of log check and replay.
const stepsHelp = `
The specification decides whether the log has actions and states, actions alone, or states
alone. Where that is not certain, the command stops before its first step, and names the
option: --state, --actions-only or --states-only. An old state in a row must be the state
of its case. A case whose first row has one began before the log, and is adopted in that
state; --adopt does the same for logs without old states. Otherwise a fault that earlier
steps would explain is only a possible deviation, unless you give --complete.
An event __initialisation__ says when its case began, and in which state; it is not counted.

Rows with equal times prove no order, unless their old states or --sequence do. A fault that
another order avoids is a possible deviation. So is one that an unreadable line could explain.

The fields that the specification declares under data are read from the columns with their
names (XES: attributes of the event). A field becomes metadata if rules read it as meta.NAME,
or if its column is case:NAME (XES: an attribute of the trace); the first row of a case
that has a value counts. --data field=column and --meta field=column name other columns.
An empty cell is no value.

Deadlines count by the times of the log, which ends with its latest event or at --until:
a deadline after that is still open.`

// stepFlags are the flags of the commands that take the events of a log as steps.
type stepFlags struct {
	log                              inputs.LogFlags
	actions, states, adopt, complete bool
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
	fs.BoolVar(&f.complete, "complete", false, "no case began before the log: earlier steps explain no fault")
	cmd.MarkFlagsMutuallyExclusive("adopt", "complete")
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
	opts := logcheck.Options{
		ActivityNamed: cmd.Flags().Changed("activity"), OldStateNamed: cmd.Flags().Changed("from-state"),
		Adopt: f.adopt, Complete: f.complete, EndGiven: f.until != "",
	}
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

// inputSpots returns the entries for what only the reader of a log knows to be unchecked, besides its times.
func inputSpots(spec string, log *eventlog.Log, reading *logcheck.Reading, repeats logcheck.Repeats) (spots []*spexv1.BlindSpot) {
	if n := log.Counts().Unreadable(); n > 0 {
		spots = append(spots, triage.InputSpot(spec, "unreadable", cli.Plural(n, "unreadable record"),
			"Export the log again, or mend the lines that 'spex log info' names."))
	}
	if repeats.Doubtful > 0 {
		advice := fmt.Sprintf("The first is in %s. If such rows are steps, export their actions too, and name that column with --activity.",
			reading.Doubt(repeats))
		spots = append(spots, triage.InputSpot(spec, "repeated_state", cli.Plural(repeats.Doubtful, "row")+" with a repeated state", advice))
	}
	return spots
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
