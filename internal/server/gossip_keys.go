package server

import (
	"bytes"
	"fmt"
	"os"
	"time"

	"github.com/spexio/spex/cluster/gossip"
)

// keysEvery is how often the file with the keys of gossip is read again.
const keysEvery = 10 * time.Second

// openKeys reads the keys of gossip.
func (s *Server) openKeys(file string) error {
	if file == "" {
		return nil
	}
	_, keys, err := readKeys(file)
	if err != nil {
		return fmt.Errorf("--gossip-keys: %w", err)
	}
	s.security.keys = keys
	return nil
}

// secureGossip configures how gossip uses the keys.
func (s *Server) secureGossip(c *gossip.Config) {
	upgrade := s.cfg.TLS.Upgrade
	c.Keys, c.AcceptPlain, c.SendPlain = s.security.keys, upgrade.peersPlain(), upgrade == UpgradeAccept
}

func readKeys(file string) (text []byte, keys gossip.Keys, err error) {
	if text, err = os.ReadFile(file); err != nil {
		return nil, nil, err
	}
	if keys, err = gossip.ParseKeys(text); err != nil {
		return nil, nil, fmt.Errorf("%s: %w", file, err)
	}
	return text, keys, nil
}

// watchKeys uses new keys of gossip as soon as their file has them, until the server stops. The file is
// the only place that has keys, so that nothing overrules it.
func (s *Server) watchKeys() {
	if s.security.keys == nil {
		return
	}
	again := make(chan struct{}, 1)
	s.security.again = append(s.security.again, again)
	s.task(func() {
		tick := time.NewTicker(keysEvery)
		defer tick.Stop()
		var used []byte
		problem := ""
		for {
			text, keys, err := readKeys(s.cfg.TLS.GossipKeys)
			if err == nil && !bytes.Equal(text, used) {
				if err = s.gossip.SetKeys(keys); err == nil {
					if used != nil {
						s.log.Info("gossip uses new keys", "file", s.cfg.TLS.GossipKeys, "keys", len(keys))
					}
					used = text
				}
			}
			if err == nil {
				problem = ""
			} else if err.Error() != problem {
				problem = err.Error()
				s.log.Error("the new keys of gossip cannot be used: the former ones stay in use until the file is right", "problem", err)
			}
			select {
			case <-tick.C:
			case <-again:
			case <-s.ctx.Done():
				return
			}
		}
	})
}
