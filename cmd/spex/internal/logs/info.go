package logs

import (
	"fmt"
	"io"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/logs/eventlog"
)

// NewLogCommand returns the command spex log.
func NewLogCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "log COMMAND",
		Short: "Check and inspect event logs",
		Long:  "Check and inspect event logs in files. No cluster is needed.",
	}, newLogCheckCommand(a), newLogInfoCommand(a))
}

func newLogInfoCommand(a *cli.App) *cobra.Command {
	var f inputs.LogFlags
	cmd := &cobra.Command{
		Use:   "info LOG",
		Short: "Show what an event log has, and how it is read",
		Long: `Show what an event log has, and how it is read: instances, steps and activities, the first
and the last time, the columns, what became of each line, and the sequences of activities
(variants) that most instances have in common.

'spex spec discover' and 'spex replay' read logs in the same way, with the same flags.

Each line (in JSON each record, in XES each event) is used, or skipped for a reason:

  header, empty         titles, headers and empty rows
  continuation          a further line of a field
  remark                a total or footer: it lacks two of case, activity and time
  no_case, no_activity  the cell is -, (empty) or similar; in JSON also null or absent
  bad                   with --skip-bad-lines: a wrong number of fields, or not JSON
  misplaced             an event of XES inside another element, or long after its trace
  duplicate             with --skip-duplicates: equal to another line in every field
  where, lifecycle      left out by the flag of that name
  not_selected          left out by --from, --to, --skip-cases or --max-cases

A table with --state, or with a pair such as from_status and to_status, needs no activity.
A column with the time of day is preferred to one that has only the same days. Several
--case columns are joined by +, and a + or \ within a value gets a \ before it.

The output of psql, mysql and sqlcmd is read like CSV. JSON may be wrapped by Docker,
Kubernetes, Lambda, Fluent Bit, Fluentd or Loki, or be text in a field such as message.
A line with another prefix, such as a syslog header, is bad.
` + inputs.LogHelp,
		Example: "  spex log info orders.xlsx --sheet March",
		Args:    cli.ExactArgs("LOG"),
		RunE: func(_ *cobra.Command, args []string) error {
			return showLog(a, args[0], &f)
		},
	}
	f.Register(cmd)
	return cmd
}

func showLog(a *cli.App, path string, f *inputs.LogFlags) error {
	defer debug.SetGCPercent(debug.SetGCPercent(inputs.LogGCPercent))
	log, err := f.Open(a, path)
	if err != nil {
		return err
	}
	defer log.Close()
	stop := inputs.ShowProgress(a, log)
	summary, err := eventlog.Summarize(log.Cases())
	stop()
	if err != nil {
		inputs.PrintLogNotes(a, log)
		return err
	}
	out := logToJSON(path, log, summary)
	if err := a.Emit(out, func(w io.Writer, p cli.Painter) { drawLog(w, p, &out, log.Counts()) }); err != nil {
		return err
	}
	inputs.PrintLogNotes(a, log)
	return nil
}

func logToJSON(path string, log *eventlog.Log, s *eventlog.Summary) LogInfoJSON {
	columns := log.Columns()
	out := LogInfoJSON{
		File: path, Cases: s.Cases, Events: s.Events, First: view.JSONTime(s.First), Last: view.JSONTime(s.Last),
		Columns:      logColumnsJSON{columns.Case, columns.Activity, columns.Timestamp, columns.State, columns.FromState, columns.Sequence},
		OtherColumns: append([]string{}, log.OtherColumns()...),
		TimeForm:     log.TimeForm(),
		Activities:   []logActivityJSON{}, Variants: []logVariantJSON{}, VariantCount: s.VariantCount,
		Lines: linesToJSON(log.Counts()), Notes: log.Notes(),
	}
	for _, c := range s.Activities {
		out.Activities = append(out.Activities, logActivityJSON{c.Name, c.Events})
	}
	for _, v := range s.Variants {
		out.Variants = append(out.Variants, logVariantJSON{v.Cases, v.Length, append([]string{}, v.Activities...)})
	}
	return out
}

func linesToJSON(c eventlog.Counts) logLinesJSON {
	out := logLinesJSON{Unit: c.Unit, Read: c.Read, Used: c.Used, Passed: []LogPassedJSON{}}
	for _, p := range c.Passed {
		out.Passed = append(out.Passed, LogPassedJSON{string(p.Reason), p.Count, p.Line})
	}
	return out
}

func drawLog(w io.Writer, p cli.Painter, l *LogInfoJSON, counts eventlog.Counts) {
	t := cli.NewTable("LOG", l.File)
	for _, row := range [][2]string{
		{"read", counts.String()},
		{"instances", fmt.Sprint(l.Cases)},
		{"steps in the log", fmt.Sprint(l.Events)},
		{"activities", fmt.Sprint(len(l.Activities))},
		{"variants", fmt.Sprint(l.VariantCount)},
		{"first step", cli.ShowTime(l.First.Time())},
		{"last step", cli.ShowTime(l.Last.Time())},
		{"instance from", l.Columns.Case},
		{"activity from", l.Columns.Activity},
		{"time from", l.Columns.Timestamp},
		{"times are", l.TimeForm},
		{"state from", l.Columns.State},
		{"old state from", l.Columns.FromState},
		{"order from", l.Columns.Sequence},
		{"other columns", strings.Join(l.OtherColumns, ", ")},
	} {
		if row[1] != "" {
			t.Row(row[0], row[1])
		}
	}
	t.Write(w, p)
	cli.Printf(w, "\n")
	t = cli.NewTable("STEPS", "ACTIVITY")
	const most = 20
	for _, c := range l.Activities[:min(len(l.Activities), most)] {
		t.Row(c.Events, c.Activity)
	}
	if more := len(l.Activities) - most; more > 0 {
		t.Note(fmt.Sprintf("... and %d more; -o json lists all", more))
	}
	t.Write(w, p)
	cli.Printf(w, "\n")
	t = cli.NewTable("INSTANCES", "SHARE", "VARIANT")
	t.Right[1] = true
	covered := 0
	for _, v := range l.Variants {
		text := strings.Join(v.Activities, " > ")
		if v.Events > len(v.Activities) {
			text += " > ..."
		}
		covered += v.Cases
		t.Row(v.Cases, fmt.Sprintf("%.1f%%", 100*float64(v.Cases)/float64(max(l.Cases, 1))), text)
	}
	if more := l.VariantCount - len(l.Variants); more > 0 {
		t.Note(fmt.Sprintf("... and %d more for the other %s", more, cli.Plural(l.Cases-covered, "instance")))
	}
	t.Write(w, p)
}
