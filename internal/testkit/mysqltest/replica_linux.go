package mysqltest

import (
	"fmt"
	"net"
	"strings"
	"sync/atomic"
)

var serverIDs atomic.Int64

// NewPrimary starts an empty MariaDB that can have replicas.
func NewPrimary() (*Server, error) {
	return New(MariaDB, "--log-bin=binlog", "--log-slave-updates", "--binlog-format=row", fmt.Sprint("--server-id=", serverIDs.Add(1)))
}

// Replica starts an asynchronous replica, and waits until it has the commits so far. s comes from NewPrimary, or was promoted.
func (s *Server) Replica() (*Server, error) {
	replica, err := NewPrimary()
	if err != nil {
		return nil, err
	}
	host, port, _ := net.SplitHostPort(s.Addr) // never fails for the address of a listener
	err = replica.Exec("mysql", fmt.Sprintf("change master to master_host=%q, master_port=%s, master_user='root', master_use_gtid=slave_pos; start slave", host, port))
	if err == nil {
		err = replica.catchUpWith(s)
	}
	if err != nil {
		replica.Close()
		return nil, err
	}
	return replica, nil
}

func (s *Server) catchUpWith(primary *Server) error {
	position, err := primary.value("select @@gtid_binlog_pos")
	if err != nil {
		return err
	}
	result, err := s.value(fmt.Sprintf("select master_gtid_wait(%q, 60)", position))
	if err == nil && result != "0" {
		err = fmt.Errorf("the replica has not reached %s after a minute", position)
	}
	return err
}

func (s *Server) value(query string) (string, error) {
	out, err := output(s.client("mysql", "mariadb", "--skip-column-names", "--execute="+query))
	return strings.TrimSpace(out), err
}
