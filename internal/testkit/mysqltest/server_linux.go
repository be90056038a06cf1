package mysqltest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
)

// ErrNotInstalled says that the programs were not found.
var ErrNotInstalled = errors.New("is not in the path: '.ci/prepare full-outbox' installs it")

// A Product is the name of a server's program.
type Product string

// The products that New can start.
const (
	MySQL   Product = "mysqld"
	MariaDB Product = "mariadbd"
)

// A Server listens on loopback. Its superuser root needs no password.
// Its methods are for one goroutine at a time, except Exec and Dump.
type Server struct {
	// Addr is the host:port where the server listens.
	Addr               string
	product            Product
	program, base, dir string
	options            []string
	process            *launch.Process
}

// New starts an empty server whose commits survive a kill, but wait for no disk. An option is --NAME=VALUE.
func New(product Product, options ...string) (*Server, error) {
	program, err := exec.LookPath(string(product))
	if err == nil {
		program, err = filepath.EvalSymlinks(program)
	}
	if err != nil || filepath.Base(program) != string(product) { // MariaDB installs a link with the name mysqld
		return nil, fmt.Errorf("%s %w", product, ErrNotInstalled)
	}
	addrs, err := drillkit.FreeAddresses(1)
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("", "spex-mysql-")
	if err != nil {
		return nil, err
	}
	s := &Server{Addr: addrs[0], product: product, program: program, base: filepath.Dir(filepath.Dir(program)), dir: dir, options: options}
	err = s.initialise()
	if err == nil {
		err = s.Start()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// command returns a command that works on the files of the server, and reads no configuration of the machine.
func (s *Server) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, "--no-defaults", "--basedir="+s.base, "--datadir="+filepath.Join(s.dir, "data"), "--tmpdir="+s.dir)
	cmd.Args = append(cmd.Args, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

func (s *Server) initialise() error {
	cmd := s.command(s.program, "--initialize-insecure")
	if s.product == MariaDB {
		script := filepath.Join(s.base, "bin", "mariadb-install-db")
		cmd = s.command(script, "--auth-root-authentication-method=normal", "--skip-test-db", "--force")
	}
	_, err := output(cmd)
	return err
}

// Start starts the server again, and waits until it answers.
func (s *Server) Start() error {
	host, port, _ := net.SplitHostPort(s.Addr) // never fails for the address of a listener
	args := []string{"--bind-address=" + host, "--port=" + port, s.socketOption(), "--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0"}
	if s.product == MySQL {
		args = append(args, "--mysqlx=off")
	}
	if os.Geteuid() == 0 {
		args = append(args, "--user=root")
	}
	process, err := launch.Start(s.command(s.program, append(args, s.options...)...), launch.Options{Log: filepath.Join(s.dir, "log")})
	if err != nil {
		return err
	}
	s.process = process
	return process.Await(context.Background(), 2*time.Minute, func(context.Context) error { return s.Exec("mysql", "select 1") })
}

// Kill crashes the server, and waits for its end.
func (s *Server) Kill() { s.process.Kill() }

// Close ends the server, and deletes its files.
func (s *Server) Close() {
	s.Kill()
	_ = os.RemoveAll(s.dir)
}

// Exec runs a script in the product's own client, as the superuser.
func (s *Server) Exec(database, script string) error {
	cmd := s.client("mysql", "mariadb", database)
	cmd.Stdin = strings.NewReader(script)
	_, err := output(cmd)
	return err
}

// Dump returns a script that replaces the tables of a database by what they are now.
func (s *Server) Dump(database string) (string, error) {
	cmd := s.client("mysqldump", "mariadb-dump", "--single-transaction", database)
	if s.product == MySQL {
		cmd.Args = append(cmd.Args, "--set-gtid-purged=off")
	}
	return output(cmd)
}

func (s *Server) socketOption() string { return "--socket=" + filepath.Join(s.dir, "socket") }

func (s *Server) client(ofMySQL, ofMariaDB string, args ...string) *exec.Cmd {
	name := ofMySQL
	if s.product == MariaDB {
		name = ofMariaDB
	}
	cmd := exec.Command(filepath.Join(s.base, "bin", name), "--no-defaults", "--host=localhost", s.socketOption(), "--user=root")
	cmd.Args = append(cmd.Args, args...)
	return cmd
}

func output(cmd *exec.Cmd) (string, error) {
	var complaint strings.Builder
	cmd.Stderr = &complaint
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s%s", cmd.Path, err, out, &complaint)
	}
	return string(out), nil
}
