//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/spexio/spex/client"
	"github.com/spexio/spex/internal/drill"
	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
	"github.com/spexio/spex/internal/testkit/long"
	"github.com/spexio/spex/internal/testkit/seed"
)

// binary is the path of the spex that TestMain has built.
var binary string

// runSeed decides what the tests choose at random.
var runSeed = seed.First()

func TestMain(m *testing.M) {
	if text := os.Getenv(watchedProgram); text != "" {
		os.Exit(runWatched(text))
	}
	if queue := os.Getenv(paymentProgram); queue != "" {
		os.Exit(runPayment(queue))
	}
	if text := os.Getenv(replicaProgram); text != "" {
		os.Exit(runReplica(text))
	}
	if text := os.Getenv(outboxProgram); text != "" {
		os.Exit(runOutboxService(text))
	}
	if os.Getenv(driverProgram) != "" {
		os.Exit(runDriver())
	}
	// Under nohup, the processes of the tests would ignore SIGHUP too. They inherit no handler, so with a handler here they get the signal.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	// The free space and memory of this machine must not affect the tests. The tests of full disks and of
	// little memory set the limits by flags.
	for _, limit := range []string{"SPEX_SPACE_LOW", "SPEX_SPACE_STOP", "SPEX_MEMORY_LOW"} {
		if err := os.Setenv(limit, "0"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	// On some systems the path of ordinary users lacks ip, nft and tc.
	if err := os.Setenv("PATH", os.Getenv("PATH")+":/usr/sbin:/sbin"); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	long.AtOnce(4)
	flag.Parse()
	if testing.Short() {
		long.DiskInMemory() // a kill loses no written data on either kind of disk
	}
	if binary = os.Getenv("SPEX_E2E_BINARY"); binary != "" {
		os.Exit(m.Run())
	}
	dir, err := os.MkdirTemp("", "spex-e2e-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	if binary, err = launch.Program(context.Background(), "", filepath.Join(dir, "spex")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	code := m.Run()
	_ = os.RemoveAll(dir)
	os.Exit(code)
}

// skipIfShort skips a test with -short, and logs the command that runs it.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skipf("NOT RUN with -short: go test -tags e2e ./test/e2e/ -timeout 1h -v -run '%s'", exactly(t.Name()))
	}
}

// shortOr returns its first argument with -short, and its second otherwise.
func shortOr[T any](short, whole T) T {
	if testing.Short() {
		return short
	}
	return whole
}

// exactly returns the pattern for -run that selects one test or subtest.
func exactly(test string) string {
	return "^" + strings.ReplaceAll(regexp.QuoteMeta(test), "/", "$/^") + "$"
}

// node is a server process, with everything that is needed to start it again.
type node struct {
	name, dir            string
	client, peer, gossip string
	args                 []string
	// binary is the program to run, if it is not the usual one. env is added to the environment.
	binary string
	env    []string
	// startProcess replaces the Start method of the command if it is set, and processEnded is called
	// when the process has ended.
	startProcess func(*exec.Cmd) error
	processEnded func()

	// Process is the last run of the node, and nil before the first.
	*launch.Process
	ready chan string // receives the line that reports the node as ready
}

// servers are the nodes of one cluster.
type servers struct {
	t     *testing.T
	dir   string
	nodes []*node
	extra []string
	// secrets is nil if the servers have neither TLS nor tokens. Otherwise new clients show token.
	secrets *drillkit.Secrets
	token   string
	// commands is the program that runs commands, if it is not the usual one. env is added to their environment.
	commands string
	env      []string
	// betweenPrograms, if set, is called while replaceProgram has a node stopped.
	betweenPrograms func(*node)
}

// startServers starts n servers that form a cluster, and waits until all are ready.
func startServers(t *testing.T, n int, extra ...string) *servers {
	t.Helper()
	s := newServers(t, n, extra...)
	for _, nd := range s.nodes {
		s.start(nd)
	}
	for _, nd := range s.nodes {
		s.awaitReady(nd, 60*time.Second)
	}
	return s
}

// newServers prepares n servers that will form a cluster.
func newServers(t *testing.T, n int, extra ...string) *servers {
	t.Helper()
	dir, err := os.MkdirTemp("", "spex-e2e-")
	if err != nil {
		t.Fatal(err)
	}
	s := &servers{t: t, dir: dir, extra: extra}
	ports := freePorts(t, 3*n)
	var join []string
	for i := range n {
		join = append(join, ports[3*i+2])
	}
	for i := range n {
		name := fmt.Sprintf("n%d", i+1)
		nd := &node{name: name, dir: filepath.Join(dir, name), client: ports[3*i], peer: ports[3*i+1], gossip: ports[3*i+2]}
		nd.args = append([]string{
			"server", "--name", name, "--data-dir", nd.dir, "--listen", nd.client, "--peer-listen", nd.peer, "--gossip", nd.gossip,
			"--expect", fmt.Sprint(n),
		}, extra...)
		if n > 1 {
			nd.args = append(nd.args, "--join", strings.Join(join, ","))
		}
		s.nodes = append(s.nodes, nd)
	}
	t.Cleanup(s.cleanup)
	return s
}

// freePorts returns free addresses on the loopback interface.
func freePorts(t *testing.T, n int) []string {
	t.Helper()
	addrs, err := drillkit.FreeAddresses(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}

func (s *servers) cleanup() {
	for _, nd := range s.nodes {
		nd.Kill()
	}
	s.checkNoPanic()
	if s.t.Failed() {
		s.showLogs()
		return
	}
	_ = os.RemoveAll(s.dir)
}

// showLogs prints the end of each log, and keeps the whole logs as artifacts of the test.
func (s *servers) showLogs() {
	const shown = 25
	s.t.Logf("the logs and the data of the servers are in %s", s.dir)
	logs, _ := filepath.Glob(filepath.Join(s.dir, "*.log")) // the pattern is valid
	for _, log := range logs {
		name := filepath.Base(log)
		text, err := os.ReadFile(log)
		if err == nil {
			err = os.WriteFile(filepath.Join(s.t.ArtifactDir(), filepath.Base(s.dir)+"-"+name), text, 0o644)
		}
		if err != nil {
			s.t.Log(err)
		}
		lines := strings.Split(strings.TrimSpace(string(text)), "\n")
		for _, line := range lines[max(0, len(lines)-shown):] {
			fmt.Fprintf(s.t.Output(), "%s> %.500s\n", name, line) // tools/testreport knows this prefix
		}
	}
}

// start starts the process of a node. The log is appended to NAME.log.
func (s *servers) start(nd *node) {
	s.t.Helper()
	cmd := exec.Command(cmp.Or(nd.binary, binary), nd.args...)
	cmd.Env = append(os.Environ(), nd.env...)
	ready := make(chan string, 1)
	p, err := launch.Start(cmd, launch.Options{Log: filepath.Join(s.dir, nd.name+".log"), Line: offer(ready), Start: nd.startProcess, Ended: nd.processEnded})
	if err != nil {
		s.t.Fatal(err)
	}
	nd.Process, nd.ready = p, ready
}

// offer returns a function that sends a line to the channel, or drops it if the channel is full.
func offer(lines chan<- string) func(string) {
	return func(line string) {
		select {
		case lines <- line:
		default:
		}
	}
}

func (s *servers) awaitReady(nd *node, patience time.Duration) {
	s.t.Helper()
	select {
	case line := <-nd.ready:
		if !strings.Contains(line, "ready") || !strings.Contains(line, nd.client) {
			s.t.Fatalf("%s printed %q", nd.name, line)
		}
	case <-nd.Done():
		s.t.Fatalf("%s ended before it was ready: %v", nd.name, nd.Err())
	case <-time.After(patience):
		s.t.Fatalf("%s is not ready after %s", nd.name, patience)
	}
}

// kill ends the process with SIGKILL, so that it cannot shut down.
func (s *servers) kill(nd *node) {
	s.t.Helper()
	if err := nd.Signal(syscall.SIGKILL); err != nil {
		s.t.Fatal(err)
	}
	<-nd.Done()
}

// terminate stops the process with SIGTERM, and returns its exit status.
func (s *servers) terminate(nd *node, patience time.Duration) int {
	s.t.Helper()
	if err := nd.Stop(syscall.SIGTERM, patience); err != nil {
		s.t.Fatalf("%s: %v", nd.name, err)
	}
	return nd.State().ExitCode()
}

// stopWell stops a process with a signal, and checks that it ends with exit status 0.
func stopWell(t *testing.T, p *launch.Process, signal syscall.Signal) {
	t.Helper()
	if err := errors.Join(p.Stop(signal, time.Minute), p.Err()); err != nil {
		t.Errorf("stop: %v", err)
	}
}

// checkRemoved checks that a node ended because it learned of its removal from the cluster, and for
// no other reason.
func (s *servers) checkRemoved(nd *node) {
	s.t.Helper()
	text, err := os.ReadFile(filepath.Join(s.dir, nd.name+".log"))
	if err != nil {
		s.t.Fatal(err)
	}
	if code := nd.State().ExitCode(); code != 3 || !strings.Contains(string(text), "was removed from the cluster") {
		s.t.Fatalf("%s ended with %v, want exit status 3 and a log line about its removal", nd.name, nd.Err())
	}
}

func (s *servers) addresses() []string {
	var addrs []string
	for _, nd := range s.nodes {
		addrs = append(addrs, nd.client)
	}
	return addrs
}

func (s *servers) byID(id string) *node {
	for _, nd := range s.nodes {
		if strings.HasPrefix(id, nd.name+"-") {
			return nd
		}
	}
	s.t.Fatalf("no node has the id %q", id)
	return nil
}

func (s *servers) dial(options ...grpc.DialOption) *client.Client {
	s.t.Helper()
	return s.dialWith(client.Options{DialOptions: options})
}

// dialWith is dial with further options of the client.
func (s *servers) dialWith(o client.Options) *client.Client {
	s.t.Helper()
	o.Addresses = s.addresses()
	o.Timeout = 30 * time.Second
	o.Spread = true
	c, err := client.Dial(context.Background(), s.identified(o))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// result is the output and the exit status of a finished command.
type result struct {
	stdout, stderr string
	code           int
}

// command is a running client command.
type command struct {
	cmd            *exec.Cmd
	stdout, stderr bytes.Buffer
}

func (s *servers) startSpex(args ...string) *command {
	s.t.Helper()
	env := append([]string{"SPEX_ADDR=" + strings.Join(s.addresses(), ",")}, os.Environ()...)
	return startCommand(s.t, cmp.Or(s.commands, binary), slices.Concat(env, s.identity(), s.env), args...)
}

func startSpex(t *testing.T, env []string, args ...string) *command {
	t.Helper()
	return startCommand(t, binary, env, args...)
}

func startCommand(t *testing.T, program string, env []string, args ...string) *command {
	t.Helper()
	if len(args) > 1 && args[0] == "drill" && strings.HasPrefix(args[1], "--") { // otherwise it draws a seed
		args = slices.Concat([]string{"drill", "--seed", fmt.Sprint(runSeed)}, args[1:])
	}
	c := &command{cmd: exec.Command(program, args...)}
	c.cmd.Env, c.cmd.Stdout, c.cmd.Stderr = env, &c.stdout, &c.stderr
	if err := c.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return c
}

func (c *command) wait() result {
	err := c.cmd.Wait()
	code := c.cmd.ProcessState.ExitCode()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		code = -1
	}
	return result{c.stdout.String(), c.stderr.String(), code}
}

// spex runs a client command, waits for it, and fails the test if the command fails.
func (s *servers) spex(args ...string) string {
	s.t.Helper()
	r := s.startSpex(args...).wait()
	if r.code != 0 {
		s.t.Fatalf("spex %s: exit status %d\n%s%s", strings.Join(args, " "), r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

func decode[T any](t *testing.T, text string) T {
	t.Helper()
	var v T
	if err := json.Unmarshal([]byte(text), &v); err != nil {
		t.Fatalf("unexpected JSON: %v\n%s", err, text)
	}
	return v
}

// status is the part of the output of `spex cluster status -o json` that the tests use.
type status struct {
	Nodes   []struct{ ID, Name string } `json:"nodes"`
	Catalog shardStatus                 `json:"catalog"`
	Shards  []shardStatus               `json:"shards"`
}

type shardStatus struct {
	ID       int    `json:"id"`
	Leader   string `json:"leader"`
	Term     uint64 `json:"term"`
	Replicas []struct {
		NodeID string `json:"node_id"`
		State  string `json:"state"`
	} `json:"replicas"`
}

func (s *servers) status(args ...string) status {
	s.t.Helper()
	return decode[status](s.t, s.spex(append([]string{"cluster", "status", "-o", "json"}, args...)...))
}

// busiest returns the node that leads most shards.
func (s *servers) busiest() *node {
	count := map[string]int{}
	best := ""
	for _, sh := range s.status().Shards {
		if count[sh.Leader]++; sh.Leader != "" && count[sh.Leader] > count[best] {
			best = sh.Leader
		}
	}
	return s.byID(best)
}

// awaitAgreement waits until every replica of every group has applied the same
// index and has the same state hash.
func (s *servers) awaitAgreement(patience time.Duration) {
	s.t.Helper()
	s.tendUntilAgreement(patience, func() {})
}

// tendUntilAgreement is awaitAgreement, and calls tend before each comparison.
func (s *servers) tendUntilAgreement(patience time.Duration, tend func()) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	// Each attempt hashes the states from their beginning.
	c := s.dialWith(client.Options{AttemptTimeout: patience / 3})
	var odd []string // of the last response, since the last call may only meet the deadline
	for {
		tend()
		st, err := c.Status(ctx, true)
		if err == nil {
			odd = drill.Disagreement(st)
		}
		if err == nil && odd == nil {
			return
		}
		if ctx.Err() != nil {
			s.t.Fatalf("the replicas do not agree after %s: %v %s", patience, err, strings.Join(odd, "; "))
		}
		wait(100 * time.Millisecond)
	}
}
