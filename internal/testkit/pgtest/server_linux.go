package pgtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/drill/drillkit"
)

// ErrNotInstalled says that the programs were not found.
var ErrNotInstalled = errors.New("PostgreSQL is not installed: Debian's package is postgresql, and SPEX_POSTGRES_BIN names another directory with initdb")

const nobody = 65534

// A Server listens on loopback. Its superuser postgres needs no password; other roles do.
// Its methods are for one goroutine at a time, except URL and Exec.
type Server struct {
	// Bin is the directory of the programs, and Port where the server listens.
	Bin, Port string
	dir       string
	settings  []string
	cmd       *exec.Cmd
	done      chan struct{}
}

func prepare(settings []string) (*Server, error) {
	s := &Server{Bin: os.Getenv("SPEX_POSTGRES_BIN"), settings: settings}
	if s.Bin == "" {
		found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
		if inPath, err := exec.LookPath("initdb"); err == nil {
			found = append([]string{inPath}, found...)
		}
		if len(found) == 0 {
			return nil, ErrNotInstalled
		}
		s.Bin = filepath.Dir(found[len(found)-1])
	}
	var err error
	if s.Port, err = freePort(); err != nil {
		return nil, err
	}
	if s.dir, err = os.MkdirTemp("", "spex-postgres-"); err == nil && os.Geteuid() == 0 {
		err = os.Chown(s.dir, nobody, nobody)
	}
	return s, err
}

// freePort returns a port that is free on 127.0.0.1, where the server listens, and that no other server of this process has had.
func freePort() (string, error) {
	for {
		addrs, err := drillkit.FreeAddresses(1)
		if err != nil {
			return "", err
		}
		_, port, _ := net.SplitHostPort(addrs[0]) // never fails for the address of a listener
		l, err := net.Listen("tcp", "127.0.0.1:"+port)
		if err == nil {
			return port, l.Close()
		}
		if !errors.Is(err, syscall.EADDRINUSE) {
			return "", err
		}
	}
}

// New starts an empty server with wal_level=logical, and without fsync. A setting is NAME=VALUE.
func New(settings ...string) (*Server, error) {
	s, err := prepare(settings)
	if err != nil {
		return nil, err
	}
	return s.started(s.initialise())
}

func (s *Server) initialise() error {
	const access = "local all postgres trust\nhost all,replication postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n"
	if err := s.run("initdb", "-D", "data", "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale", "C", "--no-sync"); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.dir, "data", "pg_hba.conf"), []byte(access), 0o600)
}

// Standby starts a physical standby of s, which has the slot "standby" there.
func (s *Server) Standby(settings ...string) (*Server, error) {
	standby, err := prepare(settings)
	if err != nil {
		return nil, err
	}
	return standby.started(standby.run("pg_basebackup", "-d", s.URL("postgres"), "-D", "data", "-R", "-C", "-S", "standby", "-c", "fast", "--no-sync"))
}

func (s *Server) started(err error) (*Server, error) {
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.Bin, program), args...)
	cmd.Dir, cmd.SysProcAttr = s.dir, &syscall.SysProcAttr{Pdeathsig: syscall.SIGQUIT}
	if os.Geteuid() == 0 {
		cmd.SysProcAttr.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
	}
	return cmd
}

func (s *Server) run(program string, args ...string) error {
	if out, err := s.command(program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", program, err, out)
	}
	return nil
}

// Start starts the server again, and waits until it answers.
func (s *Server) Start() error {
	args := []string{"-D", "data", "-p", s.Port}
	for _, setting := range append([]string{"listen_addresses=127.0.0.1", "unix_socket_directories=", "wal_level=logical", "fsync=off"}, s.settings...) {
		args = append(args, "-c", setting)
	}
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer log.Close()
	for began := time.Now(); time.Since(began) < 2*time.Minute; <-time.After(50 * time.Millisecond) {
		// After a kill it refuses to start until the last of its old processes has ended.
		if !s.running() {
			cmd, done := s.command("postgres", args...), make(chan struct{})
			cmd.Stderr = log
			if err := cmd.Start(); err != nil {
				return err
			}
			s.cmd, s.done = cmd, done
			go func() {
				_ = cmd.Wait() // the log says why it ended
				close(done)
			}()
		}
		if _, err = s.Exec("postgres", "select"); err == nil {
			return nil
		}
	}
	text, _ := os.ReadFile(log.Name())
	return fmt.Errorf("PostgreSQL does not start: %w\n%.4000s", err, text)
}

func (s *Server) running() bool {
	select {
	case <-s.done:
		return false
	default:
		return s.cmd != nil
	}
}

// Stop sends a signal, and waits for the end: SIGINT is a fast shutdown, and SIGKILL a crash.
func (s *Server) Stop(signal syscall.Signal) error {
	if !s.running() {
		return nil
	}
	if err := s.cmd.Process.Signal(signal); err != nil {
		return err
	}
	select {
	case <-s.done:
		return nil
	case <-time.After(time.Minute):
		return fmt.Errorf("PostgreSQL still runs a minute after the signal %q", signal)
	}
}

// Close ends the server, and deletes its files.
func (s *Server) Close() {
	_ = s.Stop(syscall.SIGQUIT)
	_ = os.RemoveAll(s.dir)
}

// URL returns the superuser's connection string for a database.
func (s *Server) URL(database string) string {
	return "postgres://postgres@127.0.0.1:" + s.Port + "/" + database + "?sslmode=disable"
}

// Exec runs statements on a new connection, and returns the rows of the last one.
func (s *Server) Exec(database, sql string) ([][]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	defer cancel()
	conn, err := pgconn.Connect(ctx, s.URL(database))
	if err != nil {
		return nil, err
	}
	results, err := conn.Exec(ctx, sql).ReadAll()
	if err = cmp.Or(err, conn.Close(ctx)); err != nil || len(results) == 0 {
		return nil, err
	}
	var rows [][]string
	for _, values := range results[len(results)-1].Rows {
		row := make([]string, len(values))
		for i, v := range values {
			row[i] = string(v)
		}
		rows = append(rows, row)
	}
	return rows, nil
}
