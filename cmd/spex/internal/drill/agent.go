package drill

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/internal/drill"
)

const (
	defaultAgentAddr = "127.0.0.1:7390"
	drillTokenEnv    = "SPEX_DRILL_TOKEN"
	// minToken is the least length of a token.
	minToken = 16
	// commandTime is the time limit of one command of an agent.
	commandTime = time.Minute
	// agentAgain is the time between two attempts of an agent to undo a fault after --limit.
	agentAgain = 5 * time.Second
	// maxAgentBody is the largest request or answer between a drill and an agent.
	maxAgentBody = 64 << 10
)

// agentFlags are the flags for how an agent breaks its process.
type agentFlags struct {
	listen, tokenFile string
	pid               int
	pidFile           string
	// pidCommand prints the process id. process is a text that the command line of the process must
	// contain; if it is empty, the process must be a Spex server.
	pidCommand, process string
	// commands are the shell commands of the flags, by the names of agentVerbs.
	commands map[string]*string
	limit    time.Duration
}

// followed reports whether the agent reads the process id again each time it looks for the process.
func (f *agentFlags) followed() bool { return f.pidFile != "" || f.pidCommand != "" }

// agentVerbs are the actions for which an agent accepts a shell command.
var agentVerbs = []struct{ name, usage string }{
	{"kill", "kills the process at once"},
	{"start", "starts the process again"},
	{"pause", "suspends the process"},
	{"resume", "lets the process continue"},
	{"isolate", "cuts the node off from the others, or the service from the network"},
	{"connect", "undoes --isolate-command"},
}

func newDrillAgentCommand(a *cli.App) *cobra.Command {
	f := &agentFlags{commands: map[string]*string{}}
	cmd := &cobra.Command{
		Use:   "agent [flags] [-- COMMAND ARGUMENT...]",
		Short: "Break one node or service when a drill asks for it",
		Long: `Break one node or service when a drill asks for it.

The agent runs on the machine of a Spex server, or of a service of yours. Name the
process in one of these ways: as a command after --, which the agent runs itself and
starts again after a kill; with --pid-file or --pid-command, from which the agent reads
the process id each time; or with --pid, which alone allows only pauses, because a
process that is started again has another id. Shell commands take precedence over signals:

  --kill-command 'systemctl kill -s KILL spex'   --start-command 'systemctl start spex'

The agent sends signals only to a process that it can identify: a Spex server, or one
with the text of --process in its command line. After a kill it checks that the process
is gone, and later that a process runs again.

An agent needs no process: two commands are enough to fail over a managed database, or
to drive a proxy. The drill then says that Spex has not verified the fault, unless the
cluster misses a node. A command that fails, or takes over a minute, fails the drill.

If --start-command leaves a program in the background, redirect its output to a file.
Otherwise nobody can read that output, and it fills the disk.

To isolate a node, give --isolate-command and --connect-command, for example with a
firewall. If the drill has not undone a fault within --limit, the agent undoes it, and
retries until that works. When the agent ends, it first undoes the fault under way.

Anyone who knows the token can do all of this. The agent listens on loopback unless
--listen is given, and does not encrypt: reach it through SSH or another tunnel.`,
		Example: `  spex drill agent --token-file token -- spex server --config /etc/spex.yaml
  spex drill agent --token-file token --pid-file /run/spex.pid --start-command 'systemctl start spex'
  spex drill agent --token-file token --pid-command 'systemctl show -p MainPID --value payment' --process payment.jar --start-command 'systemctl start payment'
  spex drill agent --token-file token --isolate-command 'toxiproxy-cli toggle db' --connect-command 'toxiproxy-cli toggle db'`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return cli.Usagef("write the command of the node or service after --")
			}
			a.EndsSlowly("undoing the faults", nil)
			return runAgent(cmd.Context(), a, f, args)
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&f.listen, "listen", defaultAgentAddr, "`host:port` for the drill; change it if a server on this machine has its metrics at this port")
	fl.StringVar(&f.tokenFile, "token-file", "", "`file` with the token, "+strconv.Itoa(minToken)+" characters or more (or env "+drillTokenEnv+")")
	fl.IntVar(&f.pid, "pid", 0, "process `id`; without shell commands, it allows only pauses")
	fl.StringVar(&f.pidFile, "pid-file", "", "`file` with the process id, read each time")
	fl.StringVar(&f.pidCommand, "pid-command", "", "shell `command` that prints the process id, run each time")
	fl.StringVar(&f.process, "process", "", "`text` that the command line of the process must have (default: that of a Spex server)")
	for _, v := range agentVerbs {
		f.commands[v.name] = fl.String(v.name+"-command", "", "shell `command` that "+v.usage)
	}
	cli.DurationVar(fl, &f.limit, "limit", 2*time.Minute, "undo a fault after this `time` if the drill has not; must be longer than its --hold")
	return cmd
}

// drillToken reads the token of the agents.
func drillToken(a *cli.App, file string) (string, error) {
	token := a.Env(drillTokenEnv)
	if file != "" {
		data, err := os.ReadFile(file)
		if err != nil {
			return "", err
		}
		token = string(data)
	}
	if token = strings.TrimSpace(token); len(token) < minToken {
		return "", cli.Usagef("the token has %d characters and needs %d: make one with 'openssl rand -hex 16', and give it with --token-file or %s", len(token), minToken, drillTokenEnv)
	}
	return token, nil
}

func runAgent(ctx context.Context, a *cli.App, f *agentFlags, command []string) error {
	token, err := drillToken(a, f.tokenFile)
	if err != nil {
		return err
	}
	if f.limit <= 0 {
		return cli.Usagef("--limit must be above zero")
	}
	a.Detach(nil) // the agent must undo its fault, whoever reads its output
	g, err := newAgent(f, token, command)
	if err != nil {
		return err
	}
	g.say = func(format string, args ...any) { a.Notef("agent: "+format, args...) }
	l, err := net.Listen("tcp", f.listen)
	if err != nil {
		return errors.Join(err, g.close())
	}
	if host, _, _ := net.SplitHostPort(f.listen); !isLoopback(host) {
		a.Warnf("the agent listens on %s without encryption: anyone who can read the traffic learns the token, and can break the process", l.Addr())
	}
	cli.Printf(a.Stdout, "spex: drill agent is ready on http://%s for %s\n", l.Addr(), strings.Join(faultNames(g.kinds()), ", "))
	srv := &http.Server{Handler: g.handler(), ReadHeaderTimeout: 5 * time.Second}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(l) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		stop, cancel := context.WithTimeout(context.Background(), cli.StopPatience)
		defer cancel()
		err = srv.Shutdown(stop)
		<-done
	}
	return errors.Join(err, g.close())
}

func isLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func faultNames(kinds []drill.FaultKind) []string {
	var names []string
	for _, k := range kinds {
		names = append(names, string(k))
	}
	return names
}
