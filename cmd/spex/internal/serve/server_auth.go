package serve

import (
	"github.com/spf13/pflag"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/auth/guard"
	"github.com/spexio/spex/internal/server"
)

// authOptions are the flags for the callers of a server.
type authOptions struct {
	mode string
	server.Auth
}

func (o *authOptions) flags(f *pflag.FlagSet) {
	f.StringVar(&o.mode, "auth", "off", "`mode`: on refuses callers that lack a role, log only logs them, off admits everybody")
	f.StringVar(&o.AdminTokens, "admin-token-file", "", "`file` with tokens that may do everything, one a line; 'spex token generate' makes them")
	f.StringVar(&o.GrantsFile, "grants-file", "", "`file` with lines NAME FILE GRANT..., which give grants to the tokens in each FILE")
}

// check reads the mode.
func (o *authOptions) check() (err error) {
	if o.Mode, err = guard.ParseMode(o.mode); err != nil {
		return cli.Usagef("--auth: %v", err)
	}
	return nil
}
