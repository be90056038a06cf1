package pgtest

import (
	"os"
	"path/filepath"
)

// Copy returns a server with the files of a stopped one, as from a snapshot of its disk: with its slots and its timeline. It is not started.
func (s *Server) Copy() (*Server, error) {
	other, err := prepare(s.settings)
	if err != nil {
		return nil, err
	}
	other.Bin = "/bin"
	err = other.run("cp", "-a", filepath.Join(s.dir, "data"), "data")
	if other.Bin = s.Bin; err != nil {
		other.Close()
		return nil, err
	}
	return other, nil
}

// Follow starts a stopped server as a standby of another, which need not run.
func (s *Server) Follow(primary *Server) error {
	s.settings = append(s.settings[:len(s.settings):len(s.settings)], "primary_conninfo=host=127.0.0.1 user=postgres port="+primary.Port)
	if err := os.WriteFile(filepath.Join(s.dir, "data", "standby.signal"), nil, 0o644); err != nil {
		return err
	}
	return s.Start()
}

// Upgrade starts what pg_upgrade makes of a stopped server. The version stays, and the system identifier is new.
func (s *Server) Upgrade() (*Server, error) {
	next, err := prepare(s.settings)
	if err != nil {
		return nil, err
	}
	if err = next.initialise(); err == nil {
		err = next.run("pg_upgrade", "-b", s.Bin, "-B", s.Bin, "-d", filepath.Join(s.dir, "data"), "-D", "data", "-U", "postgres", "-p", s.Port, "-P", next.Port, "--no-sync",
			"-o", "-c wal_level=logical", "-O", "-c wal_level=logical")
	}
	return next.started(err)
}
