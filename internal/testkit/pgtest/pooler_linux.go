package pgtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/spexio/spex/internal/drill/drillkit"
	"github.com/spexio/spex/internal/testkit/launch"
)

// ErrNoPooler says that PgBouncer was not found.
var ErrNoPooler = errors.New("pgbouncer is not in the path: '.ci/prepare e2e' installs it")

// The reset after each transaction makes a client fail at once if it relies on its session. Otherwise only a busy pool would show that.
const poolerSettings = `[databases]
* = host=127.0.0.1 port=%s
[pgbouncer]
listen_addr = %s
listen_port = %s
unix_socket_dir =
pool_mode = transaction
server_reset_query_always = 1
server_login_retry = 1
server_idle_timeout = 5
auth_type = scram-sha-256
auth_file = pooler-users
`

// A Pooler is a PgBouncer in transaction mode, in front of all databases of a server. The caller ends it with Kill.
type Pooler struct {
	*launch.Process
	// Addr is the host:port where the pooler listens.
	Addr string
}

// Pooler starts the one pooler of a server. It lets in postgres and the given roles, all with the same password.
func (s *Server) Pooler(password string, roles ...string) (*Pooler, error) {
	program, err := exec.LookPath("pgbouncer")
	if err != nil {
		return nil, ErrNoPooler
	}
	addrs, err := drillkit.FreeAddresses(1)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(addrs[0]) // never fails for the address of a listener
	var users []byte
	for _, role := range append([]string{"postgres"}, roles...) {
		users = fmt.Appendf(users, "%q %q\n", role, password)
	}
	cmd := s.command("pgbouncer", "pooler.ini")
	cmd.Path = filepath.Join(s.dir, "pgbouncer") // a copy, since the user nobody may not enter root's home
	err = errors.Join(
		exec.Command("install", program, cmd.Path).Run(),
		os.WriteFile(filepath.Join(s.dir, "pooler-users"), users, 0o644),
		os.WriteFile(filepath.Join(s.dir, "pooler.ini"), fmt.Appendf(nil, poolerSettings, s.Port, host, port), 0o644),
	)
	if err != nil {
		return nil, fmt.Errorf("prepare PgBouncer: %w", err)
	}
	process, err := launch.Start(cmd, launch.Options{Log: filepath.Join(s.dir, "pooler.log")})
	if err != nil {
		return nil, err
	}
	err = process.Await(context.Background(), time.Minute, func(ctx context.Context) error {
		conn, err := pgconn.Connect(ctx, "postgres://postgres:"+password+"@"+addrs[0]+"/postgres?sslmode=disable")
		if err != nil {
			return err
		}
		return conn.Close(ctx)
	})
	if err != nil {
		process.Kill()
		return nil, err
	}
	return &Pooler{Process: process, Addr: addrs[0]}, nil
}
