package cli

import (
	"cmp"

	"github.com/spf13/pflag"

	"github.com/spexio/spex/client"
)

// SystemCA is the value of --ca for servers whose certificates come from a public authority.
const SystemCA = "system"

// tlsFlags adds the flags for connections with TLS.
func (a *App) tlsFlags(f *pflag.FlagSet) {
	t := &a.Options.tls
	f.StringVar(&t.CA, "ca", "", "connect with TLS, and trust the certificate authorities in this PEM `file`; "+SystemCA+": those of this machine (env SPEX_CA)")
	f.StringVar(&t.Cert, "cert", "", "PEM `file` with the certificate of this client, for mTLS (env SPEX_CERT)")
	f.StringVar(&t.Key, "key", "", "PEM `file` with the private key of --cert (env SPEX_KEY)")
	f.StringVar(&t.ServerName, "server-name", "", "`name` that the certificates of the servers have, if it is not the host of --addr (env SPEX_SERVER_NAME)")
}

// TLSFiles returns the files for connections with TLS: those of the flags, else those of the
// environment. It returns nil if there are none: connections are plain text then.
func (a *App) TLSFiles() *client.TLSFiles {
	t := a.Options.tls
	t.CA = cmp.Or(t.CA, a.Env("SPEX_CA"))
	t.Cert = cmp.Or(t.Cert, a.Env("SPEX_CERT"))
	t.Key = cmp.Or(t.Key, a.Env("SPEX_KEY"))
	t.ServerName = cmp.Or(t.ServerName, a.Env("SPEX_SERVER_NAME"))
	if t == (client.TLSFiles{}) {
		return nil
	}
	if t.CA == SystemCA {
		t.CA = ""
	}
	return &t
}
