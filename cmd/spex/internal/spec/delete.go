package spec

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/view"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// countWithin limits the time to count the instances before a specification is deleted.
const countWithin = 5 * time.Second

func newSpecDeleteCommand(a *cli.App) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "delete NAME",
		Short: "Delete a specification",
		Long: `Delete a specification with its reviews, and its learned model if it has one. Existing
instances stay, and their steps are judged as before; no new instance can begin.

Deviations that happen after the deletion stay listed. To clear them, apply the specification
and delete it again. If you apply it again, its version numbers continue, and 'spex ingest'
repeats the records that it has read only with --read-again.

The command lists on stderr what goes and what stays: at a terminal before it asks for
confirmation, and with --yes, or in a script, after the deletion.`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			// The client prints no notice about slow servers: the command may be waiting for the answer
			// of a person.
			return a.WithQuietClient(cmd.Context(), max(a.Options.Timeout/3, cli.MinAttempt), func(c *client.Client) error {
				return deleteSpec(cmd.Context(), a, c, args[0], yes)
			})
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "do not ask for confirmation")
	return cmd
}

func deleteSpec(ctx context.Context, a *cli.App, c *client.Client, name string, yes bool) error {
	goes := describeDeletion(ctx, c, name)
	asks := goes != "" && !yes && a.AsksPeople()
	if asks {
		a.Notef("%s", goes)
		sure, err := a.Confirm(ctx, fmt.Sprintf("Delete the specification %q of the namespace %q?", name, a.Namespace()))
		if err != nil {
			return err
		}
		if !sure {
			return cli.AnswerNo("nothing is deleted")
		}
	}
	resp, err := c.DeleteSpecification(ctx, name)
	if err != nil {
		return err
	}
	if goes != "" && !asks { // the servers could have refused
		a.Notef("%s", goes)
	}
	out := specDeletedJSON{Name: name, Deleted: true, CatalogIndex: resp.GetCatalogIndex()}
	return a.Emit(out, func(w io.Writer, _ cli.Painter) { cli.Printf(w, "deleted %s\n", out.Name) })
}

// describeDeletion returns what a deletion removes and what stays, as far as the servers answer. It is
// empty if there is no such specification.
func describeDeletion(ctx context.Context, c *client.Client, name string) cli.Painted {
	list, err := c.FindSpecifications(ctx, &spexv1.ListSpecificationsRequest{WithoutDeviations: true})
	if err != nil {
		return "" // the deletion itself reports the error, if there still is one
	}
	for _, s := range list.GetSpecifications() {
		if s.GetName() == name {
			return cli.Sprintf("%s version %d goes with %s%s.\n%s", name, s.GetVersion(), contentOf(ctx, c, SpecInfoToJSON(s)), reviewsOf(ctx, c, name), instancesThatStay(ctx, c, name))
		}
	}
	return ""
}

// contentOf returns the transitions that go with a specification.
func contentOf(ctx context.Context, c *client.Client, s specInfoJSON) string {
	if !s.hasModel() || s.Model.Mode == "absent" {
		return "its " + cli.Plural(s.Transitions, "transition")
	}
	n := int(s.Model.Transitions)
	if s.Model.Mode != "sealed" { // the list lacks what the shards have learned and not handed over yet
		ctx, cancel := context.WithTimeout(ctx, countWithin)
		defer cancel()
		m, err := c.ReadModel(ctx, &spexv1.GetModelRequest{Spec: s.Name, SpecVersion: s.Version})
		if err != nil || len(m.GetFailures()) > 0 {
			return fmt.Sprintf("its %s model", s.Model.Mode)
		}
		n = len(m.GetTransitions())
	}
	return fmt.Sprintf("its %s model of %s", s.Model.Mode, cli.Plural(n, "transition"))
}

// reviewsOf returns how many reviews of deviations the history of the model has. It is empty if there
// are none.
func reviewsOf(ctx context.Context, c *client.Client, name string) string {
	history, err := c.ModelHistory(ctx, name, 0, view.MaxModelEvents)
	if err != nil {
		return " and its reviews"
	}
	n := 0
	for _, e := range history.GetEvents() {
		switch e.GetKind() {
		case typesv1.ModelEventKind_MODEL_EVENT_KIND_ACCEPTED, typesv1.ModelEventKind_MODEL_EVENT_KIND_REJECTED:
			n += len(e.GetTransitions())
		}
	}
	switch {
	case history.GetTruncated():
		return fmt.Sprintf(" and %d or more reviews", n)
	case n == 0:
		return ""
	}
	return " and " + cli.Plural(n, "review")
}

func instancesThatStay(ctx context.Context, c *client.Client, name string) string {
	const fate = "and are judged as before; no new one can begin."
	ctx, cancel := context.WithTimeout(ctx, countWithin)
	defer cancel()
	n, err := countInstancesOf(ctx, c, name)
	switch {
	case err != nil && n == 0:
		return "Its instances, which could not be counted, stay " + fate
	case err != nil:
		return fmt.Sprintf("%d or more instances stay %s", n, fate)
	case n == 0:
		return "It has no instances."
	case n == 1:
		return "1 instance stays and is judged as before; no new one can begin."
	}
	return fmt.Sprintf("%d instances stay %s", n, fate)
}

// countInstancesOf returns how many instances a specification has, and with an error how many at least.
func countInstancesOf(ctx context.Context, c *client.Client, name string) (uint64, error) {
	counts, err := c.Count(ctx, client.CountFilter{Spec: name, Limit: 1})
	return counts.GetInstances(), err
}
