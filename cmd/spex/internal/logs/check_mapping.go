package logs

import (
	"cmp"
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	ingestcmd "github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/serve"
	"github.com/spexio/spex/cmd/spex/internal/suite"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/logs/eventlog"
	"github.com/spexio/spex/internal/logs/logcheck"
	"github.com/spexio/spex/internal/report/triage"
	"github.com/spexio/spex/internal/spec"
	"github.com/spexio/spex/internal/text/wording"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

const mappingHelp = `
A first file that ends in .yaml or .yml is a mapping of 'spex ingest' for JSON Lines. Give a
file for each of its specifications. The options are --out, --until, --number-ids, --known and
those of the gate. What differs with a mapping:

  - Its keys decide how records are read, and which instances are adopted.
  - The steps of an instance are sorted by their position if each has one, else by time.
    They stay in the order of the lines if one has no time, or as far as clock_skew allows.
    Without that key, a fault is only possible if the lines are right and the times go back
    by less than 5 minutes.
  - Times within 100 ms prove no order, as for 'spex ingest'. A possible deviation is
    not_checked.
  - A bad record or a skipped step is not_checked, and the check goes on.
  - --out has two more columns, file and spec.
`

// mappingCheck is one run of log check with a mapping. It ingests into a temporary node, so its verdicts are those of a server.
type mappingCheck struct {
	*logCheck
	app     *cli.App
	mapping *mapping.Mapping
	specs   []*spec.Specification
	export  *ingest.Export
	client  *client.Client

	mu sync.Mutex // guards warnings
	// warnings has what the pipeline has logged.
	warnings []string
}

// beginsWithMapping tells a mapping and its specifications from a specification that stands before its log by mistake.
func beginsWithMapping(args []string) bool {
	return len(args) > 1 && inputs.NamesSpec(args[0]) && inputs.NamesSpec(args[1])
}

func (c *logCheck) runMapping(cmd *cobra.Command, a *cli.App, path string, specFiles []string) (err error) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"fail-on-deviation", "fail-on-unchecked", "known", "until", "number-ids", "out"}, f.Name) {
			err = cli.Usagef("--%s is for event logs, and %s is a mapping", f.Name, path)
		}
	})
	if err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return err
	}
	m := &mappingCheck{logCheck: c, app: a}
	c.clock.timesHint = "the mapping needs the key time"
	if err := m.load(path, specFiles); err != nil {
		return err
	}
	logs, _ := filepath.Glob(m.mapping.Source.JSONL.File) // the source refuses a bad pattern
	if err := c.checkTargets(slices.Concat(logs, specFiles, []string{path, m.mapping.Source.JSONL.File})...); err != nil {
		return err
	}
	if err := m.mapping.Override(mapping.Overrides{NumberIDs: c.log.NumberIDs}); err != nil {
		return err
	}
	return serve.WithTemporaryNode(cmd.Context(), a, func(node suite.Node, dir string) error { return m.run(cmd.Context(), node, dir) })
}

// load reads the files, and refuses those that do not belong together.
func (m *mappingCheck) load(path string, specFiles []string) (err error) {
	m.mapping, err = ingestcmd.ReadMapping(m.app, path)
	if err != nil {
		if _, notMapping := ingestcmd.ReadMapping(m.app, specFiles[0]); notMapping == nil {
			return cli.Usagef("the mapping comes first: spex log check %s %s", view.ShellWord(specFiles[0]), view.ShellWord(path))
		}
		return err
	}
	if m.mapping.Source.JSONL == nil {
		return cli.Usagef("the source of %s has no end, and would count its records as read: save some as JSON Lines, or use 'spex ingest'", path)
	}
	m.specs, err = inputs.ParseSpecs(m.app, specFiles)
	if err != nil {
		return err
	}
	given := slices.Sorted(slices.Values(cli.MapSlice(m.specs, func(s *spec.Specification) string { return s.Proto().GetName() })))
	if needed := slices.Sorted(slices.Values(m.mapping.Specs())); !slices.Equal(given, needed) {
		return cli.Usagef("%s has steps of %s, and the files specify %s: give one file for each", path, wording.List(needed, "and"), wording.List(given, "and"))
	}
	return nil
}

func (m *mappingCheck) run(ctx context.Context, node suite.Node, dir string) error {
	// A real run of the mapping must still find its lines unread.
	lines := m.mapping.Source.JSONL
	lines.Follow, lines.Rotated, lines.StateDir = false, "", filepath.Join(dir, "ingest")
	for _, s := range m.specs { // the findings are read from the histories
		s.HistoryLimit, s.PruneTimeout = spec.MaxHistoryLimit, 0
		m.clock.wanted = m.clock.wanted || logcheck.HasDeadlines(s.Proto())
	}
	if err := node.Apply(ctx, m.app, m.specs); err != nil {
		return err
	}
	var err error
	if m.client, err = node.Dial(ctx, m.app.Namespace()); err != nil {
		return err
	}
	defer m.client.Close()
	counts, err := m.ingest(ctx, dir)
	if err != nil {
		return err
	}
	for _, s := range m.specs {
		if def := s.Proto(); logcheck.HasDeadlines(def) {
			m.clock.untimed += m.export.Untimed[def.GetName()]
		}
	}
	list, err := suite.FinalList(ctx, m.app, m.client, m.known)
	if err != nil {
		return err
	}
	triage.WithoutKind(list, triage.SourceBehind) // the source is behind only by the end of the log
	for _, b := range list.GetBlindSpots() {
		if b.GetKind() == triage.Learning {
			m.app.Notef("%s has 'model: learned', so only the order of actions is checked.", b.GetSpec())
		}
	}
	triage.WithoutKind(list, triage.Learning) // as without a mapping: the temporary model is never sealed
	m.addUnchecked(list, m.clock.spots(""))
	summary := logcheck.NewSummary(nil)
	if err := m.writeOut(true, func(each func(*logcheck.Result) error) error { return m.find(ctx, list, summary, each) }); err != nil {
		return err
	}
	out := m.report(summary, list, counts)
	if err := m.app.Emit(out, out.draw); err != nil {
		return err
	}
	m.clock.note(m.app, "")
	return m.gate(m.app, summary, list)
}

func (m *mappingCheck) ingest(ctx context.Context, dir string) (ingest.Counts, error) {
	spool, err := os.Create(filepath.Join(dir, "steps"))
	if err != nil {
		return ingest.Counts{}, err
	}
	defer spool.Close()
	m.export = ingest.NewExport(spool)
	options, err := ingestcmd.PipelineOptions(m.app, m.mapping, inputs.LogOptions{Level: "warn", Format: "text"})
	if err != nil {
		return ingest.Counts{}, err
	}
	options.Log, options.Export = slog.New(warningHandler{options.Log.Handler(), m}), m.export
	options.Cluster, options.Relaying, options.SetWatermark = m.client, m.client, m.setWatermark
	counts, err := ingestcmd.RunPipeline(ctx, m.app, options, "", true)
	return counts, cmp.Or(ctx.Err(), err) // a part of the input has no verdict
}

// setWatermark lets no deadline pass before all steps are stored, and then those up to the end of the log.
func (m *mappingCheck) setWatermark(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
	req.ReadUntil = nil
	if len(req.Specs) == 0 && m.clock.wanted { // the input has ended, and the run would remove its watermark
		latest, now := m.export.Latest, time.Now()                       // the clock of the node
		if latest.After(now) || !latest.IsZero() && latest.Unix() <= 0 { // a watermark cannot be before 1970
			latest = now
		}
		m.clock.end, m.clock.given, m.clock.latest = cmp.Or(m.end, latest), !m.end.IsZero(), func() time.Time { return latest }
		if !m.clock.end.IsZero() {
			req.Specs, req.ReadUntil = m.mapping.Specs(), timestamppb.New(m.clock.end)
		}
	}
	return m.client.SetWatermark(ctx, req)
}

// warningHandler writes the log of the pipeline as warnings of the command, and keeps them for the notes of the result.
type warningHandler struct {
	slog.Handler
	check *mappingCheck
}

// Handle implements slog.Handler.
func (h warningHandler) Handle(_ context.Context, r slog.Record) error {
	text := r.Message
	for a := range r.Attrs {
		text += " (" + a.Key + ": " + a.Value.String() + ")"
	}
	h.check.mu.Lock()
	defer h.check.mu.Unlock()
	h.check.warnings = append(h.check.warnings, text)
	h.check.app.Warnf("%s", text)
	return nil
}

func (m *mappingCheck) report(s *logcheck.Summary, list *spexv1.ListDeviationsResponse, counts ingest.Counts) LogCheckJSON {
	s.Events.OK = max(0, int64(triage.Transitions(list.GetChecked()...))-s.Events.Unchecked-s.Events.New-s.Events.Unclear-s.Events.Forbidden)
	s.Events.Refused += counts.Refused + counts.Dropped() + counts.Effects[client.EffectSkipped]
	out := m.newReport(s, list, cli.MapSlice(m.specs, (*spec.Specification).Proto)...)
	out.File, out.headline, out.Notes = m.mapping.Source.JSONL.File, list.GetSummary().GetHeadline(), append(out.Notes, m.warnings...)
	out.facts = append(out.facts, [2]string{"read", ingestcmd.DescribeRecords(counts)})
	lines := eventlog.Counts{Unit: "record", Read: int(counts.Records), Used: int(counts.Records)}
	for _, p := range []eventlog.Passed{
		{Reason: eventlog.NoActivity, Count: int(counts.Unmatched + counts.UnknownValues)}, {Reason: eventlog.Bad, Count: int(counts.Bad)},
	} {
		if p.Count > 0 {
			lines.Used, lines.Passed = lines.Used-p.Count, append(lines.Passed, p)
		}
	}
	out.Lines = linesToJSON(lines)
	out.MappingCheckJSON = &MappingCheckJSON{Mapping: m.mapping.Name, Records: counts.Records, Steps: counts.Steps}
	out.Deviations = cli.MapSlice(list.GetList(), func(d *spexv1.DeviationInfo) mappingDeviationJSON {
		return mappingDeviationJSON{d.GetId(), d.GetSpec(), d.GetTitle(), d.GetCount(), d.GetLastInstance(), d.GetExplanation()}
	})
	for _, d := range list.GetList() { // no history has a lost step, or the first steps of a very long instance
		if !slices.ContainsFunc(out.Findings, func(g findingGroupJSON) bool { return g.ID == d.GetId() }) && s.Ungrouped == 0 {
			kind := d.GetKind()
			if kind == triage.Step {
				kind = string(logcheck.Forbidden)
			}
			out.Findings = slices.Insert(out.Findings, 0, findingGroupJSON{
				ID: d.GetId(), Known: d.GetState() == triage.Known, Spec: d.GetSpec(), Finding: kind, Rule: d.GetRule(),
				Count: int64(d.GetCount()), Cases: 1, Case: d.GetLastInstance(), Reason: d.GetExplanation(), caption: triage.Caption(d),
			})
		}
	}
	return out
}
