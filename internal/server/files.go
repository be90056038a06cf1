package server

import "github.com/spexio/spex/internal/sys/filesys"

// checkFiles looks at what the operating system allows, before the node promises anything to others. The replicas that are on
// the disk are counted when the node opens.
func (s *Server) checkFiles() error {
	replicas := 0
	if cfg := s.cfg; s.identity.ClusterID() == "" && cfg.Expect > 0 {
		replicas = (cfg.Shards*min(cfg.Replicas, cfg.Expect) + cfg.Expect - 1) / cfg.Expect
	}
	if err := filesys.OpenFiles().Check(replicas); replicas > 0 && err != nil {
		return err
	}
	// After an error the disk is full or broken, which the node says when it opens.
	if ok, err := filesys.HardLinks(s.cfg.DataDir); !ok && err == nil {
		s.log.Warn("the file system of the data directory has no hard links, so the node copies files: it writes instances twice, "+
			"and the split of a shard takes the time and space for a copy of it; prefer a file system such as ext4 or XFS", "directory", s.cfg.DataDir)
	}
	return nil
}
