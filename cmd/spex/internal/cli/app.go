// Package cli is what the commands of spex share: the streams and flags of a run, the
// connection to the servers, tables and JSON on stdout, and the exit statuses.
package cli

import (
	"context"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/client"
)

// App is one run of the program: its streams and environment, and the options that every command has.
// Tests pass their own streams and environment, and run commands in their own process. An App belongs
// to one goroutine. Commands that start goroutines pass them what they need, and wait for them.
type App struct {
	Stdin  io.Reader
	Stdout io.Writer
	Stderr io.Writer
	// Env returns an environment variable, or "" if it is not set.
	Env func(key string) string
	// StdinTTY, StdoutTTY and StderrTTY report whether the stream is a terminal.
	StdinTTY  bool
	StdoutTTY bool
	StderrTTY bool
	// Columns returns the width of the terminal of stdout, or 0 if it is unknown. It may be nil.
	Columns func() int
	// Now returns the time. It must be safe for concurrent use.
	Now func() time.Time
	// TakeHangup makes SIGHUP call a function in place of ending the command. It may be nil.
	TakeHangup func(func())
	// TakeTime makes the process wait for the command after a signal, and call say if that lasts. It may be nil.
	TakeTime func(say func())

	Options Options
	// command is the command that cobra has chosen, or nil before that.
	command *cobra.Command
	// started is set when the body of a command begins. Errors before that are about the command line.
	started bool
	// detached has the streams of Detach.
	detached []*asyncWriter
}

// Options are the flags that every command takes.
type Options struct {
	addrs     []string
	namespace string
	Timeout   time.Duration
	Output    Format
	tls       client.TLSFiles
}

const (
	// DefaultAddr is where clients look for a server.
	DefaultAddr      = "127.0.0.1:7300"
	defaultNamespace = "default"
	defaultTimeout   = 10 * time.Second
)

// Execute runs one command line of root and returns the exit status.
func (a *App) Execute(ctx context.Context, root *cobra.Command, args []string) int {
	noteStart(a, root)
	refuseRepetitions(root, args)
	root.SetArgs(args)
	root.SetIn(a.Stdin)
	root.SetOut(a.Stdout)
	root.SetErr(a.Stderr)
	cmd, err := root.ExecuteContextC(ctx)
	a.command = cmd
	defer a.Flush()
	return a.report(err)
}

// EndsSlowly is for a command that has work to do after a signal; any other is ended within a second. If the work lasts, a
// line says what the command is doing: in the log, or without one on stderr.
func (a *App) EndsSlowly(doing string, log *slog.Logger) {
	if a.TakeTime == nil {
		return
	}
	line, stderr := doing+"; a second signal ends it at once", a.Stderr
	a.TakeTime(func() {
		if log != nil {
			log.Info(line)
		} else {
			Printf(stderr, "spex: %s\n", line)
		}
	})
}

// AddFlags adds the flags that every command takes to cmd and all commands below it.
func (a *App) AddFlags(cmd *cobra.Command) {
	f := cmd.PersistentFlags()
	f.StringArrayVar(&a.Options.addrs, "addr", nil,
		"`host:port` of a server, repeatable (env SPEX_ADDR, comma separated; default "+DefaultAddr+")")
	f.StringVar(&a.Options.namespace, "namespace", "",
		"namespace of instances and specifications (env SPEX_NAMESPACE; default "+defaultNamespace+")")
	a.Options.Timeout = defaultTimeout
	f.Var((*Duration)(&a.Options.Timeout), "timeout", "time limit of one request, retries included")
	a.tlsFlags(f)
	f.VarP(&a.Options.Output, "output", "o", "`format` of the result: table or json")
}

// Addresses returns the addresses of the servers: --addr, else SPEX_ADDR, else the default.
func (a *App) Addresses() ([]string, error) {
	lists := a.Options.addrs
	source := "--addr"
	if len(lists) == 0 {
		lists, source = []string{a.Env("SPEX_ADDR")}, "SPEX_ADDR"
	}
	var out []string
	for _, list := range lists {
		for _, addr := range strings.Split(list, ",") {
			addr = strings.TrimSpace(addr)
			if addr == "" {
				continue
			}
			if err := CheckAddress(addr); err != nil {
				return nil, Usagef("%s %q: %v: give host:port, for example %s", source, addr, err, DefaultAddr)
			}
			out = append(out, addr)
		}
	}
	if len(out) == 0 {
		return []string{DefaultAddr}, nil
	}
	return out, nil
}

// Namespace returns the namespace of the command: --namespace, else SPEX_NAMESPACE, else "default".
func (a *App) Namespace() string {
	if a.Options.namespace != "" {
		return a.Options.namespace
	}
	if ns := a.Env("SPEX_NAMESPACE"); ns != "" {
		return ns
	}
	return defaultNamespace
}

// InNamespace returns an App like a for another namespace.
func (a *App) InNamespace(name string) *App {
	other := *a
	other.Options.namespace = name
	return &other
}

// ReadFile reads a file, or standard input for "-". Messages should use the name that it returns.
func (a *App) ReadFile(path string) (name string, data []byte, err error) {
	if path == "-" {
		data, err = io.ReadAll(a.Stdin)
		return "standard input", data, err
	}
	data, err = os.ReadFile(path)
	return path, data, err
}

// noteStart makes every command record that its body began. This separates failures from mistakes in
// the command line.
func noteStart(a *App, cmd *cobra.Command) {
	if body := cmd.RunE; body != nil {
		cmd.RunE = func(c *cobra.Command, args []string) error {
			a.started = true
			return body(c, args)
		}
	}
	for _, sub := range cmd.Commands() {
		noteStart(a, sub)
	}
}

// StopPatience is how long a node may take to stop before the process ends anyway; with --timing wan
// it is 19 s. A supervisor should wait two seconds longer before it kills the process.
const StopPatience = 8 * time.Second
