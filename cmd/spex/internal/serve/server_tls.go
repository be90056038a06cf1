package serve

import (
	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/server"
)

// tlsFlags are the flags for the files that protect the listeners of a server.
func tlsFlags(f *pflag.FlagSet, t *server.TLS) {
	f.StringVar(&t.Cert, "tls-cert", "", "PEM `file` with the certificate for clients, over gRPC and HTTP; empty: plain text")
	f.StringVar(&t.Key, "tls-key", "", "PEM `file` with the private key of --tls-cert")
	f.StringVar(&t.ClientCA, "tls-client-ca", "", "PEM `file` with the certificate authorities of clients' certificates (mTLS); a client needs none, but one that it sends is verified")
	f.StringVar(&t.PeerCert, "peer-tls-cert", "", "PEM `file` with the certificate for other nodes; empty: --tls-cert, if there is --peer-tls-ca")
	f.StringVar(&t.PeerKey, "peer-tls-key", "", "PEM `file` with the private key of --peer-tls-cert")
	f.StringVar(&t.PeerCA, "peer-tls-ca", "", "PEM `file` with the certificate authorities for mTLS between nodes; empty: plain text between nodes")
	f.StringVar(&t.GossipKeys, "gossip-keys", "", "`file` with the keys of gossip, one a line in base64: the first encrypts, all decrypt; empty: plain text")
	f.StringVar((*string)(&t.Upgrade), "tls-upgrade", "", "`step` of a running cluster on its way to TLS: accept, dial or clients; empty: done")
}

// checkTLS returns an error about the flags of tlsFlags. The server checks the files.
func checkTLS(t *server.TLS) error {
	switch t.Upgrade {
	case server.UpgradeAccept, server.UpgradeDial, server.UpgradeClients, server.UpgradeDone:
		return nil
	}
	return cli.Usagef("--tls-upgrade %q: use accept, dial or clients, or leave it out when all use TLS", t.Upgrade)
}

// takeHangup makes SIGHUP read the files again, if the server has any. A server without such files ends
// with SIGHUP, the loss of its terminal.
func takeHangup(a *cli.App, s *server.Server, t *server.TLS) {
	if *t != (server.TLS{}) && a.TakeHangup != nil {
		a.TakeHangup(s.Reload)
	}
}
