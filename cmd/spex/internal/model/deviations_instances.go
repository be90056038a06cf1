package model

import (
	"cmp"
	"context"
	"errors"
	"io"
	"math"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	"github.com/spexio/spex/internal/node/api"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// affectedListJSON is the document of `spex deviations instances`.
type affectedListJSON struct {
	Affected  affectedCountsJSON `json:"affected"`  // how many instances the deviation has
	Instances []affectedJSON     `json:"instances"` // the newest first
}

// affectedJSON is an instance of a deviation.
type affectedJSON struct {
	ID       string            `json:"id"`             // its identifier
	State    string            `json:"state"`          // its present state
	Meta     map[string]string `json:"meta,omitempty"` // its metadata
	Time     view.JSONTime     `json:"time"`           // when the deviation first happened to it
	Findings uint64            `json:"findings"`       // how often it has happened to it
	Seq      uint64            `json:"seq"`            // the offending step; 0 if the history has none
	Race     string            `json:"race,omitempty"` // set if that step is likely to have raced with another
	view.ProvenanceJSON
}

func newAffectedCommand(a *cli.App) *cobra.Command {
	var req spexv1.ListAffectedRequest
	var limit int
	cmd := &cobra.Command{
		Use:   "instances DEVIATION",
		Short: "List all instances that a deviation has affected",
		Long: `List the instances of one deviation, the newest first, with the offending step and where it came
from. The last line says how many were pruned, deleted or erased since. For a possible
deviation, the instance with the latest step stands first, and there is no --csv.

--csv also has metadata and data, and needs little memory for a list of any length. A text that
a spreadsheet would take for a formula gets a leading apostrophe there; -o json has the exact text.
The column likely_race looks at one instance alone. Correct instances may have such steps too,
so read 'spex deviations DEVIATION' first.`,
		Example: `  spex deviations instances 3f2a91c07e --limit 20
  spex deviations instances 3f2a91c07e --csv > repair.csv`,
		Args: cli.RangeArgs(1, "DEVIATION"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Id = args[0]
			if err := api.CheckAffected(&req); err != nil {
				return cli.Usagef("%v", api.ErrorOf(err).Message)
			}
			if limit < 0 {
				return cli.Usagef("--limit must not be negative")
			}
			if req.Csv && (limit > 0 || a.Options.Output == cli.OutputJSON) {
				return cli.Usagef("--csv exports the whole list as CSV: leave out --limit and -o json")
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				limit := cmp.Or(limit, math.MaxInt)
				err := listAffected(cmd.Context(), a, c, &req, limit)
				if !errors.Is(err, client.ErrDeviationNotFound) {
					return err
				}
				line, failed := findPossible(cmd.Context(), a, c, req.Id)
				if line == nil {
					return cmp.Or(failed, err)
				}
				if req.Csv {
					return cli.Usagef("%s is a possible deviation, which has no CSV: use -o json", req.Id)
				}
				return listPossible(cmd.Context(), a, c, line, limit)
			})
		},
	}
	cmd.Flags().BoolVar(&req.Csv, "csv", false, "print the list as CSV")
	cmd.Flags().IntVar(&limit, "limit", 0, "list at most this many; 0: all")
	return cmd
}

func listAffected(ctx context.Context, a *cli.App, c *client.Client, req *spexv1.ListAffectedRequest, limit int) error {
	var counts *spexv1.AffectedCounts
	list := []affectedJSON{}
	for more := true; more && len(list) < limit; {
		req.PageSize = uint32(min(limit-len(list), client.MaxPage))
		page, err := c.ListAffected(ctx, req)
		if err != nil {
			return err
		}
		if req.Csv {
			if err := writeCSV(a, page.GetCsv()); err != nil {
				return err
			}
		}
		counts = cmp.Or(counts, page.GetAffected())
		list = append(list, cli.MapSlice(page.GetInstances(), affectedToJSON)...)
		req.PageToken = page.GetNextPageToken()
		more = req.PageToken != ""
	}
	if req.Csv {
		a.Notef("%s", counts.GetText())
		return nil
	}
	return emitAffected(a, counts, list)
}

func emitAffected(a *cli.App, counts *spexv1.AffectedCounts, list []affectedJSON) error {
	return a.Emit(affectedListJSON{affectedCountsToJSON(counts), list}, func(w io.Writer, p cli.Painter) {
		drawAffected(w, p, list)
		cli.Printf(w, "%s\n", counts.GetText())
	})
}

func writeCSV(a *cli.App, rows string) error {
	return a.WriteDocument(func(w io.Writer) error {
		_, err := w.Write([]byte(rows))
		return err
	})
}

func affectedToJSON(a *spexv1.AffectedInstance) affectedJSON {
	return affectedJSON{
		ID: a.GetId(), State: a.GetState(), Meta: a.GetMeta(), Time: view.TimeJSON(a.GetTime()), Findings: a.GetFindings(),
		Seq: a.GetStep().GetSeq(), Race: a.GetRace().GetText(), ProvenanceJSON: view.ProvenanceToJSON(a.GetStep()),
	}
}

func drawAffected(w io.Writer, p cli.Painter, list []affectedJSON) {
	if len(list) == 0 {
		return
	}
	t := cli.NewTable("INSTANCE", "STATE", "STEP", "TIME", "FROM")
	for _, a := range list {
		var step any = a.Seq
		if a.Seq == 0 {
			step = "-"
		}
		t.Row(a.ID, a.State, step, cli.ShowSecond(a.Time.Time()), cmp.Or(a.ShowSender(), "-"))
		view.AddNotes(t, a.Race)
	}
	t.Write(w, p)
	cli.Println(w, "")
}
