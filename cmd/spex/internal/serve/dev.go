package serve

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/spexio/spex/cmd/spex/internal/cli"
	"github.com/spexio/spex/cmd/spex/internal/inputs"
	"github.com/spexio/spex/cmd/spex/internal/suite"
	"github.com/spexio/spex/internal/node/memwatch"
	"github.com/spexio/spex/internal/server"
	"github.com/spexio/spex/internal/sys/failpoint"
	"github.com/spexio/spex/internal/webhook"
)

// defaultHTTPAddr is where the first node of spex dev answers over HTTP.
const defaultHTTPAddr = "127.0.0.1:7380"

// devOptions are the settings of a cluster in one process.
type devOptions struct {
	nodes, shards int
	dataDir       string
	listen        string
	httpListen    string
	httpGiven     bool
	// httpHost and httpFirst are the host and the first port of httpListen. httpFirst is -1 if the
	// nodes do not serve HTTP.
	httpHost  string
	httpFirst int
	secure    bool
	tls       server.TLS
	demo      bool
	demoFor   time.Duration
	notify    webhook.Config
	log       inputs.LogOptions
	specs     []string
	suite     suite.Options
	// version is that of the program.
	version string
}

// NewDevCommand returns the command spex dev. version is that of the program.
func NewDevCommand(a *cli.App, version string) *cobra.Command {
	o := &devOptions{version: version}
	cmd := &cobra.Command{
		Use:   "dev [flags] [-- COMMAND...]",
		Short: "Run a cluster in this process, to try Spex out or to check tests",
		Long: `Run a whole cluster in this process, on loopback, until it is interrupted.

Nothing is simplified: the nodes gossip, elect leaders, replicate, and store on
disk. Without --data-dir the data is in a temporary directory that is removed
at the end. --demo also runs a shop with bugs. Within its first minute it shows
forbidden steps, a broken rule, a missed deadline, and a bug that comes back
after it was marked as fixed.

With a COMMAND, such as your tests, start one node on free ports, run the command
with SPEX_ADDR and SPEX_URL, and print the deviations. The exit status is that of
the command if it failed. Otherwise it is 1 for a deviation, for an entry under
NOT CHECKED, such as a possible deviation, or if nothing was checked. A rule or a
specification that no test has used is only a note, and so is an open deadline.`,
		Example: `  spex dev --demo
  spex dev --spec order.yaml --junit spex.xml -- npm test
  spex dev --spec order.yaml --outbox spex_outbox --outbox spex_outbox@BILLING_URL -- npm test`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := o.takeArguments(cmd, args); err != nil {
				return err
			}
			a.WarnOfClientTLS(cmd, "--tls, which makes new certificates")
			o.httpGiven = cmd.Flags().Changed("http-listen")
			if err := checkNotify(&o.notify); err != nil {
				return err
			}
			return runDev(cmd.Context(), a, o)
		},
	}
	f := cmd.Flags()
	f.IntVar(&o.nodes, "nodes", 3, "`number` of nodes")
	f.IntVar(&o.shards, "shards", 4, "`number` of shards of a new cluster")
	f.StringVar(&o.dataDir, "data-dir", "", "`directory` that keeps the data; use the same --nodes each time")
	f.StringVar(&o.listen, "listen", cli.DefaultAddr, "`host:port` of the first node for clients; the other nodes get the next ports")
	f.StringVar(&o.httpListen, "http-listen", defaultHTTPAddr, "`host:port` of the first node for HTTP with JSON, like --listen; empty: none")
	f.BoolVar(&o.secure, "tls", false, "protect all connections with new certificates, and print how clients use them")
	f.BoolVar(&o.demo, "demo", false, "run an order workflow with occasional deviations")
	cli.DurationVar(f, &o.demoFor, "demo-for", 0, "stop after this `time`; 0: run until interrupted")
	f.StringArrayVar(&o.specs, "spec", nil, "apply the specifications in these `files` at the start")
	o.suite.Flags(cmd)
	notifyFlags(f, &o.notify)
	o.log.Flags(cmd)
	// Several nodes share this terminal with the demo. While they form a cluster, they log many
	// warnings that mean nothing here.
	o.log.Level = "error"
	cmd.Flags().Lookup("log-level").DefValue = "error"
	return cmd
}

func runDev(ctx context.Context, a *cli.App, o *devOptions) (err error) {
	if o.nodes < 1 || o.nodes > 9 {
		return cli.Usagef("--nodes %d: use 1 to 9", o.nodes)
	}
	host, first, err := splitPort(o.listen)
	if err != nil {
		return cli.Usagef("--listen %q: %v", o.listen, err)
	}
	if err := o.httpPorts(first); err != nil {
		return err
	}
	a.EndsSlowly("stopping the nodes", nil)
	specs, err := inputs.ParseSpecs(a, o.specs)
	if err != nil {
		return err
	}
	attached := *a // a command and its result keep the streams that drop nothing
	logger, err := o.log.Detach(a)
	if err != nil {
		return err
	}
	if err := failpoint.Load(logger); err != nil {
		return cli.Usagef("%v", err)
	}
	dir := o.dataDir
	if dir == "" {
		if dir, err = os.MkdirTemp("", "spex-dev-"); err != nil {
			return fmt.Errorf("create a directory for the data: %w", err)
		}
		defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	}
	if o.demoFor > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.demoFor)
		defer cancel()
	}
	if o.secure {
		if err := o.makeSecrets(filepath.Join(dir, "tls"), host, a.Now()); err != nil {
			return err
		}
	}
	nodes, err := startDevNodes(a, o, host, first, dir, logger)
	defer func() { err = errors.Join(err, closeAll(nodes)) }()
	if err != nil {
		return err
	}
	for _, s := range nodes {
		if err := s.Ready(ctx); err != nil {
			if ctx.Err() != nil && len(o.suite.Command) == 0 {
				return nil
			}
			return err
		}
	}
	node := suite.Node{Addr: nodes[0].Addr(), URL: o.url(nodes[0]), TLS: o.clientFiles(), QueueDir: filepath.Join(dir, "queue")}
	if err := node.Apply(ctx, a, specs); err != nil {
		return err
	}
	if len(o.suite.Command) > 0 {
		return o.suite.Run(ctx, &attached, node)
	}
	if err := o.announce(a, nodes, dir); err != nil {
		return err
	}
	if o.demo {
		if err := runDemo(ctx, a, nodes, o.clientFiles()); err != nil && ctx.Err() == nil {
			return err
		}
	}
	<-ctx.Done()
	return nil
}

// takeArguments takes further files of --spec, and the command after "--". A command changes the defaults to one node on free ports.
func (o *devOptions) takeArguments(cmd *cobra.Command, args []string) error {
	dash := cmd.ArgsLenAtDash()
	if dash >= 0 {
		o.suite.Command = args[dash:]
		args = args[:dash]
	}
	if len(args) > 0 && len(o.specs) == 0 {
		return cli.Usagef("unexpected argument %q: put --spec before files, and -- before a command", args[0])
	}
	o.specs = append(o.specs, args...)
	switch {
	case dash < 0:
		return o.suite.CheckUnused(cmd)
	case len(o.suite.Command) == 0:
		return cli.Usagef("give a command after --")
	case o.demo || o.demoFor > 0 || o.dataDir != "":
		return cli.Usagef("a command is checked on an empty cluster: leave out --demo, --demo-for and --data-dir")
	}
	if !cmd.Flags().Changed("nodes") {
		o.nodes = 1
	}
	if !cmd.Flags().Changed("shards") {
		o.shards = 1
	}
	if !cmd.Flags().Changed("listen") {
		o.listen = "127.0.0.1:0"
	}
	return nil
}

// httpPorts splits --http-listen into host and port. If the system chooses the ports of --listen, it
// also chooses the HTTP ports, unless --http-listen is given: another cluster on this machine may use
// the default HTTP port.
func (o *devOptions) httpPorts(first int) (err error) {
	if o.httpListen == "" {
		o.httpFirst = -1
		return nil
	}
	if o.httpHost, o.httpFirst, err = splitPort(o.httpListen); err != nil {
		return cli.Usagef("--http-listen %q: %v", o.httpListen, err)
	}
	if first == 0 && !o.httpGiven {
		o.httpFirst = 0
	}
	return nil
}

// httpAddress is where node i, from 0, listens for HTTP.
func (o *devOptions) httpAddress(i int) string {
	switch {
	case o.httpFirst < 0:
		return ""
	case o.httpFirst == 0:
		i = 0
	}
	return net.JoinHostPort(o.httpHost, strconv.Itoa(o.httpFirst+i))
}

func splitPort(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, errors.New("give host:port, for example " + cli.DefaultAddr)
	}
	port, err = strconv.Atoi(text)
	if err != nil || port < 0 || port > 65535 {
		return "", 0, fmt.Errorf("%q is not a port", text)
	}
	return host, port, nil
}

// startDevNodes starts the nodes. The caller closes the nodes that it returns, even if there is an
// error.
func startDevNodes(a *cli.App, o *devOptions, host string, first int, dir string, logger *slog.Logger) ([]*server.Server, error) {
	raftTiming, gossipTimings, err := timings("lan")
	if err != nil {
		return nil, err
	}
	gossipTimings.FirstContact = 100 * time.Millisecond
	if o.nodes == 1 { // no other node can be the leader, so an election need not wait for one
		raftTiming.Refused = 40 * time.Millisecond
	}
	memory := (&memoryOptions{limits: memwatch.DefaultLimits()}).watch(logger, o.nodes)
	var nodes []*server.Server
	var join []string
	for i := range o.nodes {
		port := 0
		if first > 0 {
			port = first + i
		}
		name := fmt.Sprintf("n%d", i+1)
		s, err := server.Start(server.Config{
			Name: name, ClusterName: devCluster, DataDir: filepath.Join(dir, name),
			Listen: net.JoinHostPort(host, strconv.Itoa(port)), HTTPListen: o.httpAddress(i), PeerListen: net.JoinHostPort(host, "0"), Gossip: net.JoinHostPort(host, "0"),
			Join: join, TLS: o.tls, Expect: o.nodes, Shards: o.shards, Replicas: min(3, o.nodes), Timing: raftTiming, GossipTimings: gossipTimings,
			Memory: memory[i], Notify: o.notify, Version: o.version, Logger: logger, OnFatal: fatal(a, logger),
		})
		if err != nil {
			return nodes, err
		}
		nodes = append(nodes, s)
		join = append(join, s.GossipAddr())
	}
	return nodes, nil
}

// closeAll stops all nodes concurrently. Stopping them one by one would only move the leaderships to
// nodes that stop next.
func closeAll(nodes []*server.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), cli.StopPatience)
	defer cancel()
	errs := make([]error, len(nodes))
	done := make(chan int)
	for i, s := range nodes {
		go func() {
			errs[i] = s.Close(ctx)
			done <- i
		}()
	}
	for range nodes {
		<-done
	}
	return errors.Join(errs...)
}

// devJSON has the addresses of `spex dev`.
type devJSON struct {
	Addr    string   `json:"addr"`     // of the first node, for SPEX_ADDR
	URL     string   `json:"url"`      // of the first node, for SPEX_URL; empty without HTTP
	Addrs   []string `json:"addrs"`    // of all nodes
	URLs    []string `json:"urls"`     // of all nodes
	CA      string   `json:"ca"`       // with --tls: the file for SPEX_CA
	DataDir string   `json:"data_dir"` // where the data is
}

// url returns where a node serves HTTP, or "".
func (o *devOptions) url(s *server.Server) string {
	if s.HTTPAddr() == "" {
		return ""
	}
	return o.scheme() + "://" + s.HTTPAddr()
}

// announce says that the cluster is ready, and how to reach it.
func (o *devOptions) announce(a *cli.App, nodes []*server.Server, dir string) error {
	if a.Options.Output != cli.OutputJSON {
		printAddresses(a, nodes, o, dir)
		o.printExports(a, nodes)
		return nil
	}
	addrs := cli.MapSlice(nodes, (*server.Server).Addr)
	urls := cli.MapSlice(nodes, o.url)
	return cli.WriteJSONLine(a.Stdout, devJSON{Addr: addrs[0], URL: urls[0], Addrs: addrs, URLs: urls, CA: o.tls.PeerCA, DataDir: dir})
}

func printAddresses(a *cli.App, nodes []*server.Server, o *devOptions, dir string) {
	cli.Printf(a.Stdout, "spex: a cluster of %s with %s is ready\n", cli.Plural(len(nodes), "node"), cli.Plural(o.shards, "shard"))
	for _, s := range nodes {
		http := ""
		if s.HTTPAddr() != "" {
			http = "  " + o.url(s)
		}
		cli.Printf(a.Stdout, "  %-12s %s%s\n", s.NodeID(), s.Addr(), http)
	}
	if o.dataDir == "" {
		cli.Printf(a.Stdout, "  data         %s (removed at the end)\n", dir)
	} else {
		cli.Printf(a.Stdout, "  data         %s\n", dir)
	}
}
