package access

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cluster/gossip"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// CertJSON is the result of spex cert.
type CertJSON struct {
	Cert  string    `json:"cert"`  // the new file with the certificate
	Key   string    `json:"key"`   // the new file with its private key
	Names []string  `json:"names"` // the DNS names and addresses for which it is valid
	Ends  time.Time `json:"ends"`  // when it expires
}

// certOptions are the flags that all commands of spex cert have.
type certOptions struct {
	out, ca string
	days    int
}

// NewCertCommand returns the command spex cert with its subcommands.
func NewCertCommand(a *cli.App) *cobra.Command {
	return cli.GroupCommand(&cobra.Command{
		Use:   "cert COMMAND",
		Short: "Make the certificates of a cluster, for TLS and mTLS",
		Long: `Make the files with which the nodes and clients of a cluster authenticate each other.

Each command but gossip writes a certificate, NAME.crt, and its private key,
NAME.key, which only its owner may read. No command overwrites a file. Keep the key of the
certificate authority (CA) away from the nodes: whoever has it can make certificates.`,
		Example: `  spex cert ca
  spex cert node --host n1.example.com --host 10.0.0.1
  spex cert gossip
  spex cert client billing`,
	}, newCertCACommand(a), newCertNodeCommand(a), newCertClientCommand(a), newCertGossipCommand(a))
}

func (o *certOptions) flags(cmd *cobra.Command, out string, life time.Duration) {
	f := cmd.Flags()
	f.StringVar(&o.out, "out", out, "`name` of the files without .crt and .key; may have a directory")
	f.IntVar(&o.days, "days", int(life/(24*time.Hour)), "`number` of days for which the certificate is valid")
}

// signerFlag adds the flag for the authority that signs.
func (o *certOptions) signerFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&o.ca, "signer", "ca", "`name` of the CA's files without .crt and .key")
}

func (o *certOptions) request(a *cli.App, name string) (tlsfiles.CertRequest, error) {
	const most = 100 * 365
	if o.days < 1 || o.days > most {
		return tlsfiles.CertRequest{}, cli.Usagef("--days %d: use 1 to %d", o.days, most)
	}
	return tlsfiles.CertRequest{Name: name, Life: time.Duration(o.days) * 24 * time.Hour, Now: a.Now()}, nil
}

func newCertCACommand(a *cli.App) *cobra.Command {
	o := &certOptions{}
	cmd := &cobra.Command{
		Use:     "ca",
		Short:   "Make the certificate authority (CA) that signs all certificates of a cluster",
		Example: "  spex cert ca",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			r, err := o.request(a, "")
			if err != nil {
				return err
			}
			p, err := tlsfiles.NewAuthority(r)
			return o.write(a, p, err)
		},
	}
	o.flags(cmd, "ca", tlsfiles.AuthorityLife)
	return cmd
}

func newCertNodeCommand(a *cli.App) *cobra.Command {
	o := &certOptions{}
	var cluster string
	var hosts []string
	cmd := &cobra.Command{
		Use:   "node",
		Short: "Make a certificate for one node, or for all nodes together",
		Long: `Make a certificate for one node, or one that all nodes share.

It has the names and addresses of --host, by which clients check the node, and
node.CLUSTER.spex, by which the nodes of a cluster authenticate each other. It serves for
--tls-cert and for --peer-tls-cert.

A certificate from your own CA needs the same DNS name, and the extended key usages
serverAuth and clientAuth. Append any intermediate certificates to its file.`,
		Example: "  spex cert node --host 10.0.0.1 --host 10.0.0.2 --host 10.0.0.3",
		Args:    cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			if err := gossip.CheckName("--cluster", cluster); err != nil {
				return cli.Usagef("%v", err)
			}
			for _, h := range hosts {
				if net.ParseIP(h) == nil && (h == "" || strings.ContainsAny(h, ":/ ")) {
					return cli.Usagef("--host %q: give a name or an IP address, without a port", h)
				}
			}
			r, err := o.request(a, "node of "+cluster)
			if err != nil {
				return err
			}
			r.Hosts = hosts
			ca, err := tlsfiles.LoadPair(o.ca+".crt", o.ca+".key")
			if err != nil {
				return noAuthority(err)
			}
			p, err := ca.Node(r, cluster)
			return o.write(a, p, err)
		},
	}
	cmd.Flags().StringVar(&cluster, "cluster", "spex", "`name` of the cluster, as in spex server")
	cmd.Flags().StringSliceVar(&hosts, "host", []string{"localhost", "127.0.0.1"}, "`name` or IP address at which clients reach the node, repeatable")
	o.signerFlag(cmd)
	o.flags(cmd, "node", tlsfiles.LeafLife)
	return cmd
}

func newCertClientCommand(a *cli.App) *cobra.Command {
	o := &certOptions{}
	cmd := &cobra.Command{
		Use:   "client NAME",
		Short: "Make a certificate for a program that connects to the cluster",
		Long: `Make a certificate for a program that connects to the cluster. NAME is the name by
which the nodes know the program. Nodes refuse such a certificate between each other.

Give the program the two files in SPEX_CERT and SPEX_KEY, and give the nodes the CA in
--tls-client-ca. 'spex token create NAME --certificate' grants the program a role. With
your own CA, NAME is the certificate's common name, or else its first DNS name. If a
caller also sends a token, the token counts.`,
		Example: "  spex cert client billing",
		Args:    cli.ExactArgs("NAME"),
		RunE: func(_ *cobra.Command, args []string) error {
			if err := gossip.CheckName("NAME", args[0]); err != nil {
				return cli.Usagef("%v", err)
			}
			r, err := o.request(a, args[0])
			if err != nil {
				return err
			}
			ca, err := tlsfiles.LoadPair(o.ca+".crt", o.ca+".key")
			if err != nil {
				return noAuthority(err)
			}
			if o.out == "" {
				o.out = args[0]
			}
			p, err := ca.Client(r)
			return o.write(a, p, err)
		},
	}
	o.signerFlag(cmd)
	o.flags(cmd, "", tlsfiles.LeafLife)
	cmd.Flags().Lookup("out").Usage += "; empty: NAME"
	return cmd
}

func noAuthority(err error) error {
	return fmt.Errorf("the authority cannot sign: %w (make one with 'spex cert ca', or name its files with --signer)", err)
}

// write writes the two files, and says until when the certificate is valid.
func (o *certOptions) write(a *cli.App, p tlsfiles.Pair, err error) error {
	if err != nil {
		return err
	}
	out := filepath.Clean(o.out)
	result := CertJSON{Cert: out + ".crt", Key: out + ".key", Names: append([]string{}, p.Leaf.DNSNames...), Ends: p.Leaf.NotAfter.UTC()}
	for _, ip := range p.Leaf.IPAddresses {
		result.Names = append(result.Names, ip.String())
	}
	if err := p.Write(result.Cert, result.Key); err != nil {
		return err
	}
	return a.Emit(result, func(w io.Writer, paint cli.Painter) {
		var l cli.Pairs
		l.Add("certificate", result.Cert)
		l.Add("private key", result.Key)
		if len(result.Names) > 0 {
			l.Add("names", strings.Join(result.Names, ", "))
		}
		l.Add("valid until", cli.ShowSecond(result.Ends))
		l.Write(w, paint)
	})
}
