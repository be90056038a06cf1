package serve

import (
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/access"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/wire/tlsfiles"
)

// devCluster is the name of the cluster of spex dev.
const devCluster = "dev"

// makeSecrets makes the files with which the nodes of spex dev use TLS. They are new at each start, and
// so are valid whatever the directory has.
func (o *devOptions) makeSecrets(dir, host string, now time.Time) error {
	ca, err := tlsfiles.NewAuthority(tlsfiles.CertRequest{Now: now})
	if err != nil {
		return err
	}
	node, err := ca.Node(tlsfiles.CertRequest{Name: "spex dev", Hosts: []string{"localhost", "127.0.0.1", "::1", host}, Now: now}, devCluster)
	if err != nil {
		return err
	}
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o700)); err != nil {
		return err
	}
	o.tls = server.TLS{Cert: filepath.Join(dir, "node.crt"), Key: filepath.Join(dir, "node.key"), PeerCA: filepath.Join(dir, "ca.crt"), GossipKeys: filepath.Join(dir, "gossip.keys")}
	return errors.Join(node.Write(o.tls.Cert, o.tls.Key), tlsfiles.CreatePair(o.tls.PeerCA, ca.Cert, 0o644), tlsfiles.CreatePair(o.tls.GossipKeys, access.NewGossipKey(), 0o600))
}

// clientFiles returns the files of clients, and nil if the cluster speaks plain text.
func (o *devOptions) clientFiles() *client.TLSFiles {
	if !o.secure {
		return nil
	}
	return &client.TLSFiles{CA: o.tls.PeerCA}
}

func (o *devOptions) scheme() string {
	if o.secure {
		return "https"
	}
	return "http"
}

// printExports prints what a terminal needs to use a cluster with TLS.
func (o *devOptions) printExports(a *cli.App, nodes []*server.Server) {
	if !o.secure {
		return
	}
	ca, err := filepath.Abs(o.tls.PeerCA)
	if err != nil {
		ca = o.tls.PeerCA
	}
	exports := "SPEX_ADDR=" + nodes[0].Addr() + " SPEX_CA=" + ca
	if url := o.url(nodes[0]); url != "" {
		exports += " SPEX_URL=" + url
	}
	cli.Printf(a.Stdout, "For other terminals:\n  export %s\n", exports)
}
