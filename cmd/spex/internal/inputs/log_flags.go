package inputs

import (
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/text/quantity"
)

// This file has the flags of all commands that read event logs.

// LogHelp explains how logs are read, for the help of each command that reads them.
const LogHelp = `
A log is CSV, JSON Lines, a JSON array, an .xlsx workbook or XES, also compressed with gzip
or in a ZIP archive; - is standard input. In JSON, a column is a dotted path such as
order.id. The columns are found by their usual names; --case, --activity and
--timestamp name others. How dates are written follows from the whole column. If no row
shows whether the day or the month comes first, --time-format says it: d is the day, M the
month, yyyy the year, H the hour (h with a for AM and PM), m the minute, s the second, S
its fraction, z the zone, and X alone stands for seconds since 1970:

  dd/MM/yyyy           02/03/2026 is the second of March; any usual time may follow
  MM/dd/yyyy h:mm a    03/02/2026 9:05 AM
  yyyyMMddHH           2026030209`

// LogGCPercent is the setting of the garbage collector for commands that do little else than read a log. Nearly all memory is in tables without pointers, so
// collecting garbage more often costs little.
const LogGCPercent = 25

// LogFlags are the flags for reading an event log.
type LogFlags struct {
	format              string
	encoding            string
	sheet               string
	cases               []string
	activities          []string
	timestamps          []string
	timeFormat          string
	timeZone            string
	zoneColumn          string
	skipDuplicates      bool
	delimiter           string
	quotes              string
	escapes, skipBad    bool
	columns             eventlog.Columns
	lifecycle           string
	from, to            string
	where               []string
	skipCases, maxCases int
	// Prefix and Meta are set by the command itself: a text before each case, and the columns that are kept as
	// metadata, each as COLUMN or KEY=COLUMN.
	Prefix string
	Meta   []string
	// Data is like Meta, for the data of steps.
	Data []string
	// DecimalMark is point or comma, for the amounts that rules read. Empty leaves it to their column.
	DecimalMark string
	// NumberIDs is the value of --number-ids, which also applies to a mapping.
	NumberIDs eventlog.NumberIDs
}

// Register adds the flags to a command.
func (f *LogFlags) Register(cmd *cobra.Command) {
	fs := cmd.Flags()
	fs.StringVar(&f.format, "format", "auto", "`format` of a log whose name and content do not show it: auto, csv, json or xes")
	fs.StringVar(&f.delimiter, "delimiter", "", `delimiter of a CSV log, "\t" for a tab (default: detected)`)
	fs.StringVar(&f.quotes, "quotes", "auto", "`meaning` of double quotes in a CSV log: double if they enclose fields, none if they are text, or auto")
	fs.BoolVar(&f.escapes, "escapes", false, "a backslash in a CSV log escapes the next character, as in the text exports of PostgreSQL and MySQL")
	fs.BoolVar(&f.skipBad, "skip-bad-lines", false, "pass over lines with a wrong number of fields, and lines that are not JSON, and count them")
	fs.BoolVar(&f.skipDuplicates, "skip-duplicates", false, "count lines that are equal in every field once")
	fs.Var(&f.NumberIDs, "number-ids", eventlog.UsageNumberIDs)
	fs.StringVar(&f.encoding, "encoding", "", "`name` of the encoding, such as windows-1250 or shift_jis (default: detected)")
	fs.StringVar(&f.sheet, "sheet", "", "`name` or number of the sheet of an .xlsx workbook (default: the first one with the columns)")
	fs.StringArrayVar(&f.cases, "case", nil, "`column` of the case (default: found by its name; XES: concept:name of the trace); repeat it if several columns make up the key")
	fs.StringArrayVar(&f.activities, "activity", nil, "`column` of the activity (default: found by its name; XES: concept:name); repeat it if several columns make up the activity; XES: also the name of a classifier")
	fs.StringArrayVar(&f.timestamps, "timestamp", nil, "`column` of the time (default: found by its name; XES: time:timestamp); repeat it if the time of day has its own column; none reads a table without times")
	fs.StringVar(&f.timeFormat, "time-format", "", "`form` of the times, such as dd/MM/yyyy or yyyyMMddHH (default: detected)")
	fs.StringVar(&f.timeZone, "time-zone", "", "`zone` of times that name none, such as Europe/Berlin or +01:00 (default UTC)")
	fs.StringVar(&f.zoneColumn, "zone-column", "", "`column` with the zone of the times in its row, or none (default: found by its name, unless --time-zone is given)")
	fs.StringVar(&f.columns.State, "state", "", "`column` of the state after the step (default: the activity)")
	fs.StringVar(&f.columns.FromState, "from-state", "", "`column` of the state before the step, or none (default: found beside the state, as from_status is beside to_status)")
	fs.StringVar(&f.columns.Sequence, "sequence", "", "`column` that puts the events of a case in order, such as a serial id (default: the times, then the order of the file)")
	fs.StringVar(&f.lifecycle, "lifecycle", "", "`which` events to read if the log has the start and the end of activities: complete, start or all (default all)")
	fs.StringVar(&f.from, "from", "", "only cases that begin at this `time` or later")
	fs.StringVar(&f.to, "to", "", "only cases that begin before this `time`")
	fs.StringArrayVar(&f.where, "where", nil, "only events in which a column has a value, as `column=value`, or another one, as column!=value; repeatable; XES: also an attribute of the trace, as case:name=value")
	fs.IntVar(&f.skipCases, "skip-cases", 0, "skip this many cases at the beginning of the log")
	fs.IntVar(&f.maxCases, "max-cases", 0, "use at most this many cases; 0 means all")
}

// delimiterRune reads --delimiter. 0 means that the delimiter is detected.
func (f *LogFlags) delimiterRune() (rune, error) {
	switch f.delimiter {
	case "":
		return 0, nil
	case `\t`, "tab":
		return '\t', nil
	}
	r, size := utf8.DecodeRuneInString(f.delimiter)
	if size != len(f.delimiter) || r == utf8.RuneError || r == '"' || r == '\n' || r == '\r' {
		return 0, cli.Usagef(`--delimiter %q: give one character, or "\t"`, f.delimiter)
	}
	return r, nil
}

// Check returns the error about flags that no log allows.
func (f *LogFlags) Check() error {
	if f.skipCases < 0 || f.maxCases < 0 {
		return cli.Usagef("--skip-cases and --max-cases must not be negative")
	}
	return nil
}

// Open opens the log that the flags describe; - is standard input. The caller closes it.
func (f *LogFlags) Open(a *cli.App, path string) (*eventlog.Log, error) {
	if err := f.Check(); err != nil {
		return nil, err
	}
	delimiter, err := f.delimiterRune()
	if err != nil {
		return nil, err
	}
	format := eventlog.Format(f.format)
	switch format {
	case "auto":
		format = eventlog.Auto
	case eventlog.Auto, eventlog.CSV, eventlog.JSON, eventlog.XES:
	default:
		return nil, cli.Usagef("--format %q: must be auto, csv, json or xes", f.format)
	}
	opts := eventlog.Options{
		Format:         format,
		Delimiter:      delimiter,
		Escapes:        f.escapes,
		SkipBadLines:   f.skipBad,
		SkipDuplicates: f.skipDuplicates,
		NumberIDs:      f.NumberIDs,
		ZoneColumn:     f.zoneColumn,
		Encoding:       f.encoding,
		Sheet:          f.sheet,
		Columns:        f.columns,
		SkipCases:      f.skipCases,
		MaxCases:       f.maxCases,
		Prefix:         f.Prefix,
	}
	if opts.Meta, err = namedColumns("--meta", f.Meta); err != nil {
		return nil, err
	}
	if opts.Data, err = namedColumns("--data", f.Data); err != nil {
		return nil, err
	}
	if f.DecimalMark != "" {
		if opts.DecimalMark, err = quantity.ParseMark(f.DecimalMark); err != nil {
			return nil, cli.Usagef("--decimal-mark %q: %v", f.DecimalMark, err)
		}
	}
	if opts.Lifecycle, err = eventlog.ParseLifecycle(f.lifecycle); err != nil {
		return nil, cli.Usagef("--lifecycle: %v", err)
	}
	if opts.Quotes, err = eventlog.ParseQuotes(f.quotes); err != nil {
		return nil, cli.Usagef("--quotes: %v", err)
	}
	if err := f.setTimes(&opts); err != nil {
		return nil, err
	}
	if err := f.setSelection(&opts); err != nil {
		return nil, err
	}
	if len(f.cases) > 0 {
		opts.Columns.Case, opts.MoreCase = f.cases[0], f.cases[1:]
	}
	if len(f.activities) > 0 {
		opts.Columns.Activity, opts.MoreActivity = f.activities[0], f.activities[1:]
	}
	if path == "-" {
		return eventlog.New(a.Stdin, "standard input", opts)
	}
	return eventlog.Open(path, opts)
}

// AllCases returns the flags without those that skip cases or end the reading early.
func (f *LogFlags) AllCases() *LogFlags {
	all := *f
	all.skipCases, all.maxCases = 0, 0
	return &all
}

// setTimes sets the options for the timestamps.
func (f *LogFlags) setTimes(opts *eventlog.Options) (err error) {
	switch len(f.timestamps) {
	case 0:
	case 2:
		opts.ClockColumn = f.timestamps[1]
		fallthrough
	case 1:
		opts.Columns.Timestamp = f.timestamps[0]
	default:
		return cli.Usagef("--timestamp may be given twice: for the date and for the time of day")
	}
	if f.timeFormat != "" {
		if opts.TimeFormat, err = eventlog.ParseTimeFormat(f.timeFormat); err != nil {
			return cli.Usagef("--time-format: %v", err)
		}
	}
	if f.timeZone == "" {
		return nil
	}
	if opts.TimeZone, err = eventlog.ParseZone(f.timeZone); err != nil {
		return cli.Usagef("--time-zone %v", err)
	}
	return nil
}

// ParseTime reads the time of another flag, in the zone of --time-zone.
func (f *LogFlags) ParseTime(text string) (time.Time, error) {
	var opts eventlog.Options
	if err := f.setTimes(&opts); err != nil {
		return time.Time{}, err
	}
	return eventlog.ParseTime(text, opts.TimeZone)
}

// setSelection sets the options that select cases and rows.
func (f *LogFlags) setSelection(opts *eventlog.Options) (err error) {
	if f.from != "" {
		if opts.From, err = eventlog.ParseTime(f.from, opts.TimeZone); err != nil {
			return cli.Usagef("--from: %v", err)
		}
	}
	if f.to != "" {
		if opts.To, err = eventlog.ParseTime(f.to, opts.TimeZone); err != nil {
			return cli.Usagef("--to: %v", err)
		}
	}
	for _, given := range f.where {
		column, value, found := strings.Cut(given, "=")
		column, not := strings.CutSuffix(column, "!")
		if !found || column == "" {
			return cli.Usagef("--where %q: give column=value or column!=value", given)
		}
		opts.Where = append(opts.Where, eventlog.Match{Column: column, Value: value, Not: not})
	}
	return nil
}

// PrintLogNotes prints what the reader guessed, decided or passed over. Call it once, after the log has
// been read or has failed.
func PrintLogNotes(a *cli.App, log *eventlog.Log) {
	for _, note := range log.Notes() {
		a.Notef("%s", note)
	}
}
