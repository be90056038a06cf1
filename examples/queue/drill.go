//go:build unix

package main

import (
	"context"
	"crypto/rand"
	_ "embed"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"slices"
	"syscall"
)

//go:embed job.yaml
var specification []byte

// runDrill starts Spex, Redis and the service, runs spex drill with further arguments, and stops everything.
func runDrill(ctx context.Context, args []string) error {
	ctx, cancel := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer cancel()
	s := &stage{}
	defer s.close()
	if err := s.open(); err != nil {
		return err
	}

	if err := os.WriteFile("job.yaml", specification, 0o600); err != nil {
		return err
	}
	spex, err := s.start(ctx, `(127\.0\.0\.1:\d+)\n`,
		"spex", "dev", "--spec", "job.yaml", "--nodes", "1", "--listen", "127.0.0.1:0", "--http-listen", "")
	if err != nil {
		return err
	}
	s.env = append(s.env, "SPEX_ADDR="+spex, "SPEX_DRILL_TOKEN="+rand.Text())

	port, err := startRedis(ctx, s, primaryFile)
	if err != nil {
		return err
	}
	if _, err := startRedis(ctx, s, replicaFile, "--replicaof", "127.0.0.1", port); err != nil {
		return err
	}
	if err := awaitReplica(ctx); err != nil {
		return err
	}

	servers := len(s.running)
	if _, err := s.start(ctx, `()`, "./queue", "producer"); err != nil {
		return err
	}
	agents := [][]string{
		{"worker-1", "--", "./queue", "worker"},
		{"worker-2", "--", "./queue", "worker"},
		{"redis", "--kill-command", "./queue demote", "--start-command", `./queue promote >>"$QUEUE_LOG"`},
	}
	if i := slices.Index(args, "--no-failover"); i >= 0 {
		args, agents = slices.Delete(args, i, i+1), agents[:2]
	}
	drill := []string{"drill", "--no-load", "--faults", "kill"}
	for _, agent := range agents {
		command := append([]string{"drill", "agent", "--listen", "127.0.0.1:0"}, agent[1:]...)
		url, err := s.start(ctx, `ready on (\S+) for`, "spex", command...)
		if err != nil {
			return err
		}
		drill = append(drill, "--agent", agent[0]+"="+url)
	}

	result := s.run(ctx, "spex", append(drill, args...)...)
	s.stopAfter(servers)
	return errors.Join(result, logWaitingJobs(context.WithoutCancel(ctx), s))
}

// startRedis starts a server on a free port, and writes its address into a file.
func startRedis(ctx context.Context, s *stage, file string, args ...string) (port string, err error) {
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	port = fmt.Sprint(free.Addr().(*net.TCPAddr).Port)
	_ = free.Close()
	if err := os.WriteFile(file, []byte(free.Addr().String()), 0o600); err != nil {
		return "", err
	}
	args = append(args, "--bind", "127.0.0.1", "--port", port, "--save", "", "--dbfilename", port+".rdb", "--repl-diskless-sync-delay", "0")
	_, err = s.start(ctx, `(Ready) to accept connections`, "redis-server", args...)
	return port, err
}

// logWaitingJobs completes the log with the jobs that are still in the queue. They are not done, and not lost either.
func logWaitingJobs(ctx context.Context, s *stage) error {
	primary := connect(primaryFile)
	defer primary.Close()
	jobs, err := primary.ZRange(ctx, jobsKey, 0, -1).Result()
	for _, job := range jobs {
		fmt.Fprintln(s.log, "waiting", job)
	}
	return err
}
