package mysqltest

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
)

var serverIDs atomic.Int64

// replication has what the products spell differently. follow takes a host and a port, and await the result of position.
var replication = map[Product]struct{ options, follow, position, await string }{
	MariaDB: {
		options:  "--log-slave-updates --binlog-format=row",
		follow:   "change master to master_host=%q, master_port=%s, master_user='root', master_use_gtid=slave_pos; start slave",
		position: "select @@gtid_binlog_pos",
		await:    "select master_gtid_wait(%q, 60)",
	},
	MySQL: {
		options:  "--gtid-mode=on --enforce-gtid-consistency",
		follow:   "change replication source to source_host=%q, source_port=%s, source_user='root', source_auto_position=1; start replica",
		position: "select @@gtid_executed",
		await:    "select wait_for_executed_gtid_set(%q, 60)",
	},
}

// NewPrimary starts an empty server that can have replicas.
func NewPrimary(product Product) (*Server, error) {
	options := strings.Fields(replication[product].options)
	return New(product, append(options, "--log-bin=binlog", fmt.Sprint("--server-id=", serverIDs.Add(1)))...)
}

// Replica starts an asynchronous replica, and waits until it has the commits so far. s comes from NewPrimary, or was promoted.
func (s *Server) Replica() (*Server, error) {
	replica, err := NewPrimary(s.product)
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(s.Addr) // never fails for the address of a listener
	err = replica.Exec("mysql", fmt.Sprintf(replication[s.product].follow, host, port))
	if err == nil {
		err = replica.CatchUpWith(s)
	}
	if err != nil {
		replica.Close()
		return nil, err
	}
	return replica, nil
}

// CatchUpWith waits until the replica s has the commits of its primary so far.
func (s *Server) CatchUpWith(primary *Server) error {
	position, err := primary.value(replication[s.product].position)
	if err != nil {
		return err
	}
	result, err := s.value(fmt.Sprintf(replication[s.product].await, position))
	if err == nil && result != "0" {
		err = fmt.Errorf("the replica has not reached %s after a minute", position)
	}
	return err
}

func (s *Server) value(query string) (string, error) {
	out, err := output(s.client("mysql", "mariadb", "--skip-column-names", "--execute="+query))
	return strings.TrimSpace(out), err
}
