//go:build linux

package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
)

const (
	// members is how many servers a cluster has, unless its system says otherwise.
	members = 3
	// startPatience is how long a cluster may take until it serves.
	startPatience = 60 * time.Second
)

// system is what can be measured: a build of Spex with its flags, or etcd.
type system struct {
	name   string
	binary string
	// client is this build of spex, whose 'bench' sends the load unless clientFor chooses binary.
	client string
	// benchHelp is the help of the 'bench' of binary, if that is another build of spex.
	benchHelp string
	flags     []string
	isEtcd    bool
	// ingests is set if binary has the command 'ingest'.
	ingests bool
	// profiles is the directory for CPU profiles of the servers, or "" for none.
	profiles string
	// underWay is how many orders the loads with orders keep under way.
	underWay int
	// nodes, unless it is 0, takes the place of members.
	nodes int
}

// clientFor returns the spex that sends a load. Another build is measured with its own Go client, if its
// 'bench' can send the load.
func (s *system) clientFor(r row) string {
	if strings.Contains(s.benchHelp, cmp.Or(r.needs, "--server-pid")) {
		return s.binary
	}
	return s.client
}

// cluster is a running cluster of a system.
type cluster struct {
	*system
	// dir has all files, and is the working directory of servers and clients.
	dir string
	// secure is set for TLS on all ports, and clients with tokens.
	secure bool
	// clientEnv has the environment variables with the credentials of clients.
	clientEnv []string
	ports     ports
	servers   []*launch.Process
}

// ports has an address of each kind for every server. etcd uses the first two kinds.
type ports struct{ client, peer, gossip, http, metrics []string }

// newCluster makes the directory of a cluster, and chooses the addresses of its servers.
func (s *system) newCluster(dir string, servers int) (*cluster, error) {
	c := &cluster{system: s, dir: dir}
	free, err := drillkit.FreeAddresses(5 * servers)
	if err != nil {
		return c, err
	}
	kinds := slices.Collect(slices.Chunk(free, servers))
	c.ports = ports{kinds[0], kinds[1], kinds[2], kinds[3], kinds[4]}
	return c, os.Mkdir(dir, 0o700)
}

// start starts a cluster with its data in a new directory, and waits until it serves. The caller calls
// stop, also after an error.
func (s *system) start(ctx context.Context, dir string, secure bool) (*cluster, error) {
	c, err := s.newCluster(dir, cmp.Or(s.nodes, members))
	if c.secure = secure; err != nil {
		return c, err
	}
	if secure {
		if err := c.createSecrets(ctx); err != nil {
			return c, err
		}
	}
	arguments, createUser := c.spexArguments, c.createSpexUser
	if s.isEtcd {
		arguments, createUser = c.etcdArguments, c.createEtcdUser
	}
	for i := range c.ports.client {
		if err := c.startServer(ctx, i, arguments(i)); err != nil {
			return c, err
		}
	}
	if err := c.await(ctx); err != nil || !secure {
		return c, err
	}
	return c, createUser(ctx)
}

// command prepares a server or a client.
func (c *cluster) command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = c.dir
	// Settings of the user must not change the measurement.
	cmd.Env = slices.DeleteFunc(cmd.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "SPEX_") || strings.HasPrefix(v, "ETCD") || strings.HasPrefix(v, "OTEL_")
	})
	// No process outlives this program, even if the program is killed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// startServer starts one server, with its output in a file.
func (c *cluster) startServer(ctx context.Context, i int, args []string) error {
	log := filepath.Join(c.dir, fmt.Sprintf("%d.log", i))
	server, err := launch.Start(c.command(ctx, c.binary, args...), launch.Options{Log: log})
	if err != nil {
		return err
	}
	c.servers = append(c.servers, server)
	return nil
}

func (c *cluster) spexArguments(i int) []string {
	args := []string{
		"server", "--name", fmt.Sprintf("n%d", i), "--data-dir", strconv.Itoa(i), "--expect", strconv.Itoa(len(c.ports.client)),
		"--listen", c.ports.client[i], "--peer-listen", c.ports.peer[i], "--gossip", c.ports.gossip[i], "--http-listen", c.ports.http[i],
		"--metrics-listen", c.ports.metrics[i],
	}
	if len(c.ports.gossip) > 1 {
		args = append(args, "--join", strings.Join(c.ports.gossip, ","))
	}
	if c.secure {
		args = append(args, strings.Fields(spexSecurity)...)
	}
	if c.profiles != "" {
		args = append(args, "--profiles")
	}
	return append(args, c.flags...)
}

func (c *cluster) etcdArguments(i int) (args []string) {
	scheme := "http://"
	if c.secure {
		scheme, args = "https://", strings.Fields(etcdSecurity)
	}
	var initial []string
	for m, peer := range c.ports.peer {
		initial = append(initial, fmt.Sprintf("e%d=%s%s", m, scheme, peer))
	}
	url, peer := scheme+c.ports.client[i], scheme+c.ports.peer[i]
	return append(args,
		"--name", fmt.Sprintf("e%d", i), "--data-dir", strconv.Itoa(i),
		"--listen-client-urls", url, "--advertise-client-urls", url, "--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
		"--initial-cluster", strings.Join(initial, ","),
	)
}

// await waits until each server acknowledges a write.
func (c *cluster) await(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	for i, addr := range c.ports.client {
		err := c.servers[i].Await(ctx, startPatience, func(ctx context.Context) error {
			_, err := c.bench(ctx, c.client, []string{addr}, "--duration", "20ms", "--concurrency", "1", "--instances", "1", "--timeout", "2s")
			return err
		})
		if err != nil {
			return fmt.Errorf("server %d: %w", i, err)
		}
	}
	return nil
}

// stop kills the servers and deletes their data.
func (c *cluster) stop() error {
	c.kill()
	return os.RemoveAll(c.dir)
}

func (c *cluster) kill() {
	for _, s := range c.servers {
		_ = s.Signal(os.Kill) // fails only if the server has ended
	}
	for _, s := range c.servers {
		<-s.Done()
	}
	c.servers = nil
}
