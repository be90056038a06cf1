package logs

import (
	"cmp"
	"context"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/cli"
	ingestcmd "github.com/spexio/spex/cmd/spex/internal/ingest"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/serve"
	"github.com/spexio/spex/cmd/spex/internal/suite"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/ingest"
	"github.com/spexio/spex/internal/ingest/mapping"
	"github.com/spexio/spex/internal/text/wording"
	"github.com/spexio/spex/internal/verdict/triage"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
	"github.com/spexio/spex/spec"
)

const mappingHelp = `
A first file that ends in .yaml or .yml is a mapping of 'spex ingest' for JSON Lines. Give a
file for each of its specifications. The results and the exit status are those of 'spex ingest
--fail-on-deviation' in an empty cluster, so deadlines count until now, or until --until. The
only other options are --fail-on-unchecked and --number-ids.
`

// MappingCheckJSON is the result of checking the records of a mapping.
type MappingCheckJSON struct {
	Summary    view.VerdictJSON       `json:"summary"`    // the deviations in one line, and what was not checked
	Mapping    string                 `json:"mapping"`    // its name
	Records    int64                  `json:"records"`    // records that were read
	Steps      int64                  `json:"steps"`      // the steps that they gave
	Deviations []mappingDeviationJSON `json:"deviations"` // the worst first
}

// mappingDeviationJSON is one kind of deviation.
type mappingDeviationJSON struct {
	ID       string `json:"id"`       // the id that the deviation has in a cluster
	Spec     string `json:"spec"`     // the name of its specification
	Title    string `json:"title"`    // what deviates
	Count    uint64 `json:"count"`    // how often it has happened
	Instance string `json:"instance"` // the last instance that had it
	Reason   string `json:"reason"`   // what is wrong
}

// mappingCheck is one run of log check with a mapping. It ingests into a temporary node, so its verdicts are those of a server.
type mappingCheck struct {
	app     *cli.App
	mapping *mapping.Mapping
	specs   []*spec.Specification
	gates   view.Gates
	// until is zero without --until.
	until time.Time
}

// beginsWithMapping tells a mapping and its specifications from a specification that stands before its log by mistake.
func beginsWithMapping(args []string) bool {
	return len(args) > 1 && inputs.NamesSpec(args[0]) && inputs.NamesSpec(args[1])
}

func (c *logCheck) runMapping(cmd *cobra.Command, a *cli.App, path string, specFiles []string) (err error) {
	cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && !slices.Contains([]string{"fail-on-unchecked", "until", "number-ids"}, f.Name) {
			err = cli.Usagef("--%s is for event logs, and %s is a mapping", f.Name, path)
		}
	})
	if err != nil {
		return err
	}
	if err := c.check(); err != nil {
		return err
	}
	m := mappingCheck{app: a, gates: view.Gates{Deviation: true, Unchecked: c.unchecked}, until: c.end}
	if err := m.load(path, specFiles); err != nil {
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
	if err := node.Apply(ctx, m.app, m.specs); err != nil {
		return err
	}
	c, err := node.Dial(ctx, m.app.Namespace())
	if err != nil {
		return err
	}
	defer c.Close()
	counts, err := m.ingest(ctx, c)
	if err != nil {
		return err
	}
	list, err := suite.FinalList(ctx, m.app, c)
	if err != nil {
		return err
	}
	return m.report(counts, list)
}

func (m *mappingCheck) ingest(ctx context.Context, c *client.Client) (ingest.Counts, error) {
	options, err := ingestcmd.PipelineOptions(m.app, m.mapping, inputs.LogOptions{Level: "warn", Format: "text"})
	if err != nil {
		return ingest.Counts{}, err
	}
	options.Cluster, options.Relaying, options.SetWatermark = c, c, c.SetWatermark
	if !m.until.IsZero() {
		options.SetWatermark = func(ctx context.Context, req *spexv1.SetWatermarkRequest) (*spexv1.SetWatermarkResponse, error) {
			req.ReadUntil = nil
			if len(req.Specs) == 0 { // the input has ended, and the run would remove its watermark
				req.Specs, req.ReadUntil = m.mapping.Specs(), timestamppb.New(m.until)
			}
			return c.SetWatermark(ctx, req)
		}
	}
	counts, err := ingestcmd.RunPipeline(ctx, m.app, options, "", true)
	return counts, cmp.Or(ctx.Err(), err) // a part of the input has no verdict
}

// report prints the result, and returns an error if the exit status must not be 0.
func (m *mappingCheck) report(counts ingest.Counts, list *spexv1.ListDeviationsResponse) error {
	// The source is behind only by --until. The headline says so, and no gate fails for it.
	list.BlindSpots = slices.DeleteFunc(list.BlindSpots, func(b *spexv1.BlindSpot) bool { return b.GetKind() == triage.SourceBehind })
	list.Summary.Gate = triage.Decide(triage.Gates{Deviation: true}, triage.Scope{}, list).Text()
	list.Summary.UncheckedGate = triage.Decide(triage.Gates{Unchecked: true}, triage.Scope{}, list).Text()
	out := MappingCheckJSON{Summary: view.VerdictToJSON(list), Mapping: m.mapping.Name, Records: counts.Records, Steps: counts.Steps}
	out.Deviations = cli.MapSlice(list.GetList(), func(d *spexv1.DeviationInfo) mappingDeviationJSON {
		return mappingDeviationJSON{d.GetId(), d.GetSpec(), d.GetTitle(), d.GetCount(), d.GetLastInstance(), d.GetExplanation()}
	})
	err := m.app.Emit(out, func(w io.Writer, p cli.Painter) {
		cli.Printf(w, "%s\n\n", ingestcmd.DescribeRecords(counts))
		view.DrawDeviations(w, p, list, view.ListStyle{ShowSpec: len(m.specs) > 1, Final: true})
	})
	if err != nil {
		return err
	}
	if m.until.IsZero() && slices.ContainsFunc(list.GetList(), triage.MissesDeadline) {
		m.app.Notef("Deadlines count until now. If the records are complete only until an earlier time, give --until.")
	}
	return cmp.Or(ingestcmd.CheckCounts(m.gates, counts), m.gates.Check(list.Summary))
}
