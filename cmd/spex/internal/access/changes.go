package access

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// changeJSON is a change in JSON.
type changeJSON struct {
	Time      time.Time `json:"time"` // when the change was made
	Principal string    `json:"principal"`
	Address   string    `json:"address"`   // where the call came from
	Action    string    `json:"action"`    // what was done, such as `token revoked`
	Namespace string    `json:"namespace"` // empty for a change of the cluster
	Subject   string    `json:"subject"`   // what was changed
	Detail    string    `json:"detail"`    // more about the change; may be empty
}

// NewChangesCommand returns the command that shows who changed what.
func NewChangesCommand(a *cli.App) *cobra.Command {
	var (
		all   bool
		since time.Duration
		limit uint32
	)
	cmd := &cobra.Command{
		Use:   "changes",
		Short: "Show the audit log: who changed specifications, models, settings, nodes and tokens",
		Long: `Show the audit log: who changed specifications, models and reviews of the
namespace, newest first; with --all also settings, nodes, shards, tokens and other
namespaces. The records stay when what they are about is deleted.`,
		Example: "  spex changes --all --since 168h",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			filter := client.ChangeFilter{AllNamespaces: all, Limit: limit}
			if since > 0 {
				filter.Since = a.Now().Add(-since)
			}
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.Changes(cmd.Context(), filter)
				if err != nil {
					return err
				}
				list := []changeJSON{}
				for _, ch := range resp.GetChanges() {
					list = append(list, changeJSON{ch.GetTime().AsTime(), ch.GetPrincipal(), ch.GetAddress(), ch.GetAction(), ch.GetNamespace(), ch.GetSubject(), ch.GetDetail()})
				}
				err = a.Emit(list, func(w io.Writer, p cli.Painter) { drawChanges(w, p, list, all) })
				if resp.GetTruncated() {
					a.Notef("Only the newest %d are shown: raise --limit.", len(list))
				}
				return err
			})
		},
	}
	f := cmd.Flags()
	f.BoolVar(&all, "all", false, "also changes of the cluster and of other namespaces")
	f.Var((*cli.Duration)(&since), "since", "only changes within this `time`, for example 24h or 7d")
	f.Uint32Var(&limit, "limit", 100, "at most this `number`, up to 1000")
	return cmd
}

func drawChanges(w io.Writer, p cli.Painter, list []changeJSON, all bool) {
	switch {
	case len(list) == 0 && all:
		cli.Println(w, "No changes.")
		return
	case len(list) == 0:
		cli.Println(w, "No changes in this namespace. --all shows those of the whole cluster.")
		return
	}
	t := cli.NewTable("TIME", "WHO", "FROM", "WHAT", "SUBJECT", "DETAIL")
	for _, c := range list {
		subject := c.Subject
		if all && c.Namespace != "" {
			subject = c.Namespace + "/" + subject
		}
		t.Row(cli.ShowSecond(c.Time), c.Principal, c.Address, c.Action, subject, c.Detail)
	}
	t.Write(w, p)
}

func drawTokens(w io.Writer, p cli.Painter, tokens []*spexv1.TokenInfo, now time.Time) {
	if len(tokens) == 0 {
		cli.Println(w, "No tokens.")
		return
	}
	t := cli.NewTable("ID", "NAME", "GRANTS", "CREATED", "BY", "EXPIRES")
	for _, token := range tokens {
		expires := "never"
		if at := token.GetExpiresAt(); at != nil {
			if expires = cli.ShowSecond(at.AsTime()); !at.AsTime().After(now) {
				expires += " (expired)"
			}
		}
		t.Row(token.GetId(), token.GetName(), auth.FormatGrants(token.GetGrants()), cli.ShowSecond(token.GetCreatedAt().AsTime()), token.GetCreatedBy(), expires)
	}
	t.Write(w, p)
}
