package server

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spexio/spex/internal/wire/refusal"
	typesv1 "github.com/spexio/spex/proto/spex/types/v1"
)

// removedFile is the name of a file in the data directory of a node that the cluster has removed. It
// has the text for people. A server that finds it takes no part in the cluster: a supervisor may start
// it again and again, and the cluster never takes the node back. The server deletes no data.
const removedFile = "REMOVED"

// noteRemoval writes the file if err reports that the cluster has removed this node.
func (s *Server) noteRemoval(err error) {
	if refusal.ReasonOf(err) != typesv1.Reason_REASON_NODE_REMOVED {
		return
	}
	text := fmt.Sprintf("%v\n", err)
	if s.cfg.Pod != "" {
		text += podLine + s.cfg.Pod + "\n"
	}
	if err := os.WriteFile(filepath.Join(s.cfg.DataDir, removedFile), []byte(text), 0o600); err != nil {
		s.log.Warn("this node could not note in its data directory that the cluster has removed it: it asks the cluster again when it is started again", "error", err)
	}
}

// checkRemoved returns an error if an earlier process of this node learned that the cluster has removed
// the node.
func (s *Server) checkRemoved() error {
	_, err := os.Stat(filepath.Join(s.cfg.DataDir, removedFile))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return refusal.Errorf(typesv1.Reason_REASON_NODE_REMOVED,
		"the node %s was removed from the cluster, which never takes it back: empty its data directory %s, and it joins as a new node; or stop this server for good",
		s.identity.NodeID(), s.cfg.DataDir)
}

// Removed reports whether the server only answers health checks, because the cluster removed the node
// before the server started. Err returns what to do.
func (s *Server) Removed() bool { return s.idle }
