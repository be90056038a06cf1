package main

import (
	"cmp"
	"context"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/sys/failpoint"
)

// version is the version of this source. The chart, the image and the clients have the same: see TestOneVersion.
const version = "v0.9.0"

// linkedVersion replaces version, if a build sets it: -ldflags "-X main.linkedVersion=v1.2.3".
var linkedVersion string

// buildVersion returns the version of this binary, and its commit if Go has recorded one.
func buildVersion() versionJSON {
	v := versionJSON{
		Version:   cmp.Or(linkedVersion, version),
		GoVersion: runtime.Version(),
		Platform:  runtime.GOOS + "/" + runtime.GOARCH,
	}
	info, ok := debug.ReadBuildInfo()
	if ok {
		for _, s := range info.Settings {
			if s.Key == "vcs.revision" {
				v.Commit = s.Value
			}
		}
	}
	if failpoint.Enabled {
		v.Version += "+failpoints"
	}
	return v
}

func newVersionCommand(a *cli.App) *cobra.Command {
	var server bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print the version of this program, and of a server with --server",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			out := buildVersion()
			if server {
				v, err := serverVersion(cmd.Context(), a)
				if err != nil {
					return err
				}
				out.Server = v
			}
			return a.Emit(out, func(w io.Writer, p cli.Painter) { drawVersion(w, p, out) })
		},
	}
	cmd.Flags().BoolVar(&server, "server", false, "ask a server for its version too")
	return cmd
}

func drawVersion(w io.Writer, p cli.Painter, v versionJSON) {
	commit := ""
	if len(v.Commit) >= 12 {
		commit = ", commit " + v.Commit[:12]
	}
	cli.Printf(w, "spex %s (%s, %s%s)\n", v.Version, v.GoVersion, v.Platform, commit)
	if v.Server != nil {
		cli.Printf(w, "server %s (%s, feature level %d)\n", v.Server.Version, v.Server.GoVersion, v.Server.FeatureLevel)
	}
}

// serverVersion asks a server for its version.
func serverVersion(ctx context.Context, a *cli.App) (*serverVersionJSON, error) {
	var out *serverVersionJSON
	err := a.WithClient(ctx, func(c *client.Client) error {
		v, err := c.Version(ctx)
		if err != nil {
			return err
		}
		out = &serverVersionJSON{Version: v.GetVersion(), FeatureLevel: v.GetFeatureLevel(), GoVersion: v.GetGoVersion()}
		return nil
	})
	return out, err
}

// versionJSON is the answer of version. Server is null without --server.
type versionJSON struct {
	Version   string             `json:"version"` // the version of this program
	Commit    string             `json:"commit"`  // empty if unknown
	GoVersion string             `json:"go_version"`
	Platform  string             `json:"platform"` // such as `linux/amd64`
	Server    *serverVersionJSON `json:"server"`   // with `--server`, the server that responded
}

// serverVersionJSON is the version of the server that answered.
type serverVersionJSON struct {
	Version      string `json:"version"`       // its version
	FeatureLevel uint32 `json:"feature_level"` // the highest feature level that it supports
	GoVersion    string `json:"go_version"`
}
