package access

import (
	"crypto/rand"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth"
	spexv1 "github.com/spexio/spex/proto/spex/v1"
)

// NewTokenCommand returns the command for tokens.
func NewTokenCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "token COMMAND",
		Short: "Manage the tokens and roles for authentication",
		Long: `Manage the tokens with which people and programs call a cluster that runs with
--auth on. Commands read their own token from the file of SPEX_TOKEN_FILE, or
from SPEX_TOKEN.`,
	}, newTokenGenerateCommand(a), newTokenCreateCommand(a), newTokenListCommand(a), newTokenRevokeCommand(a), newTokenWhoamiCommand(a))
}

func newTokenGenerateCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "generate",
		Short: "Print a new token for --admin-token-file or --grants-file",
		Long: `Print a new token for --admin-token-file, or for a file that --grants-file names.
The command asks no node.

A token file has one token a line. In --admin-token-file, a name may follow the token.
The grants file has lines NAME FILE GRANT..., where a relative FILE is beside the
grants file. A line that begins with # is a comment.

Nodes read these files again every five seconds. To revoke a token, remove it from its
file. Deleting the grants file, or making a file unreadable, revokes nothing.

To rotate a token, append the new one. Then move it to the first line, which clients
use. Then remove the old one. Let each change reach all nodes and clients first.`,
		Example: "  (umask 077; spex token generate > admin.token)",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			var random [auth.RandomBytes]byte
			_, _ = rand.Read(random[:]) // never fails
			text, _ := auth.NewToken(random)
			return a.Emit(generatedJSON{Token: text}, func(w io.Writer, _ cli.Painter) { cli.Printf(w, "%s\n", text) })
		},
	}
}

func newTokenCreateCommand(a *cli.App) *cobra.Command {
	var (
		grants      []string
		expires     time.Duration
		certificate bool
	)
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token, or set the grants of a certificate",
		Long: `Create a token for NAME, and print it. Nobody can read it again later: the
cluster keeps only a hash.

A grant is ROLE:NAMESPACE, or ROLE:NAMESPACE/SPEC,SPEC for some specifications
and their instances alone; the namespace * means all. The roles are reader,
writer, owner, backup, operator and admin; the last three need no namespace.`,
		Example: `  spex token create billing --grant writer:shop
  spex token create ann --grant owner:shop/order --grant 'reader:*' --expires 720h`,
		Args: cli.ExactArgs("NAME"),
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &spexv1.CreateTokenRequest{Name: args[0], Certificate: certificate}
			for _, text := range grants {
				g, err := auth.ParseGrant(text)
				if err != nil {
					return cli.Usagef("--grant: %v", err)
				}
				req.Grants = append(req.Grants, g)
			}
			if len(grants) == 0 {
				return cli.Usagef("--grant is missing: for example --grant writer:shop")
			}
			if expires != 0 {
				req.ExpiresAt = timestamppb.New(a.Now().Add(expires))
			}
			err := a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.CreateToken(cmd.Context(), req)
				if err != nil {
					return err
				}
				out := createdJSON{tokenOf(resp.GetInfo()), resp.GetToken()}
				return a.Emit(out, func(w io.Writer, _ cli.Painter) {
					if out.Token == "" {
						cli.Printf(w, "callers with the certificate %s have %s\n", out.Name, auth.FormatGrants(resp.GetInfo().GetGrants()))
						return
					}
					cli.Printf(w, "%s\n", out.Token)
				})
			})
			if err == nil {
				noteUnknownNames(cmd.Context(), a, req.GetGrants())
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringArrayVar(&grants, "grant", nil, "`grant` of the token; repeat it for several")
	f.Var((*cli.Duration)(&expires), "expires", "`time` after which the token ends, for example 30d (default: never)")
	f.BoolVar(&certificate, "certificate", false, "the grants are for client certificates with this name, and there is no token")
	return cmd
}

// tokenJSON is a token in JSON, without its secret.
type tokenJSON struct {
	ID        string     `json:"id"`                   // the argument of `spex token revoke`
	Name      string     `json:"name"`                 // its holder
	Grants    []string   `json:"grants"`               // such as `writer:shop`
	CreatedAt time.Time  `json:"created_at"`           // when it was created
	CreatedBy string     `json:"created_by"`           // who created it
	ExpiresAt *time.Time `json:"expires_at,omitempty"` // absent if it never expires
}

// generatedJSON is the result of spex token generate.
type generatedJSON struct {
	Token string `json:"token"` // the secret
}

// createdJSON is the result of spex token create.
type createdJSON struct {
	tokenJSON
	Token string `json:"token,omitempty"` // the secret; absent with `--certificate`
}

// revokedJSON is the result of spex token revoke.
type revokedJSON struct {
	ID      string `json:"id"`      // the id of the token
	Revoked bool   `json:"revoked"` // always true: the command fails if there is no such token
}

// callerJSON is the result of spex token whoami.
type callerJSON struct {
	Grants    []string `json:"grants"` // such as `writer:shop`
	Open      bool     `json:"open"`   // the server admits every caller
	Principal string   `json:"principal"`
}

func tokenOf(t *spexv1.TokenInfo) tokenJSON {
	out := tokenJSON{ID: t.GetId(), Name: t.GetName(), CreatedAt: t.GetCreatedAt().AsTime(), CreatedBy: t.GetCreatedBy(), Grants: []string{}}
	for _, g := range t.GetGrants() {
		out.Grants = append(out.Grants, auth.FormatGrant(g))
	}
	if t.GetExpiresAt() != nil {
		at := t.GetExpiresAt().AsTime()
		out.ExpiresAt = &at
	}
	return out
}

func newTokenListCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "list",
		Short: "List the tokens, without their secrets",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.ListTokens(cmd.Context())
				if err != nil {
					return err
				}
				list := []tokenJSON{}
				for _, t := range resp.GetTokens() {
					list = append(list, tokenOf(t))
				}
				return a.Emit(list, func(w io.Writer, p cli.Painter) { drawTokens(w, p, resp.GetTokens(), a.Now()) })
			})
		},
	}
}

func newTokenRevokeCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token, or the grants of a certificate",
		Long: `Revoke a token, or the grants of a certificate. 'spex token list' shows the ids.
Streams and watches of its holder end within a minute. To revoke a token of
--admin-token-file or --grants-file, remove it from its file.`,
		Args: cli.ExactArgs("ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.RevokeToken(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				if !resp.GetRevoked() {
					return fmt.Errorf("there is no token %s: 'spex token list' shows the ids", args[0])
				}
				return a.Emit(revokedJSON{ID: args[0], Revoked: true}, func(w io.Writer, _ cli.Painter) { cli.Printf(w, "revoked %s\n", args[0]) })
			})
		},
	}
}

func newTokenWhoamiCommand(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "whoami",
		Short: "Show who the cluster takes you for, and your grants",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.WithClient(cmd.Context(), func(c *client.Client) error {
				resp, err := c.Caller(cmd.Context())
				if err != nil {
					return err
				}
				out := callerJSON{Principal: resp.GetPrincipal(), Grants: tokenOf(&spexv1.TokenInfo{Grants: resp.GetGrants()}).Grants, Open: resp.GetOpen()}
				return a.Emit(out, func(w io.Writer, _ cli.Painter) {
					if resp.GetOpen() {
						cli.Printf(w, "%s: the server admits every caller\n", resp.GetPrincipal())
						return
					}
					cli.Printf(w, "%s: %s\n", resp.GetPrincipal(), auth.FormatGrants(resp.GetGrants()))
				})
			})
		},
	}
}
